//! Manages the logs of finished work: learns their namespaces from the leader, removes them with
//! their job and trims them to the budget.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_protocol::ToControl;
use prism_spawn::BlockingTask;
use prism_telemetry::{Timer, catalog, global};
use prism_types::{AgentId, Bytes, Id, InstanceId, Name};

use super::{Worker, WorkerShared};
use crate::log_budget::LogSizes;

/// How often the logs of the node are counted, unless that takes long.
const COUNT: Duration = Duration::from_secs(60);
/// How often the leader is asked about all of them: it tells of a removed job only where the last attempts ran.
const ASK_ALL: Duration = Duration::from_secs(6 * 3_600);
/// Ids in one question.
const ASKED: usize = 4_096;

pub(super) struct KeptLogs {
    owners: Arc<BTreeMap<Id, Name>>,
    sizes: LogSizes,
    counting: Option<BlockingTask<(LogSizes, Duration)>>,
    /// Separate from `counting`, so that a slow upload does not delay trimming.
    snapshot_upload: Option<BlockingTask<()>>,
    next: Instant,
    /// In this session.
    asked_all: Option<Instant>,
    /// Until the leader was asked once nobody knows whose they are, and nothing is trimmed.
    has_asked: bool,
    /// With how often. Of any other the leader speaks because it has removed it.
    unanswered: BTreeMap<Id, u32>,
}

impl KeptLogs {
    pub(super) fn new() -> Self {
        Self {
            owners: Arc::default(),
            sizes: LogSizes::default(),
            counting: None,
            snapshot_upload: None,
            next: Instant::now() + COUNT,
            asked_all: None,
            has_asked: false,
            unanswered: BTreeMap::new(),
        }
    }

    /// What was removed while no session was there was told to nobody.
    pub(super) fn on_session(&mut self) {
        self.asked_all = None;
    }

    pub(super) fn note(&mut self, id: Id, namespace: Name) {
        Arc::make_mut(&mut self.owners).insert(id, namespace);
    }
}

fn live_jobs_and_agents(shared: &WorkerShared) -> BTreeSet<Id> {
    let runs = shared.table.agent_runs().into_iter();
    let agents = Vec::from_iter(
        runs.filter(|(run, _)| shared.table.is_active(*run))
            .map(|(_, agent)| agent.0),
    );
    let tasks = shared.live.lock();
    tasks.iter().map(|task| task.job.0).chain(agents).collect()
}

/// The jobs and instances whose output may grow.
fn live(shared: &WorkerShared) -> BTreeSet<Id> {
    let mut live = live_jobs_and_agents(shared);
    live.extend(
        shared
            .table
            .select(|record| record.is_active().then_some(record.id.0)),
    );
    live
}

fn count_and_trim(
    shared: &WorkerShared,
    sizes: &mut LogSizes,
    owners: Option<&BTreeMap<Id, Name>>,
) {
    let _timer = Timer::start(&catalog::GC_DURATION, ["logs"]);
    let (logs, live) = (shared.config.data_dir.join("logs"), live(shared));
    // On a large disk there is more room for them.
    let part = crate::facts::disk(&logs).map_or(0, |(_, all)| all / 10);
    let total = shared.config.logs_total.max(Bytes(part));
    let trimmed = sizes
        .measure(&logs, &live)
        .and_then(|()| owners.map_or(Ok(0), |owners| sizes.trim(&logs, total, &live, owners)));
    match trimmed {
        Ok(0) => {}
        Ok(freed) => {
            global().add(&catalog::GC_LOG_BYTES, [], freed);
            tracing::info!(
                freed,
                "removed old logs to stay within the log storage limit"
            );
        }
        Err(e) => {
            global().add(&catalog::GC_FAILURES, [], 1);
            tracing::warn!(error = %e, "could not trim the logs; trying again in a minute");
        }
    }
}

