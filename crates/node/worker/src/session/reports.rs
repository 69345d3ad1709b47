//! Sends reports to the control plane. Outcomes are collected on blocking threads and retained
//! until acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prism_failpoints::point;
use prism_protocol::{Readings, TaskMetric, TaskOutcome, ToControl};
use prism_runtime::{BootMs, RuntimeError};
use prism_services::ProxyReport;
use prism_spec::JobSpec;
use prism_types::{RunId, RunNote, RunReport, TaskRef, TimeMs};
use tokio::sync::mpsc;

use super::{WorkerShared, task_span};
use crate::borrowed::{ResultSaver, SavedBatch};
use crate::metrics::{ExpectedMetrics, Watcher};
use crate::redact::Redactor;
use crate::staging::{images, secrets, volumes};
use crate::{UnsandboxedFallback, inputs, launch, outcome, replaced_links};

/// Maximum number of outcomes in one message.
const FINISHED_BATCH: usize = 4096;
/// A message takes no more outcomes after this many bytes of results and output, because it becomes a single commit.
const FINISHED_BYTES: usize = 4 << 20;
/// Metrics in one message. With lines of up to 4 KiB, this stays within the message size limit.
const PROGRESS_BATCH: usize = 2048;
/// An outcome is sent again if it is not acknowledged within this time.
const RESEND_AFTER: Duration = Duration::from_secs(10);
/// Interval between task updates while enough work is queued. Each message costs a commit.
const BATCH_INTERVAL: Duration = Duration::from_millis(40);
/// Expected time to collect a batch of outcomes.
const COLLECT_ESTIMATE: Duration = Duration::from_millis(10);
/// Output up to this many bytes is quick to read.
const QUICK_OUTPUT_BYTES: u64 = 16 << 10;

/// Collects the outcome of one task. Blocking.
type CollectFn = Box<dyn FnOnce() -> TaskOutcome + Send + Sync>;

/// A result from a blocking thread.
pub(super) enum CollectedReport {
    Outcomes(Vec<TaskOutcome>),
    Metrics(Vec<TaskMetric>),
    Saved(SavedBatch),
}

/// The session loop's outgoing reports.
pub(super) struct Reports {
    shared: Arc<WorkerShared>,
    /// Handshake messages. Nothing else is sent until the session is open.
    handshake: VecDeque<ToControl>,
    open: bool,
    outbox: VecDeque<ToControl>,
    started: BTreeMap<TaskRef, TimeMs>,
    finished: Vec<TaskOutcome>,
    /// Whether task updates may be delayed for batching.
    batching: bool,
    last_sent: Instant,
    heartbeat: Option<(Readings, u32)>,
    /// The unsent status of the proxy.
    services: Option<ProxyReport>,
    /// The time of a lease renewal request that has not been sent yet.
    renew: Option<BootMs>,
    reported_target: u32,
    /// Outcomes that were sent but not acknowledged, with their send times.
    unacknowledged: BTreeMap<TaskRef, (TaskOutcome, Instant)>,
    /// Tasks whose outcomes are being collected or saved, and when they ended.
    collecting: BTreeMap<TaskRef, Instant>,
    /// Quick collections, which share one thread because waking a thread costs more than they do.
    quick: Vec<CollectFn>,
    watcher: Arc<Mutex<Watcher>>,
    watching: bool,
    collected_rx: mpsc::Receiver<CollectedReport>,
    collected_tx: mpsc::Sender<CollectedReport>,
    /// Set on a borrowed worker.
    saver: Option<ResultSaver>,
}

impl Reports {
    pub(super) fn new(shared: Arc<WorkerShared>) -> Result<Self, RuntimeError> {
        let (collected_tx, collected_rx) = mpsc::channel(1024);
        let saved = collected_tx.clone();
        let on_saved = move |batch| _ = saved.blocking_send(CollectedReport::Saved(batch));
        let saver = shared
            .config
            .borrowed
            .as_ref()
            .map(|borrowed| ResultSaver::start(&shared, &borrowed.departure, on_saved))
            .transpose()
            .map_err(|e| RuntimeError::Unavailable(format!("cannot start a thread: {e}")))?;
        Ok(Self {
            shared,
            handshake: VecDeque::new(),
            open: false,
            outbox: VecDeque::new(),
            started: BTreeMap::new(),
            finished: Vec::new(),
            batching: false,
            last_sent: Instant::now(),
            heartbeat: None,
            services: None,
            renew: None,
            reported_target: 0,
            unacknowledged: BTreeMap::new(),
            collecting: BTreeMap::new(),
            quick: Vec::new(),
            watcher: Arc::default(),
            watching: false,
            collected_rx,
            collected_tx,
            saver,
        })
    }

