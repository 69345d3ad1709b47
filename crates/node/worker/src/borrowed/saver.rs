//! Holds back a borrowed worker's outcomes until their files are on the servers, and drops the
//! outcomes of tasks that the machine's shutdown interrupted.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prism_protocol::TaskOutcome;
use prism_types::{JobId, LateFailure, RunNote, TaskRef};

use super::Departure;
use super::upload::Upload;
use crate::session::WorkerShared;

/// Concurrent uploads, so that one large file does not hold up every other result.
const THREADS: u8 = 4;
/// Maximum number of task attempts in one upload.
const BATCH_MAX: usize = 256;
/// Slurm and systemd signal all processes of a job, so a task can exit before the daemon sees its
/// own signal. An exit counts only if no notice follows within this time.
const FAILURE_SETTLE_TIME: Duration = Duration::from_secs(1);
/// The settling time for exit status 0, which a task that handles SIGTERM can return. It delays every result.
const SUCCESS_SETTLE_TIME: Duration = Duration::from_millis(250);
/// The pauses between tries. After the last try, the upload's tasks fail.
const RETRY_SECONDS: [u64; 8] = [1, 1, 2, 4, 8, 15, 15, 15];

/// The result of saving some attempts.
#[derive(Default)]
pub(crate) struct SavedBatch {
    /// Outcomes that can be reported.
    pub(crate) outcomes: Vec<TaskOutcome>,
    /// Attempts that are never reported, so that the leader reschedules them without using a retry.
    pub(crate) interrupted: Vec<TaskRef>,
}

#[derive(Debug)]
#[doc(hidden)]
pub struct UnsavedOutcome {
    outcome: TaskOutcome,
    settled: Instant,
}

impl UnsavedOutcome {
    #[doc(hidden)]
    pub fn new(outcome: TaskOutcome, ended: Instant) -> Self {
        let wait = match outcome.report.failure() {
            Some(_) => FAILURE_SETTLE_TIME,
            None => SUCCESS_SETTLE_TIME,
        };
        Self {
            outcome,
            settled: ended + wait,
        }
    }

    fn await_settled(&self) {
        sleep(self.settled.saturating_duration_since(Instant::now()));
    }

    #[doc(hidden)]
    pub fn is_interrupted(&self, departure: &Departure) -> bool {
        departure
            .notice()
            .is_some_and(|notice| notice.since < self.settled)
    }
}

/// The queue of the upload threads. Only unacknowledged tasks wait in it, so the leader's
/// assignments bound its length.
pub(crate) struct ResultSaver(Sender<UnsavedOutcome>);

impl ResultSaver {
    /// Starts the threads. They exit when the saver is dropped.
    pub(crate) fn start(
        shared: &Arc<WorkerShared>,
        departure: &Departure,
        on_saved: impl Fn(SavedBatch) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, receiver) = channel();
        let receiver = Arc::new(Mutex::new(receiver));
        for slot in 0..THREADS {
            let (shared, departure) = (shared.clone(), departure.clone());
            let (receiver, on_saved) = (receiver.clone(), on_saved.clone());
            std::thread::Builder::new()
                .name("result-saver".to_owned())
                .spawn(move || {
                    while let Some(jobs) = next_batch(&receiver) {
                        for (job, unsaved) in jobs {
                            on_saved(save(&shared, &departure, (job, slot), unsaved));
                        }
                    }
                })?;
        }
        Ok(Self(sender))
    }

    /// Queues the outcome of a task that exited at `ended`.
    pub(crate) fn submit(&self, outcome: TaskOutcome, ended: Instant) {
        // Fails only if the upload threads have panicked.
        let _ = self.0.send(UnsavedOutcome::new(outcome, ended));
    }
}

fn next_batch(
    queue: &Mutex<Receiver<UnsavedOutcome>>,
) -> Option<BTreeMap<JobId, Vec<UnsavedOutcome>>> {
    let queue = queue.lock();
    let first = queue.recv().ok()?;
    // The outcomes that arrive meanwhile share the upload.
    first.await_settled();
    let mut jobs: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for unsaved in std::iter::once(first)
        .chain(queue.try_iter())
        .take(BATCH_MAX)
    {
        jobs.entry(unsaved.outcome.task.job)
            .or_default()
            .push(unsaved);
    }
    Some(jobs)
}

fn save(
    shared: &WorkerShared,
    departure: &Departure,
    (job, slot): (JobId, u8),
    unsaved: Vec<UnsavedOutcome>,
) -> SavedBatch {
    let try_once = || {
        // Logs go first and alone, so that they survive a departure that cuts large outputs short.
        let mut logs = Upload::new(job, slot);
        for item in &unsaved {
            logs.add_logs(&shared.config, item.outcome.task)?;
        }
        logs.send(&shared.data_requester)?;
        // Only a task's last attempt has readable outputs, and an interrupted one runs again.
        let mut outputs = Upload::new(job, slot);
        for item in unsaved
            .iter()
            .filter(|item| !item.is_interrupted(departure))
        {
            outputs.add_outputs(&shared.config, item.outcome.task)?;
        }
        outputs.send(&shared.data_requester)
    };
    let mut result = try_once();
    for seconds in RETRY_SECONDS {
        let Err(error) = &result else { break };
        tracing::warn!(%job, %error, "could not save logs and outputs on the servers; will retry");
        sleep(Duration::from_secs(seconds));
        result = try_once();
    }
    let mut batch = SavedBatch::default();
    for mut item in unsaved {
        item.await_settled();
        if item.is_interrupted(departure) {
            batch.interrupted.push(item.outcome.task);
            continue;
        }
        if let Err(error) = &result {
            mark_unsaved(&mut item.outcome, error);
        }
        batch.outcomes.push(item.outcome);
    }
    batch
}

/// A success whose files will disappear with the machine must not count.
pub fn mark_unsaved(outcome: &mut TaskOutcome, error: &io::Error) {
    let report = &mut outcome.report;
    let text = format!("the borrowed node could not save the logs and outputs: {error}");
    report.notes.insert(RunNote::NotSaved);
    report.fail_late(LateFailure::Unsaved, &text);
}
