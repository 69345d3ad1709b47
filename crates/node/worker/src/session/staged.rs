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
use crate::staging::data_requester::{DataRequester, LeaderRefusal, PendingRequest};
use crate::staging::{self, StagedInputs, StagingError, volumes};

const REQUESTS_IN_FLIGHT_MAX: usize = 8;
/// How long a staging failure is cached, failing the job's tasks, before staging is retried.
const FAILURE_TTL: Duration = Duration::from_millis(500);

enum StagingPhase {
    InProgress,
    Ready(Box<StagedInputs>),
    Failed(StagingError, Instant),
}

pub(super) enum StagingEvent {
    Request(PendingRequest),
    OffersRefreshed,
    Staged(JobId, Result<Box<StagedInputs>, StagingError>),
    /// The volumes over their size limit, and how long measuring took.
    VolumesMeasured(BTreeMap<String, (u64, String)>, Duration),
}

pub(super) struct Staging {
    jobs: BTreeMap<JobId, StagingPhase>,
    /// Jobs that need staging and are not ready.
    unready: BTreeSet<JobId>,
    in_flight: BTreeMap<u64, PendingRequest>,
    last_request_id: u64,
    is_refreshing_offers: bool,
    requests: mpsc::Receiver<PendingRequest>,
    events: (mpsc::Sender<StagingEvent>, mpsc::Receiver<StagingEvent>),
    /// `None` while volumes are being measured.
    next_measurement: Option<Instant>,
    overfull: BTreeMap<String, u64>,
    /// Runs that the worker killed, and why.
    killed: BTreeMap<RunId, (StopCause, String)>,
}

impl Staging {
    pub(super) fn new() -> (Self, DataRequester) {
        let (sender, requests) = mpsc::channel(64);
        let staging = Self {
            jobs: BTreeMap::new(),
            unready: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            last_request_id: 0,
            is_refreshing_offers: false,
            requests,
            events: mpsc::channel(64),
            next_measurement: Some(Instant::now()),
            overfull: BTreeMap::new(),
            killed: BTreeMap::new(),
        };
        (staging, DataRequester::new(sender))
    }

    pub(super) async fn next(&mut self) -> Option<StagingEvent> {
        tokio::select! {
            Some(request) = self.requests.recv(), if self.in_flight.len() < REQUESTS_IN_FLIGHT_MAX => Some(StagingEvent::Request(request)),
            event = self.events.1.recv() => event,
        }
    }

    /// Marks a new or revised job as needing staging.
    pub(super) fn require(&mut self, job: JobId) {
        self.unready.insert(job);
    }

    pub(super) fn forget(&mut self, job: JobId) {
        self.jobs.remove(&job);
        self.unready.remove(&job);
    }

    pub(super) fn is_waiting(&self, job: &JobId) -> bool {
        self.unready.contains(job) && !matches!(self.jobs.get(job), Some(StagingPhase::Failed(..)))
    }

    pub(super) fn on_response(&mut self, number: u64, response: Result<DataAnswer, LeaderRefusal>) {
        // The requester may have stopped waiting.
        let _ = self
            .in_flight
            .remove(&number)
            .map(|(_, reply)| reply.send(response));
    }

    /// Returns the requests to resend in a new session.
    pub(super) fn pending_requests(&self) -> impl Iterator<Item = ToControl> {
        self.in_flight
            .iter()
            .map(|(number, (request, _))| ToControl::Want(*number, request.clone()))
    }

    /// Runs `work` on a detached thread, which does not delay shutdown. Returns whether it started.
    fn spawn(&self, work: impl FnOnce() -> StagingEvent + Send + 'static) -> bool {
        let sender = self.events.0.clone();
        std::thread::Builder::new()
            .spawn(move || sender.blocking_send(work()).is_ok())
            .is_ok()
    }
}