    /// Starts a session. Reports that the previous session did not deliver are sent again by
    /// [`Reports::resend_overdue`] and the handshake.
    pub(super) fn open(&mut self, greeting: ToControl) {
        self.handshake = VecDeque::from([greeting]);
        self.open = false;
        self.outbox.clear();
        self.renew = None;
        self.started.clear();
        for (outcome, _) in std::mem::take(&mut self.unacknowledged).into_values() {
            self.finished.push(outcome);
        }
    }

    /// Queues a response during the handshake.
    pub(super) fn push_handshake(&mut self, message: ToControl) {
        self.handshake.push_back(message);
    }

    /// Marks the session as open, which allows all reports to be sent.
    pub(super) fn mark_open(&mut self) {
        self.open = true;
    }

    pub(super) fn is_open(&self) -> bool {
        self.open
    }

    pub(super) fn push(&mut self, message: ToControl) {
        self.outbox.push_back(message);
    }

    pub(super) fn heartbeat(&mut self, readings: Readings, credits: u32) {
        self.heartbeat = Some((readings, credits));
        self.reported_target = credits;
    }

    /// Replaces the unsent report, but keeps its activity so that a busy service does not sleep.
    pub(super) fn services(&mut self, mut report: ProxyReport) {
        let unsent = self.services.take().unwrap_or_default().load;
        for mut earlier in unsent.into_iter().filter(|load| load.active) {
            match report
                .load
                .iter_mut()
                .find(|load| load.service == earlier.service)
            {
                Some(load) => load.active = true,
                None => {
                    earlier.open = 0;
                    report.load.push(earlier);
                }
            }
        }
        self.services = Some(report);
    }

    /// The leader starts each session with an empty report.
    pub(super) fn skip_empty_services(&mut self) {
        self.services
            .take_if(|report| *report == ProxyReport::default());
    }

    /// Queues a lease renewal request.
    pub(super) fn renew(&mut self, now: BootMs) {
        self.renew = Some(now);
    }

    /// The target queue length in the latest heartbeat.
    pub(super) fn reported_target(&self) -> u32 {
        self.reported_target
    }

    /// Sets whether task updates may be delayed for batching. The delay is harmless while work is queued.
    pub(super) fn batching(&mut self, batching: bool) {
        self.batching = batching;
    }

    fn has_task_updates(&self) -> bool {
        !self.started.is_empty() || !self.finished.is_empty()
    }

    fn is_due(&self) -> bool {
        !self.batching
            || self.finished.len() >= FINISHED_BATCH
            || self.last_sent.elapsed() >= BATCH_INTERVAL
    }

    /// When the delayed task updates must be sent.
    pub(super) fn due(&self) -> Option<Instant> {
        (self.open && self.has_task_updates() && !self.is_due())
            .then(|| self.last_sent + BATCH_INTERVAL)
    }

    pub(super) fn pending(&self) -> bool {
        let has_reports = !self.outbox.is_empty()
            || self.heartbeat.is_some()
            || self.renew.is_some()
            || self.services.is_some()
            || self.has_task_updates() && self.is_due();
        !self.handshake.is_empty() || self.open && has_reports
    }

    /// The next message. Only called when one is pending.
    pub(super) fn take(&mut self) -> ToControl {
        if let Some(message) = self.handshake.pop_front() {
            return message;
        }
        // Held requests wait for the leader's response to this report.
        if let Some(report) = self.services.take() {
            return ToControl::Services(report);
        }
        // Thousands of instance reports must not delay the messages that keep the node alive.
        let overtakes = (self.heartbeat.is_some() || self.renew.is_some())
            && matches!(
                self.outbox.front(),
                Some(ToControl::Status { .. } | ToControl::Drift(_))
            );
        if !overtakes && let Some(message) = self.outbox.pop_front() {
            return message;
        }
        if let Some((readings, credits)) = self.heartbeat.take() {
            return ToControl::Heartbeat { readings, credits };
        }
        if let Some(BootMs(sent)) = self.renew.take() {
            return ToControl::Renew { sent };
        }
        if !self.started.is_empty() {
            if self.finished.is_empty() {
                self.last_sent = Instant::now();
            }
            return ToControl::Started(std::mem::take(&mut self.started).into_iter().collect());
        }
        self.last_sent = Instant::now();
        let rest = self.finished.split_off(self.batch_len());
        let batch = std::mem::replace(&mut self.finished, rest);
        let now = Instant::now();
        for outcome in &batch {
            self.unacknowledged
                .insert(outcome.task, (outcome.clone(), now));
        }
        ToControl::Finished(batch)
    }

