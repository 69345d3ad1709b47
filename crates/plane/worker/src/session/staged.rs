//! Staging state in the session loop: which jobs are ready, pending requests to the leader and
//! volumes that exceed their size.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use prism_protocol::{DataAnswer, ToControl};
use prism_runtime::{Launch, RuntimeError};
use prism_spec::JobSpec;
use prism_types::{JobId, Millis, RunId, RunReport, StopCause, TaskRef};
use tokio::sync::mpsc;

use super::Worker;
use super::services::PendingLink;
use crate::staging::wants::{DataRequester, PendingRequest};
use crate::staging::{self, StagedInputs, volumes};

const AT_ONCE: usize = 8;
/// For so long tasks fail by what has failed, before it is tried again.
const FAILURE_HOLDS: Duration = Duration::from_millis(500);

enum StagingPhase {
    Begun,
    Ready(StagedInputs),
    Failed(String, Instant),
}

pub(super) enum StagingEvent {
    Asked(PendingRequest),
    Looked,
    Staged(JobId, Result<StagedInputs, String>),
    /// The volumes that hold too much, and how long counting took.
    Counted(BTreeMap<String, (u64, String)>, Duration),
}

pub(super) struct Staging {
    jobs: BTreeMap<JobId, StagingPhase>,
    /// Jobs that need it and are not ready.
    unready: BTreeSet<JobId>,
    asked: BTreeMap<u64, PendingRequest>,
    last_asked: u64,
    is_looking: bool,
    wants: mpsc::Receiver<PendingRequest>,
    news: (mpsc::Sender<StagingEvent>, mpsc::Receiver<StagingEvent>),
    /// `None` while volumes are being counted.
    next_count: Option<Instant>,
    overfull: BTreeMap<String, u64>,
    /// Runs that the worker killed, and why.
    ended: BTreeMap<RunId, (StopCause, String)>,
}

impl Staging {
    pub(super) fn new() -> (Self, DataRequester) {
        let (ask, wants) = mpsc::channel(64);
        let staging = Self {
            jobs: BTreeMap::new(),
            unready: BTreeSet::new(),
            asked: BTreeMap::new(),
            last_asked: 0,
            is_looking: false,
            wants,
            news: mpsc::channel(64),
            next_count: Some(Instant::now()),
            overfull: BTreeMap::new(),
            ended: BTreeMap::new(),
        };
        (staging, DataRequester::new(ask))
    }

    pub(super) async fn next(&mut self) -> Option<StagingEvent> {
        tokio::select! {
            Some(asked) = self.wants.recv(), if self.asked.len() < AT_ONCE => Some(StagingEvent::Asked(asked)),
            news = self.news.1.recv() => news,
        }
    }

    /// A job has come, or a new revision of it.
    pub(super) fn want(&mut self, job: JobId) {
        self.unready.insert(job);
    }

    pub(super) fn forget(&mut self, job: JobId) {
        self.jobs.remove(&job);
        self.unready.remove(&job);
    }

    pub(super) fn holds_back(&self, job: &JobId) -> bool {
        self.unready.contains(job) && !matches!(self.jobs.get(job), Some(StagingPhase::Failed(..)))
    }

    pub(super) fn on_given(&mut self, number: u64, answer: Result<DataAnswer, String>) {
        let _given_up = self.asked.remove(&number).map(|(_, to)| to.send(answer));
    }

    /// What a new session is asked again.
    pub(super) fn unanswered(&self) -> impl Iterator<Item = ToControl> {
        self.asked
            .iter()
            .map(|(number, (want, _))| ToControl::Want(*number, want.clone()))
    }

    /// On a thread that the daemon's end does not wait for.
    fn spawn(&self, work: impl FnOnce() -> StagingEvent + Send + 'static) -> bool {
        let tell = self.news.0.clone();
        std::thread::Builder::new()
            .spawn(move || tell.blocking_send(work()).is_ok())
            .is_ok()
    }
}

impl Worker {
    pub(super) fn on_staging(&mut self, news: StagingEvent) {
        let staging = &mut self.staging;
        match news {
            StagingEvent::Looked => staging.is_looking = false,
            StagingEvent::Asked(asked) => {
                staging.last_asked += 1;
                self.reports
                    .push(ToControl::Want(staging.last_asked, asked.0.clone()));
                staging.asked.insert(staging.last_asked, asked);
            }
            StagingEvent::Staged(job, _) if !self.jobs.contains_key(&job) => {
                staging::release(&self.shared, job)
            }
            StagingEvent::Staged(job, Ok(staged)) => {
                staging.unready.remove(&job);
                staging.jobs.insert(job, StagingPhase::Ready(staged));
            }
            StagingEvent::Staged(job, Err(why)) => drop(
                staging
                    .jobs
                    .insert(job, StagingPhase::Failed(why, Instant::now())),
            ),
            StagingEvent::Counted(overfull, took) => {
                staging.next_count = Some(Instant::now() + took * 20);
                self.end_writers(overfull);
            }
        }
    }