impl Worker {
    pub(super) fn on_staging(&mut self, event: StagingEvent) {
        let staging = &mut self.staging;
        match event {
            StagingEvent::OffersRefreshed => staging.is_refreshing_offers = false,
            StagingEvent::Request(request) => {
                staging.last_request_id += 1;
                self.reports
                    .push(ToControl::Want(staging.last_request_id, request.0.clone()));
                staging.in_flight.insert(staging.last_request_id, request);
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
            StagingEvent::VolumesMeasured(overfull, elapsed) => {
                staging.next_measurement = Some(Instant::now() + elapsed * 20);
                self.kill_overfull_writers(overfull);
            }
        }
    }

    /// Starts staging for jobs that have queued tasks.
    pub(super) fn stage_jobs(&mut self) {
        for job in self
            .staging
            .unready
            .clone()
            .into_iter()
            .filter(|job| self.queue.contains(*job))
        {
            match self.staging.jobs.get(&job) {
                Some(StagingPhase::InProgress) => continue,
                Some(StagingPhase::Failed(_, at)) if at.elapsed() < FAILURE_TTL => continue,
                _ => {}
            }
            let (shared, Some(spec)) = (self.shared.clone(), self.jobs.get(&job).cloned()) else {
                continue;
            };
            let link = PendingLink::begin(&shared, job, &spec);
            let stage = move || {
                link.wait()
                    .and_then(|link| staging::stage_job(&shared, job, &spec, link))
                    .map(Box::new)
            };
            if self
                .staging
                .spawn(move || StagingEvent::Staged(job, stage()))
            {
                self.staging.jobs.insert(job, StagingPhase::InProgress);
            }
        }
    }

    /// Adds staged inputs and GPUs to a launch. Returns `Busy` if too few GPUs are free.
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
        if !launch.isolation.is_isolated() && !spec.attached.model_apis.is_empty() {
            return Err(RuntimeError::Unsupported(
                "`model_apis` needs a sandbox, but this node cannot create one".to_owned(),
            ));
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
        match self.shared.gpus.assign(
            spec.resources_of(task.index).gpu,
            &spec.attached.placement,
            &mut launch,
        ) {
            Ok(true) => Ok(launch),
            Ok(false) => Err(RuntimeError::Busy(String::new())),
            Err(e) => Err(RuntimeError::Unavailable(format!(
                "cannot record the task's GPU reservation: {e}"
            ))),
        }
    }

    pub(super) fn staging_failure(&self, job: JobId) -> Result<(), RuntimeError> {
        match self.staging.jobs.get(&job) {
            Some(StagingPhase::Failed(why, _)) => Err(RuntimeError::Invalid(why.to_string())),
            _ => Ok(()),
        }
    }

    /// Kills runs, whose reports then have this cause and detail.
    pub(super) fn kill_runs(&mut self, runs: Vec<RunId>, cause: StopCause, why: &str) {
        self.stop_runs(&runs, Millis(0));
        self.staging
            .killed
            .extend(runs.into_iter().map(|run| (run, (cause, why.to_owned()))));
    }

    /// Releases the GPUs of a run that exited or never started, and records why the worker killed it, if it did.
    pub(super) fn detach(&mut self, run: &RunId, report: &mut RunReport) {
        self.shared.gpus.release(run);
        if let Some((cause, why)) = self.staging.killed.remove(run) {
            report.cause = cause;
            report.replace_detail(why);
        }
    }

    /// The running tasks that may write to a managed volume, by its key.
    fn writers(&self) -> BTreeMap<String, Vec<RunId>> {
        let mut all = BTreeMap::<String, Vec<RunId>>::new();
        for task in self.queue.running() {
            let spec = self.jobs.get(&task.job).into_iter();
            for key in spec.flat_map(|spec| volumes::writable_keys(&spec.attached)) {
                all.entry(key.to_owned())
                    .or_default()
                    .push(RunId::task(task));
            }
        }
        all
    }

    pub(super) fn poll_offers(&mut self) {
        if !self.staging.is_refreshing_offers && crate::offers::may_change(&self.shared) {
            let shared = self.shared.clone();
            self.staging.is_refreshing_offers = self.staging.spawn(move || {
                crate::offers::refresh(&shared);
                StagingEvent::OffersRefreshed
            });
        }
    }

    pub(super) fn measure_volumes(&mut self) {
        if self
            .staging
            .next_measurement
            .is_none_or(|at| at > Instant::now())
        {
            return;
        }
        let mut keys = self.shared.table.written_volumes();
        keys.extend(self.writers().into_keys());
        if keys.is_empty() {
            return;
        }
        let (keys, shared, started) = (keys.into_iter(), self.shared.clone(), Instant::now());
        let count = move || {
            StagingEvent::VolumesMeasured(
                keys.filter_map(|key| volumes::overfull(&shared, &key).map(|found| (key, found)))
                    .collect(),
                started.elapsed(),
            )
        };
        if self.staging.spawn(count) {
            self.staging.next_measurement = None;
        }
    }

    /// Kills the writers of an overfull volume, but only if it has grown, so that a cleanup task can still run.
    fn kill_overfull_writers(&mut self, overfull: BTreeMap<String, (u64, String)>) {
        let mut tasks = self.writers();
        // A volume without writers was not counted, so it keeps its last size.
        let written = self.shared.table.written_volumes();
        self.staging.overfull.retain(|key, _| {
            overfull.contains_key(key) || !(tasks.contains_key(key) || written.contains(key))
        });
        for (key, (used, why)) in overfull {
            let before = self.staging.overfull.insert(key.clone(), used);
            if before.is_some_and(|before| before < used) {
                let runs = tasks.remove(&key).unwrap_or_default();
                for id in self.shared.table.writers_of(&key) {
                    self.instances.kill_for_volume(id, why.clone());
                }
                self.kill_runs(runs, StopCause::DiskExceeded, &why);
            }
        }
    }
}
