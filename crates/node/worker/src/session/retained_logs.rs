//! Manages the logs of finished work: learns their namespaces from the leader, removes them with
//! their job and trims them to the budget.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_background::node_conditions;
use prism_meter_hub::RecordLimits;
use prism_protocol::ToControl;
use prism_spawn::BlockingTask;
use prism_telemetry::{Timer, catalog, global};
use prism_types::{AgentId, Bytes, ConditionKind, Id, InstanceId, Name};

use super::{Worker, WorkerShared};
use crate::log_budget::LogSizes;

/// Minimum interval between measurements of the node's logs. It grows if measuring is slow.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);
/// How often to query the leader about all logs. It announces a job's removal only to the nodes of the last attempts.
const FULL_QUERY_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// Maximum number of IDs in one query.
const QUERY_IDS_MAX: usize = 4_096;
/// Maximum number of known IDs that are queried again after one scan. The leader reads a record from
/// disk for each, so a full query of many logs is spread over several scans.
pub const RECHECKS_MAX: usize = 2 * QUERY_IDS_MAX;
/// The records of model calls may take the limit for logs divided by this, in addition to the logs.
const MODEL_CALLS_DIVISOR: u64 = 4;

pub(super) struct RetainedLogs {
    owners: Arc<BTreeMap<Id, Name>>,
    sizes: LogSizes,
    scan: Option<BlockingTask<(LogSizes, Duration)>>,
    /// Separate from `scan`, so that a slow upload does not delay trimming.
    snapshot_upload: Option<BlockingTask<()>>,
    next_scan: Instant,
    /// When the last query of all logs began in this session.
    last_full_query: Option<Instant>,
    /// Where that query continues, unless it has finished.
    recheck_from: Option<Id>,
    /// Nothing is trimmed before the first query, because the namespaces are unknown.
    has_queried: bool,
    /// Outstanding queries per ID. A message about any other ID means that the leader has removed it.
    pending_queries: BTreeMap<Id, u32>,
}

impl RetainedLogs {
    pub(super) fn new() -> Self {
        Self {
            owners: Arc::default(),
            sizes: LogSizes::default(),
            scan: None,
            snapshot_upload: None,
            next_scan: Instant::now() + SCAN_INTERVAL,
            last_full_query: None,
            recheck_from: None,
            has_queried: false,
            pending_queries: BTreeMap::new(),
        }
    }

    /// Schedules a full query, because removals that happened between sessions were missed.
    pub(super) fn on_session(&mut self) {
        self.last_full_query = None;
    }

