//! Runs the retention policy on the leader. Supplies the inputs that the state lacks: which jobs
//! are being read, how much memory there is and whether the clock is trustworthy.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use prism_state::{ClusterCommand, Command, Expiry, ExpiryCursor, Job, Retention, State, decide};
use prism_telemetry::{Timer, catalog};
use prism_types::{Bytes, JobId, Millis, Rejection, TimeMs};

use crate::Control;

/// How long age-based removal pauses after the clock jumps ahead by more than a day, in case it is corrected.
const CLOCK_JUMP_PAUSE: Duration = Duration::from_secs(3_600);
/// Holds are lost on a leader change. A new leader removes no jobs for this long, so that clients can renew them.
const HOLD_RENEWAL_GRACE: Duration = Duration::from_secs(30);
/// Maximum interval between checks for expired snapshots.
const SNAPSHOT_INTERVAL_MAX: Millis = Millis(3_600_000);

/// A guard that protects a job from the retention policy until dropped.
#[derive(Clone, Debug)]
pub struct JobHold(#[expect(dead_code, reason = "it counts by being there")] Arc<()>);

/// The jobs that are protected from removal.
#[derive(Debug)]
pub(crate) struct RetentionHolds {
    jobs: Mutex<HashMap<JobId, HoldEntry>>,
    since: Instant,
}

#[derive(Debug, Default)]
struct HoldEntry {
    readers: Weak<()>,
    until: Option<Instant>,
}

impl RetentionHolds {
    pub(crate) fn new() -> Self {
        Self {
            jobs: Mutex::default(),
            since: Instant::now(),
        }
    }

    /// Whether a hold from the previous leader may not have been renewed yet.
    fn may_be_incomplete(&self, state: &State, now: TimeMs) -> bool {
        let leader_age = self.since.elapsed();
        let is_older =
            |job: &Job| Duration::from_millis(now.since(job.record().created).0) > leader_age;
        leader_age < HOLD_RENEWAL_GRACE && state.jobs().next().is_some_and(is_older)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<JobId, HoldEntry>> {
        self.jobs.lock().expect("no holder of this lock panics")
    }

    /// Prunes expired holds and returns the jobs that are still held.
    fn current(&self) -> BTreeSet<JobId> {
        let (mut holds, now) = (self.lock(), Some(Instant::now()));
        holds.retain(|_, held| held.readers.strong_count() > 0 || held.until > now);
        holds.keys().copied().collect()
    }
}

impl Control {
    /// Protects a job from removal while a client reads or follows it.
    pub fn hold(&self, job: JobId) -> JobHold {
        let mut holds = self.shared.retention_holds.lock();
        let held = holds.entry(job).or_default();
        let reader = held.readers.upgrade().unwrap_or_default();
        held.readers = Arc::downgrade(&reader);
        JobHold(reader)
    }

    /// Protects a job from removal for a client that will poll again within `time`.
    pub fn hold_for(&self, job: JobId, time: Duration) {
        let mut holds = self.shared.retention_holds.lock();
        let held = holds.entry(job).or_default();
        held.until = held.until.max(Some(Instant::now() + time));
    }

    /// Proposes a command only if it would change the state. Returns whether it did.
    async fn propose_if_due(&self, command: Command) -> Result<bool, Rejection> {
        let changes = |s: &State| decide(s, &command, self.now()).map(|d| !d.changes.is_empty());
        let is_due = self.read(changes).await?;
        if is_due {
            self.propose(command, None).await?;
        }
        Ok(is_due)
    }
}

/// Returns the memory budget for finished jobs across all namespaces.
pub fn finished_job_budget(memory: Bytes) -> Bytes {
    Bytes(memory.0 / 4)
}

/// Removes data that exceeds the retention policy.
#[derive(Debug)]
pub struct RetentionSweeper {
    policy: Retention,
    memory: Bytes,
    /// Wall-clock and monotonic time of the last clock check.
    last_check: Option<(TimeMs, Instant)>,
    clock_jumped: Option<Instant>,
    snapshots_checked: Instant,
    cursor: Arc<ExpiryCursor>,
}

impl RetentionSweeper {
    /// Creates a sweeper with the server's configured policy and total memory.
    pub fn new(policy: Retention, memory: Bytes) -> Self {
        Self {
            policy,
            memory,
            last_check: None,
            clock_jumped: None,
            snapshots_checked: Instant::now(),
            cursor: Arc::default(),
        }
    }

    /// Removes everything that has expired. Returns whether any records were removed.
    ///
    /// # Errors
    /// Fails if this server is no longer the leader.
    pub async fn sweep(&mut self, control: &Control) -> Result<bool, Rejection> {
        let policy = Command::Cluster(ClusterCommand::SetDefaultRetention(self.policy));
        control.propose_if_due(policy).await?;
        let holds = &control.shared.retention_holds;
        if control
            .read(|s| holds.may_be_incomplete(s, control.now()))
            .await
        {
            return Ok(false);
        }
        let _timer = Timer::start(&catalog::GC_DURATION, ["records"]);
        let mut has_removed = false;
        loop {
            let expiry = Expiry {
                budget: finished_job_budget(self.memory),
                in_use: holds.current(),
                by_age: self.trusts_clock(control.now()),
                cursor: Arc::clone(&self.cursor),
            };
            let command = Command::Cluster(ClusterCommand::Expire(expiry.clone()));
            if !control.propose_if_due(command).await? {
                let advance = |s: &State| s.advance_expiry(&expiry, control.now());
                self.cursor = Arc::new(control.read(advance).await);
                break;
            }
            has_removed = true;
        }
        let ages = control
            .read(|s| crate::snapshots::ages(s, control.now()))
            .await;
        let pause = ages.first().map_or(u64::MAX, |age| age.0 / 2);
        let pause = Duration::from_millis(pause.min(SNAPSHOT_INTERVAL_MAX.0));
        if self.snapshots_checked.elapsed() >= pause && self.trusts_clock(control.now()) {
            self.snapshots_checked = Instant::now();
            let control = control.clone();
            // Run in the background, so that a slow node does not delay job removal.
            prism_spawn::task(async move { control.expire_snapshots(ages).await });
        }
        Ok(has_removed)
    }

    #[doc(hidden)]
    pub fn trusts_clock(&mut self, now: TimeMs) -> bool {
        if let Some((before, at)) = self.last_check.replace((now, Instant::now()))
            && Duration::from_millis(now.since(before.after(Millis::DAY)).0) > at.elapsed()
        {
            self.clock_jumped = Some(Instant::now());
        }
        self.clock_jumped
            .is_none_or(|at| at.elapsed() >= CLOCK_JUMP_PAUSE)
    }
}