    /// Begins for the jobs whose tasks wait for it.
    pub(super) fn stage_jobs(&mut self) {
        for job in self
            .staging
            .unready
            .clone()
            .into_iter()
            .filter(|job| self.queue.contains(*job))
        {
            match self.staging.jobs.get(&job) {
                Some(StagingPhase::Begun) => continue,
                Some(StagingPhase::Failed(_, at)) if at.elapsed() < FAILURE_HOLDS => continue,
                _ => {}
            }
            let (shared, Some(spec)) = (self.shared.clone(), self.jobs.get(&job).cloned()) else {
                continue;
            };
            let link = PendingLink::begin(&shared, job, &spec);
            let stage = move || {
                link.wait()
                    .and_then(|link| staging::stage_job(&shared, job, &spec, link))
            };
            if self
                .staging
                .spawn(move || StagingEvent::Staged(job, stage()))
            {
                self.staging.jobs.insert(job, StagingPhase::Begun);
            }
        }
    }

    /// Adds what was staged, and GPUs. `Busy` while those are taken.
    pub(super) fn attach(
        &self,
        task: TaskRef,
        spec: &JobSpec,
        mut launch: Launch,
    ) -> Result<Launch, RuntimeError> {
        match self.staging.jobs.get(&task.job) {
            Some(StagingPhase::Ready(staged)) => staged.add_to(&mut launch),
            _ => return Ok(launch),
        }
        if !launch.isolation.is_isolated()
            && spec
                .attached
                .secrets
                .iter()
                .any(|secret| secret.host.is_some())
        {
            return Err(RuntimeError::Unsupported(
                "a secret's `host` needs a sandbox, but this node cannot create one".to_owned(),
            ));
        }
        match self
            .shared
            .gpus
            .give(spec.resources_of(task.index).gpu, &mut launch)
        {
            Ok(true) => Ok(launch),
            Ok(false) => Err(RuntimeError::Busy(String::new())),
            Err(e) => Err(RuntimeError::Unavailable(format!(
                "cannot record the task's GPU reservation: {e}"
            ))),
        }
    }

    pub(super) fn staging_failure(&self, job: JobId) -> Result<(), RuntimeError> {
        match self.staging.jobs.get(&job) {
            Some(StagingPhase::Failed(why, _)) => Err(RuntimeError::Invalid(why.clone())),
            _ => Ok(()),
        }
    }

    /// Kills runs, whose reports then have this cause and detail.
    pub(super) fn kill_runs(&mut self, runs: Vec<RunId>, cause: StopCause, why: &str) {
        self.stop_runs(&runs, Millis(0));
        self.staging
            .ended
            .extend(runs.into_iter().map(|run| (run, (cause, why.to_owned()))));
    }

    /// A run is over, or never began.
    pub(super) fn detach(&mut self, run: &RunId, report: &mut RunReport) {
        self.shared.gpus.release(run);
        if let Some((cause, why)) = self.staging.ended.remove(run) {
            report.cause = cause;
            report.replace_detail(why);
        }
    }

    /// The running tasks that may write to a managed volume, by its key.
    fn writers(&self) -> BTreeMap<String, Vec<RunId>> {
        let mut all = BTreeMap::<String, Vec<RunId>>::new();
        for task in self.queue.running() {
            let spec = self.jobs.get(&task.job).into_iter();
            for key in spec.flat_map(|spec| volumes::written(&spec.attached)) {
                all.entry(key.to_owned())
                    .or_default()
                    .push(RunId::task(task));
            }
        }
        all
    }

    pub(super) fn look_at_offers(&mut self) {
        if !self.staging.is_looking && crate::offers::may_change(&self.shared) {
            let shared = self.shared.clone();
            self.staging.is_looking = self.staging.spawn(move || {
                crate::offers::look(&shared);
                StagingEvent::Looked
            });
        }
    }

    pub(super) fn count_volumes(&mut self) {
        if self.staging.next_count.is_none_or(|at| at > Instant::now()) {
            return;
        }
        let mut keys = self.shared.table.written_volumes();
        keys.extend(self.writers().into_keys());
        if keys.is_empty() {
            return;
        }
        let (keys, shared, began) = (keys.into_iter(), self.shared.clone(), Instant::now());
        let count = move || {
            StagingEvent::Counted(
                keys.filter_map(|key| volumes::overfull(&shared, &key).map(|found| (key, found)))
                    .collect(),
                began.elapsed(),
            )
        };
        if self.staging.spawn(count) {
            self.staging.next_count = None;
        }
    }

    /// Only where one has grown: somebody has to be able to tidy it up.
    fn end_writers(&mut self, overfull: BTreeMap<String, (u64, String)>) {
        let mut tasks = self.writers();
        // A volume without writers was not counted, so it keeps its last size.
        let written = self.shared.table.written_volumes();
        self.staging.overfull.retain(|key, _| {
            overfull.contains_key(key) || !(tasks.contains_key(key) || written.contains(key))
        });
        for (key, (taken, why)) in overfull {
            let before = self.staging.overfull.insert(key.clone(), taken);
            if before.is_some_and(|before| before < taken) {
                let runs = tasks.remove(&key).unwrap_or_default();
                for id in self.shared.table.writers_of(&key) {
                    self.instances.kill_for_volume(id, why.clone());
                }
                self.kill_runs(runs, StopCause::DiskExceeded, &why);
            }
        }
    }
}