    /// How many finished outcomes fit in one message.
    fn batch_len(&self) -> usize {
        let mut bytes = 0;
        let fits = self.finished.iter().take(FINISHED_BATCH).take_while(|o| {
            let before = bytes;
            bytes += o.result.as_ref().map_or(0, String::len) + o.tail.len();
            before < FINISHED_BYTES
        });
        fits.count()
    }

    /// Whether the task's outcome is already being collected or reported.
    pub(super) fn has_outcome(&self, task: TaskRef) -> bool {
        self.collecting.contains_key(&task)
            || self.unacknowledged.contains_key(&task)
            || self.finished.iter().any(|o| o.task == task)
    }

    /// Whether the leader has acknowledged every outcome that will be reported.
    pub(super) fn is_settled(&self) -> bool {
        self.collecting.is_empty() && self.finished.is_empty() && self.unacknowledged.is_empty()
    }

    /// Records a task's start. If it finishes before this is sent, only the outcome is reported.
    pub(super) fn task_started(&mut self, task: TaskRef, at: TimeMs) {
        task_span::record(&self.shared.traces, task, None);
        self.started.insert(task, at);
    }

    /// Collects a finished task's outcome, on a blocking thread if it wrote output or has files to clean up.
    pub(super) fn task_finished(
        &mut self,
        task: TaskRef,
        mut report: RunReport,
        spec: Option<Arc<JobSpec>>,
    ) {
        task_span::record(&self.shared.traces, task, report.failure());
        self.started.remove(&task);
        if self.collecting.contains_key(&task) {
            return;
        }
        self.collecting.insert(task, Instant::now());
        let has_disk = has_disk(&self.shared.config, task, spec.as_deref());
        let watched = self.watching;
        let suspects_image = may_need_image_settings(&report);
        // The job of a task that outlived a restart may be unknown.
        let needs_digests = spec.as_ref().is_none_or(|spec| spec.attached.verify);
        if report.stdout_bytes + report.stderr_bytes == 0
            && !needs_digests
            && !suspects_image
            && !has_disk
            && !watched
        {
            let outcome = TaskOutcome {
                task,
                report,
                result: None,
                tail: String::new(),
                digests: None,
            };
            self.on_collected(CollectedReport::Outcomes(vec![outcome]));
            return;
        }
        let (shared, collected_tx, watcher) = (
            self.shared.clone(),
            self.collected_tx.clone(),
            self.watcher.clone(),
        );
        let is_quick = !has_disk && report.stdout_bytes + report.stderr_bytes <= QUICK_OUTPUT_BYTES;
        let collect: CollectFn = Box::new(move || {
            if watched {
                let mut watcher = watcher.lock();
                // Report the metrics in the last lines before the outcome.
                let metrics = watcher.poll();
                watcher.remove(task);
                drop(watcher);
                if !metrics.is_empty() {
                    // The receiver is dropped at shutdown.
                    let _ = collected_tx.blocking_send(CollectedReport::Metrics(metrics));
                }
            }
            let data_dir = &shared.config.data_dir;
            let expected = expected_metrics(data_dir, task, spec.as_deref());
            let logs = launch::task_logs(data_dir, task);
            if has_disk {
                clean_up(&shared, task, spec.as_deref(), &mut report);
            }
            if suspects_image && let Some(spec) = &spec {
                images::note_unapplied(&shared, &spec.image, &spec.attached.start, &mut report);
            }
            let mut outcome = outcome::collect(task, report, &logs, &expected.printed());
            note_model_calls(&shared, spec.as_deref(), &expected, &mut outcome);
            if shared.config.allocations_fail_at_limit {
                outcome::detect_allocation_failure(&mut outcome);
            }
            if needs_digests {
                outcome::add_digests(&shared.config, &mut outcome, &logs, spec.is_some());
            }
            outcome
        });
        match is_quick {
            true => self.quick.push(collect),
            false => self.collect(vec![collect]),
        }
    }