impl Worker {
    /// Takes up what the last count has found, and begins the next when it is due.
    pub(super) fn keep_logs(&mut self) {
        let logs = &mut self.logs;
        if let Some(counting) = &mut logs.counting {
            let Some(counted) = futures::FutureExt::now_or_never(counting) else {
                return;
            };
            let (sizes, took) = counted.unwrap_or_default();
            logs.counting = None;
            logs.next = Instant::now() + COUNT.max(took * 20);
            logs.sizes = sizes;
            self.ask_about_logs();
        } else if logs.next <= Instant::now() {
            let (shared, mut sizes) = (self.shared.clone(), std::mem::take(&mut logs.sizes));
            let owners = logs.has_asked.then(|| logs.owners.clone());
            logs.counting = Some(prism_spawn::blocking(move || {
                let began = Instant::now();
                count_and_trim(&shared, &mut sizes, owners.as_deref());
                let took = began.elapsed();
                crate::staging::store(&shared.config).sweep();
                crate::outputs::send_unsent(&shared.config);
                (sizes, took)
            }));
            self.upload_pending_snapshots();
        }
    }

    fn upload_pending_snapshots(&mut self) {
        let upload = &mut self.logs.snapshot_upload;
        if upload.as_ref().is_none_or(BlockingTask::is_finished) {
            let shared = self.shared.clone();
            *upload = Some(prism_spawn::blocking(move || {
                if let Some(bucket) = crate::service::SnapshotBucket::open(&shared.config) {
                    bucket.upload_pending();
                }
            }));
        }
    }

    fn ask_about_logs(&mut self) {
        let logs = &mut self.logs;
        let there: BTreeSet<Id> = logs
            .sizes
            .ids()
            .chain(crate::staging::owners(&self.shared.config))
            .collect();
        let jobs = &self.jobs;
        let is_wanted = |id: &Id| there.contains(id) || jobs.contains_key(&prism_types::JobId(*id));
        Arc::make_mut(&mut logs.owners).retain(|id, _| is_wanted(id));
        let all = logs.asked_all.is_none_or(|at| at.elapsed() >= ASK_ALL);
        if all {
            logs.asked_all = Some(Instant::now());
        }
        logs.has_asked = true;
        let asked = there
            .into_iter()
            .filter(|id| all || !logs.owners.contains_key(id));
        for ids in asked.collect::<Vec<Id>>().chunks(ASKED) {
            for id in ids {
                *logs.unanswered.entry(*id).or_default() += 1;
            }
            self.reports.push(ToControl::LogsHeld(ids.to_vec()));
        }
    }

    pub(super) fn on_log_owners(&mut self, told: Vec<(Id, Option<Name>)>) {
        let (owners, mut gone) = (Arc::make_mut(&mut self.logs.owners), Vec::new());
        let mut answers = BTreeMap::new();
        for (id, namespace) in told {
            if let Some(times) = self.logs.unanswered.remove(&id) {
                self.logs
                    .unanswered
                    .extend((times > 1).then(|| (id, times - 1)));
                answers.insert(id, namespace.is_some());
            }
            match namespace {
                Some(namespace) => owners.insert(id, namespace),
                None => {
                    gone.push(id);
                    owners.remove(&id)
                }
            };
        }
        if gone.is_empty() && answers.is_empty() {
            return;
        }
        let shared = self.shared.clone();
        prism_spawn::blocking(move || {
            let live = live_jobs_and_agents(&shared);
            let is_live = |id: Id| live.contains(&id) || shared.table.is_active(InstanceId(id));
            for id in gone.into_iter().filter(|id| !is_live(*id)) {
                let dir = shared.config.data_dir.join("logs").join(id.to_string());
                // What stays has no owner now, so the next count asks about it again.
                if std::fs::remove_dir_all(dir).is_ok() {
                    global().add(&catalog::GC_REMOVED, ["logs"], 1);
                }
                shared.agents.host.remove_streams(AgentId(id));
                if !answers.contains_key(&id) {
                    crate::staging::forget(&shared, id);
                }
            }
            for (id, is_known) in answers {
                crate::staging::on_answer(&shared, id, is_known || is_live(id));
            }
        });
    }
}
