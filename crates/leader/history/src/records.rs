//! Exports changed jobs, nodes and workloads, including those that have been removed since.

use std::collections::BTreeMap;

use prism_state::{BLOCK, RemovedKind, RemovedRecord, State, Subject, Visibility};
use prism_types::{JobId, TimeMs};
use serde_json::{Value, json};

use crate::batch::RowKind;
use crate::error::Result;
use crate::events::{ChangedRecords, EventSummary};
use crate::exporter::Exporter;
use crate::rows::{self, timestamp};
use crate::snapshot::RecordSnapshot;
use crate::task_rows;

const ARCHIVED_JOBS: &str = "
    SELECT id::text, (extract(epoch FROM finished_at) * 1000)::bigint FROM prism.jobs
    WHERE cluster = $1 AND id = ANY (string_to_array($2, ',')) AND archived";

impl Exporter {
    pub(crate) async fn export_records(&mut self, changed: &ChangedRecords) -> Result<()> {
        let archived = self.archived_jobs(changed).await?;
        let mut lost_jobs = 0_u32;
        for (subject, events) in changed {
            let archived = archived.get(subject).copied();
            if !self.export_existing(subject, archived).await? {
                let recovered = self.export_removed(subject, events, archived).await?;
                lost_jobs += u32::from(!recovered && events.finished.map(|(_, at)| at) > archived);
            }
            self.flush_if_full().await?;
        }
        if lost_jobs > 0 {
            tracing::warn!(
                jobs = lost_jobs,
                "jobs were removed before their tasks reached the history; see the view prism.gaps"
            );
        }
        Ok(())
    }

    /// The finish times of the jobs whose tasks are already in the database.
    async fn archived_jobs(&self, changed: &ChangedRecords) -> Result<BTreeMap<Subject, TimeMs>> {
        let ids: Vec<String> = changed
            .keys()
            .filter_map(|subject| Some(job_id(subject)?.to_string()))
            .collect();
        let rows = self
            .database
            .query(ARCHIVED_JOBS, &[&self.cluster.to_string(), &ids.join(",")])
            .await?;
        let mut archived = BTreeMap::new();
        for row in rows {
            if let Ok(id) = row.try_get::<_, &str>(0)?.parse() {
                archived.insert(
                    Subject::Job(id),
                    TimeMs(row.try_get::<_, i64>(1)?.unsigned_abs()),
                );
            }
        }
        Ok(archived)
    }

    /// Returns whether the record exists.
    async fn export_existing(
        &mut self,
        subject: &Subject,
        archived: Option<TimeMs>,
    ) -> Result<bool> {
        let (row, finished) = self
            .control
            .read(|state| {
                (
                    rows::record(state, subject, None),
                    finish_time(state, subject),
                )
            })
            .await;
        let Some((kind, row)) = row else {
            return Ok(false);
        };
        if finished.is_none() || finished == archived {
            self.batch.push(kind, &row);
            return Ok(true);
        }
        let Some(snapshot) = RecordSnapshot::current(&**self.control.store(), subject).await?
        else {
            return Ok(false);
        };
        self.export_snapshot(subject, &snapshot, None).await?;
        Ok(true)
    }

    /// Marks a record as removed. Returns whether its last version was recovered from the store.
    async fn export_removed(
        &mut self,
        subject: &Subject,
        events: &EventSummary,
        archived: Option<TimeMs>,
    ) -> Result<bool> {
        let job = job_id(subject);
        let tombstone = self
            .control
            .read(|state| {
                state
                    .find_removed("job", &job?.to_string(), &Visibility::everything())
                    .cloned()
            })
            .await;
        let removed = events
            .removed
            .or(tombstone.as_ref().map(|tombstone| tombstone.at))
            .unwrap_or_else(|| self.control.now());
        let is_archived = archived.is_some() && events.finished.map(|(_, at)| at) <= archived;
        let snapshot = match events.revision.filter(|_| !is_archived) {
            Some(revision) => {
                RecordSnapshot::before_removal(&**self.control.store(), subject, revision).await?
            }
            None => None,
        };
        if let Some(snapshot) = snapshot
            && (job.is_none() || finish_time(&snapshot.state, subject) > archived)
        {
            self.export_snapshot(subject, &snapshot, Some(removed))
                .await?;
            return Ok(true);
        }
        let (kind, mut row) = match subject {
            Subject::Job(id) => (
                RowKind::RemovedJob,
                removed_job(*id, events, tombstone.as_ref()),
            ),
            // A node's first event can precede its record. Its registration or removal has another.
            Subject::Node(_) if events.revision.is_some() && events.removed.is_none() => {
                return Ok(false);
            }
            Subject::Node(id) => (RowKind::RemovedNode, json!({"id": id})),
            Subject::Workload(id) => (
                RowKind::RemovedWorkload,
                json!({"id": id, "namespace": events.namespace}),
            ),
            _ => return Ok(false),
        };
        row["removed_at"] = json!(timestamp(removed));
        self.batch.push(kind, &row);
        Ok(false)
    }

    /// A job's row follows its tasks, so that `archived` is never set too early.
    async fn export_snapshot(
        &mut self,
        subject: &Subject,
        snapshot: &RecordSnapshot,
        removed: Option<TimeMs>,
    ) -> Result<()> {
        if let Some(job) = job_id(subject).and_then(|id| snapshot.state.job(id))
            && job.record().finished.is_some()
        {
            for block in 0..job.record().tasks.div_ceil(BLOCK) {
                let tasks =
                    task_rows::of_block(&self.control, job, &snapshot.results, block).await?;
                for row in tasks {
                    self.batch.push(RowKind::Task, &row);
                    self.flush_if_full().await?;
                }
                tokio::task::yield_now().await;
            }
        }
        if let Some((kind, row)) = rows::record(&snapshot.state, subject, removed) {
            self.batch.push(kind, &row);
        }
        Ok(())
    }
}

fn job_id(subject: &Subject) -> Option<JobId> {
    match subject {
        Subject::Job(id) => Some(*id),
        _ => None,
    }
}

fn finish_time(state: &State, subject: &Subject) -> Option<TimeMs> {
    state.job(job_id(subject)?)?.record().finished
}

/// The columns that events and the tombstone still provide.
fn removed_job(id: JobId, events: &EventSummary, tombstone: Option<&RemovedRecord>) -> Value {
    let state = match tombstone.map(|tombstone| tombstone.kind) {
        Some(RemovedKind::Job(state)) => Some(state),
        _ => events.finished.map(|(state, _)| state),
    };
    json!({
        "id": id,
        "namespace": tombstone.map(|tombstone| &tombstone.namespace).or(events.namespace.as_ref()),
        "name": tombstone.map(|tombstone| &tombstone.name),
        "job_group": tombstone.map(|tombstone| &tombstone.group),
        "state": state,
        "created_at": timestamp(TimeMs(id.0.unix_ms())),
        "finished_at": events.finished.and_then(|(_, at)| timestamp(at)),
    })
}