    fn collect(&self, all: Vec<CollectFn>) {
        let collected_tx = self.collected_tx.clone();
        prism_spawn::blocking(move || {
            let outcomes = all.into_iter().map(|collect| collect()).collect();
            // The receiver is dropped at shutdown.
            let _ = collected_tx.blocking_send(CollectedReport::Outcomes(outcomes));
        });
    }

    /// Starts collecting the batched quick outcomes.
    pub(super) fn collect_quick(&mut self) {
        if !self.quick.is_empty() {
            if self.finished.is_empty() {
                // Delay the pending start reports, so that they share a commit with these outcomes.
                self.last_sent = self
                    .last_sent
                    .max(Instant::now() - BATCH_INTERVAL + COLLECT_ESTIMATE);
            }
            let all = std::mem::take(&mut self.quick);
            self.collect(all);
        }
    }

    pub(super) async fn collected(&mut self) -> Option<CollectedReport> {
        self.collected_rx.recv().await
    }

    pub(super) fn on_collected(&mut self, initial: CollectedReport) {
        let mut next = Some(initial);
        while let Some(collected) = next {
            match collected {
                CollectedReport::Outcomes(outcomes) => match &self.saver {
                    Some(saver) => {
                        for outcome in outcomes {
                            let ended = self.collecting.get(&outcome.task).copied();
                            saver.submit(outcome, ended.unwrap_or_else(Instant::now));
                        }
                    }
                    None => self.finish(outcomes, &[]),
                },
                CollectedReport::Saved(batch) => self.finish(batch.outcomes, &batch.interrupted),
                CollectedReport::Metrics(mut metrics) => {
                    for of_job in metrics.chunk_by_mut(|a, b| a.task.job == b.task.job) {
                        let redactor = Redactor::for_job(&self.shared.config, of_job[0].task.job);
                        of_job
                            .iter_mut()
                            .for_each(|metric| redactor.0.text(&mut metric.line));
                    }
                    for batch in metrics.chunks(PROGRESS_BATCH) {
                        self.outbox.push_back(ToControl::Progress(batch.to_vec()));
                    }
                }
            }
            next = self.collected_rx.try_recv().ok();
        }
    }

    /// Queues outcomes for the leader, and ends the output of their tasks and of `unreported` ones.
    fn finish(&mut self, outcomes: Vec<TaskOutcome>, unreported: &[TaskRef]) {
        let mut live = self.shared.live.lock();
        for task in outcomes
            .iter()
            .map(|outcome| &outcome.task)
            .chain(unreported)
        {
            self.collecting.remove(task);
            live.remove(task);
        }
        drop(live);
        self.shared.task_ended.notify_waiters();
        self.finished.extend(outcomes);
    }

    /// Releases the outcomes that the control plane has committed.
    pub(super) fn acknowledged(&mut self, tasks: &[TaskRef]) {
        let ids: Vec<RunId> = tasks.iter().map(|t| RunId::task(*t)).collect();
        for task in tasks {
            self.unacknowledged.remove(task);
        }
        let unavailable = |e: std::io::Error| RuntimeError::Unavailable(e.to_string());
        let forgotten = point!("worker.ack.before_forget")
            .map_err(unavailable)
            .and_then(|()| self.shared.runtime.forget(&ids))
            .and_then(|()| point!("worker.ack.after_forget").map_err(unavailable));
        if let Err(e) = forgotten {
            tracing::warn!(error = %e, "could not remove finished runs from the runtime; trying again at the next start");
        }
    }

    /// Requeues outcomes whose acknowledgement is overdue.
    pub(super) fn resend_overdue(&mut self) {
        let old: Vec<TaskRef> = self
            .unacknowledged
            .iter()
            .filter(|(_, (_, last_sent))| last_sent.elapsed() > RESEND_AFTER)
            .map(|(task, _)| *task)
            .collect();
        for task in old {
            if let Some((outcome, _)) = self.unacknowledged.remove(&task) {
                self.finished.push(outcome);
            }
        }
    }

    pub(super) fn watch(&mut self, task: TaskRef, dir: PathBuf, spec: &JobSpec) {
        self.watching = true;
        self.watcher.lock().add(task, dir, spec);
    }

