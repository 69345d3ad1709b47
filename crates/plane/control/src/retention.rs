//! Runs the retention policy on the leader. Supplies the inputs that the state lacks: which jobs
//! are being read, how much memory there is and whether the clock is trustworthy.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use prism_state::{ClusterCommand, Command, Expiry, Job, Retention, State, decide};
use prism_telemetry::{Timer, catalog};
use prism_types::{Bytes, JobId, Millis, Rejection, TimeMs};

use crate::Control;

/// After the clock has jumped ahead by more than a day nothing goes by its age for so long: it may be set right again.
const DOUBT: Duration = Duration::from_secs(3_600);
/// Holds end with a leader. The next removes no job for so long, in which those who wait renew theirs.
const RENEWAL: Duration = Duration::from_secs(30);
/// The longest pause between two looks at the nodes' snapshots.
const SNAPSHOTS_EVERY: Millis = Millis(3_600_000);

/// Keeps a job from being removed by rule until it is dropped.
#[derive(Clone, Debug)]
pub struct JobHold(#[expect(dead_code, reason = "it counts by being there")] Arc<()>);

/// The jobs that are held.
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

    /// Whether the leader before may have held a job that is not held again yet.
    fn may_lack(&self, state: &State, now: TimeMs) -> bool {
        let led = self.since.elapsed();
        let is_older = |job: &Job| Duration::from_millis(now.since(job.record().created).0) > led;
        led < RENEWAL && state.jobs().next().is_some_and(is_older)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<JobId, HoldEntry>> {
        self.jobs.lock().expect("no holder of this lock panics")
    }

    /// Those that are held now; the others are forgotten.
    fn current(&self) -> BTreeSet<JobId> {
        let (mut all, now) = (self.lock(), Some(Instant::now()));
        all.retain(|_, held| held.readers.strong_count() > 0 || held.until > now);
        all.keys().copied().collect()
    }
}

impl Control {
    /// For whoever reads or follows a job.
    pub fn hold(&self, job: JobId) -> JobHold {
        let mut all = self.shared.holds.lock();
        let held = all.entry(job).or_default();
        let reader = held.readers.upgrade().unwrap_or_default();
        held.readers = Arc::downgrade(&reader);
        JobHold(reader)
    }

    /// For whoever waits for it, and asks again within this time.
    pub fn hold_for(&self, job: JobId, time: Duration) {
        let mut all = self.shared.holds.lock();
        let held = all.entry(job).or_default();
        held.until = held.until.max(Some(Instant::now() + time));
    }

    /// Proposes a command unless it would change nothing; answers whether it would.
    async fn propose_if_due(&self, command: Command) -> Result<bool, Rejection> {
        let changes = |s: &State| decide(s, &command, self.now()).map(|d| !d.changes.is_empty());
        let is_due = self.read(changes).await?;
        if is_due {
            self.propose(command, None).await?;
        }
        Ok(is_due)
    }
}

/// What all namespaces together keep of finished jobs on a server with so much memory.
pub fn room_for_jobs(memory: Bytes) -> Bytes {
    Bytes(memory.0 / 4)
}

/// Removes what is kept beyond the rule.
#[derive(Debug)]
pub struct RetentionSweeper {
    rule: Retention,
    memory: Bytes,
    /// The time of day at its last look, and when that was.
    looked: Option<(TimeMs, Instant)>,
    clock_jumped: Option<Instant>,
    snapshots_seen: Instant,
}

impl RetentionSweeper {
    /// For a server that was told this rule, and has so much memory.
    pub fn new(rule: Retention, memory: Bytes) -> Self {
        Self {
            rule,
            memory,
            looked: None,
            clock_jumped: None,
            snapshots_seen: Instant::now(),
        }
    }

    /// Removes all that is due; answers whether anything was.
    ///
    /// # Errors
    /// When this server leads no more.
    pub async fn look(&mut self, control: &Control) -> Result<bool, Rejection> {
        let rule = Command::Cluster(ClusterCommand::SetDefaultRetention(self.rule));
        control.propose_if_due(rule).await?;
        let holds = &control.shared.holds;
        if control.read(|s| holds.may_lack(s, control.now())).await {
            return Ok(false);
        }
        let _timer = Timer::start(&catalog::GC_DURATION, ["records"]);
        let mut has_removed = false;
        loop {
            let expiry = Expiry {
                budget: room_for_jobs(self.memory),
                in_use: holds.current(),
                by_age: self.trusts(control.now()),
            };
            if !control
                .propose_if_due(Command::Cluster(ClusterCommand::Expire(expiry)))
                .await?
            {
                break;
            }
            has_removed = true;
        }
        let ages = control
            .read(|s| crate::snapshots::ages(s, control.now()))
            .await;
        let pause = ages.first().map_or(u64::MAX, |age| age.0 / 2);
        let pause = Duration::from_millis(pause.min(SNAPSHOTS_EVERY.0));
        if self.snapshots_seen.elapsed() >= pause && self.trusts(control.now()) {
            self.snapshots_seen = Instant::now();
            let control = control.clone();
            // A node that is slow to answer holds up no removal of jobs.
            prism_spawn::task(async move { control.expire_snapshots(ages).await });
        }
        Ok(has_removed)
    }

    #[doc(hidden)]
    pub fn trusts(&mut self, now: TimeMs) -> bool {
        if let Some((before, at)) = self.looked.replace((now, Instant::now()))
            && Duration::from_millis(now.since(before.after(Millis::DAY)).0) > at.elapsed()
        {
            self.clock_jumped = Some(Instant::now());
        }
        self.clock_jumped.is_none_or(|at| at.elapsed() >= DOUBT)
    }
}