    pub(super) fn set_namespace(&mut self, id: Id, namespace: Name) {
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

fn measure_and_trim(
    shared: &WorkerShared,
    sizes: &mut LogSizes,
    owners: Option<&BTreeMap<Id, Name>>,
) {
    let _timer = Timer::start(&catalog::GC_DURATION, ["logs"]);
    let (logs, live) = (shared.config.data_dir.join("logs"), live(shared));
    // Allow a larger budget on a large disk.
    let disk_share = crate::facts::disk(&logs).map_or(0, |(_, size)| size / 10);
    let total = shared.config.logs_total.max(Bytes(disk_share));
    let record_limits = RecordLimits {
        age: shared.config.log_limits.age,
        per_work: shared.config.log_limits.size,
        total: Bytes(total.0 / MODEL_CALLS_DIVISOR),
    };
    let expired = crate::log_history::maintain(shared)
        .and(shared.meter_hub.records().trim(record_limits, super::now()));
    let trimmed = sizes
        .measure(&logs, &live)
        .and_then(|()| owners.map_or(Ok(0), |owners| sizes.trim(&logs, total, &live, owners)))
        .and_then(|freed| expired.map(|()| freed));
    node_conditions().report(ConditionKind::LogRetention.of(""), &trimmed);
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

/// The IDs whose owners are unknown, and the next part of a full query.
pub fn next_queries(
    on_disk: &BTreeSet<Id>,
    owners: &BTreeMap<Id, Name>,
    recheck_from: &mut Option<Id>,
) -> Vec<Id> {
    let ids = on_disk.iter().copied();
    let mut queried = Vec::from_iter(ids.filter(|id| !owners.contains_key(id)));
    if let Some(from) = *recheck_from {
        let mut known = on_disk.range(from..).filter(|id| owners.contains_key(id));
        queried.extend(known.by_ref().take(RECHECKS_MAX));
        *recheck_from = known.next().copied();
    }
    queried
}

impl Worker {
    /// Collects the result of the last scan, or starts the next one when it is due.
    pub(super) fn maintain_logs(&mut self) {
        let logs = &mut self.logs;
        if let Some(scan) = &mut logs.scan {
            let Some(scanned) = futures::FutureExt::now_or_never(scan) else {
                return;
            };
            let (sizes, elapsed) = scanned.unwrap_or_default();
            logs.scan = None;
            logs.next_scan = Instant::now() + SCAN_INTERVAL.max(elapsed * 20);
            logs.sizes = sizes;
            self.query_log_owners();
        } else if logs.next_scan <= Instant::now() {
            let (shared, mut sizes) = (self.shared.clone(), std::mem::take(&mut logs.sizes));
            let owners = logs.has_queried.then(|| logs.owners.clone());
            logs.scan = Some(prism_spawn::blocking(move || {
                let started = Instant::now();
                measure_and_trim(&shared, &mut sizes, owners.as_deref());
                let elapsed = started.elapsed();
                crate::staging::store(&shared.config).sweep();
                crate::outputs::upload_pending(&shared.config);
                (sizes, elapsed)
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

    fn query_log_owners(&mut self) {
        let logs = &mut self.logs;
        let on_disk: BTreeSet<Id> = logs
            .sizes
            .ids()
            .chain(crate::staging::owners(&self.shared.config))
            // The scan has reported the error, if there is one.
            .chain(self.shared.meter_hub.records().works().unwrap_or_default())
            .collect();
        // A workload that has lost an instance may have been removed, so ask about it again.
        for owner in self.shared.log_history.take_grown() {
            Arc::make_mut(&mut logs.owners).remove(&owner);
        }
        let jobs = &self.jobs;
        let is_wanted =
            |id: &Id| on_disk.contains(id) || jobs.contains_key(&prism_types::JobId(*id));
        Arc::make_mut(&mut logs.owners).retain(|id, _| is_wanted(id));
        let is_full_query = logs
            .last_full_query
            .is_none_or(|at| at.elapsed() >= FULL_QUERY_INTERVAL);
        if is_full_query && logs.recheck_from.is_none() {
            logs.last_full_query = Some(Instant::now());
            logs.recheck_from = Some(Id::default());
        }
        logs.has_queried = true;
        let queried = next_queries(&on_disk, &logs.owners, &mut logs.recheck_from);
        for ids in queried.chunks(QUERY_IDS_MAX) {
            for id in ids {
                *logs.pending_queries.entry(*id).or_default() += 1;
            }
            self.reports.push(ToControl::LogsHeld(ids.to_vec()));
        }
    }

    pub(super) fn on_log_owners(&mut self, updates: Vec<(Id, Option<Name>)>) {
        let (owners, mut removed) = (Arc::make_mut(&mut self.logs.owners), Vec::new());
        let mut responses = BTreeMap::new();
        for (id, namespace) in updates {
            if let Some(count) = self.logs.pending_queries.remove(&id) {
                self.logs
                    .pending_queries
                    .extend((count > 1).then(|| (id, count - 1)));
                responses.insert(id, namespace.is_some());
            }
            match namespace {
                Some(namespace) => owners.insert(id, namespace),
                None => {
                    removed.push(id);
                    owners.remove(&id)
                }
            };
        }
        if removed.is_empty() && responses.is_empty() {
            return;
        }
        let shared = self.shared.clone();
        prism_spawn::blocking(move || {
            let live = live_jobs_and_agents(&shared);
            let is_live = |id: Id| live.contains(&id) || shared.table.is_active(InstanceId(id));
            removed.retain(|id| !is_live(*id));
            // What remains has no owner, so the next scan queries it again.
            if let Err(error) = shared.meter_hub.records().remove_works(&removed) {
                tracing::warn!(%error, "could not remove the model calls of deleted work");
            }
            for id in removed {
                let dir = shared.config.data_dir.join("logs").join(id.to_string());
                // If removal fails, the directory has no owner, so the next scan queries it again.
                if crate::log_history::archive(&shared, id)
                    .and_then(|()| std::fs::remove_dir_all(dir))
                    .is_ok()
                {
                    global().add(&catalog::GC_REMOVED, ["logs"], 1);
                }
                shared.agents.host.remove_streams(AgentId(id));
                if !responses.contains_key(&id) {
                    crate::staging::forget(&shared, id);
                }
            }
            for (id, is_known) in responses {
                crate::staging::on_owner_status(&shared, id, is_known || is_live(id));
            }
        });
    }
}