    /// Polls the output of the watched tasks on a blocking thread.
    pub(super) fn poll_metrics(&mut self) {
        if !self.watching {
            return;
        }
        let (watcher, collected_tx) = (self.watcher.clone(), self.collected_tx.clone());
        if watcher.lock().is_empty() {
            self.watching = false;
            return;
        }
        prism_spawn::blocking(move || {
            let metrics = watcher.lock().poll();
            if !metrics.is_empty() {
                // The receiver is dropped at shutdown.
                let _ = collected_tx.blocking_send(CollectedReport::Metrics(metrics));
            }
        });
    }
}

/// The metrics of a beam, or the default for any other task. Blocking.
fn expected_metrics(data_dir: &Path, task: TaskRef, spec: Option<&JobSpec>) -> ExpectedMetrics {
    // The job of a task that outlived a restart may be unknown.
    let expected = match spec {
        Some(spec) => ExpectedMetrics::of(spec),
        None => inputs::expected_metrics(data_dir, task.job),
    };
    let expected = expected.filter(|w| w.aggregate != Some(task.index));
    expected.unwrap_or_default()
}

/// Whether a finished task may have left files to save or remove.
fn has_disk(config: &crate::Config, task: TaskRef, spec: Option<&JobSpec>) -> bool {
    // An unsandboxed task has a directory, unless the runtime has reused it for another task.
    let scratch = || launch::scratch(&config.data_dir, &RunId::task(task));
    let is_plain = |s: &JobSpec| !s.isolation.is_isolated() && scratch().exists();
    let on_disk =
        |s: &JobSpec| s.resources_of(task.index).disk.0 > 0 || is_plain(s) || s.needs_staging();
    config.unsandboxed_fallback != UnsandboxedFallback::None
        || config.files_on_disk
        || spec.is_none_or(on_disk)
}

/// Saves a task's outputs, removes its scratch directory and adds the node's observations to its report. Blocking.
fn clean_up(shared: &WorkerShared, task: TaskRef, spec: Option<&JobSpec>, report: &mut RunReport) {
    let (config, run) = (&shared.config, RunId::task(task));
    let scratch = launch::scratch(&config.data_dir, &run);
    replaced_links::copy_back(&scratch, report);
    crate::outputs::save(shared, task, &scratch, report);
    match shared.files.discard(&scratch) {
        Ok(()) => {}
        Err(RuntimeError::Unsupported(why)) => report.add_note(RunNote::ForeignOwner, &why),
        Err(e) => log_removal_failure(&scratch, &e),
    }
    if let Err(e) =
        Redactor::for_job(config, task.job).redact_files(&launch::task_logs(&config.data_dir, task))
    {
        report.add_detail(&format!("could not redact secrets from its output: {e}"));
    }
    secrets::note_blocked_connections(config, task.job.0, &run, report);
    crate::staging::bucket_inputs::note_changed(config, task.job, report);
    let mut written = spec
        .iter()
        .flat_map(|spec| volumes::writable_keys(&spec.attached));
    if report.failure().is_none()
        && let Some((_, why)) = written.find_map(|key| volumes::overfull(shared, key))
    {
        report.cause = prism_types::StopCause::DiskExceeded;
        report.add_detail(&why);
    }
}

/// Adds a task's model calls to its outcome, once the leader has their totals. Blocking.
fn note_model_calls(
    shared: &WorkerShared,
    spec: Option<&JobSpec>,
    expected: &ExpectedMetrics,
    outcome: &mut TaskOutcome,
) {
    let report = &outcome.report;
    if spec.is_none_or(|spec| !spec.attached.model_apis.is_empty())
        && report.cause != prism_types::StopCause::StartFailed
    {
        let usage = shared.meter_hub.task_usage(outcome.task, report.started);
        outcome::add_model_usage(outcome, usage, expected);
    }
}

/// Whether the program was missing or reported an error, as opposed to being stopped.
fn may_need_image_settings(report: &RunReport) -> bool {
    report.notes.has(RunNote::ProgramNotFound)
        || report.stderr_bytes > 0 && report.failure() == Some(prism_types::Reason::ExitCode)
}

fn log_removal_failure(path: &Path, e: &dyn std::fmt::Display) {
    tracing::warn!(path = %path.display(), error = %e, "could not remove the files of a run; trying again at the next start");
}
