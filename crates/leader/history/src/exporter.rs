//! Advances the export position. Rows are idempotent and are committed no later than the position that covers them.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use prism_control::Control;
use prism_state::{JobFilter, Subject, decode_event, event_key};
use prism_types::{Id, JobId, NodeId, WorkloadId};
use serde_json::json;

use crate::batch::{RowBatch, RowKind};
use crate::database::Database;
use crate::error::{HistoryError, Result};
use crate::events::{ChangedRecords, EventPage, describe_gap};
use crate::rows::{self, timestamp};

const SCAN_PAGE: usize = 500;

const REGISTER: &str = "
    INSERT INTO prism.clusters (id, scan_after) VALUES ($1, $2)
    ON CONFLICT (id) DO UPDATE SET id = excluded.id
    RETURNING next_event, scan_after::text";

const ADVANCE: &str = "
    UPDATE prism.clusters SET next_event = $3::bigint, scan_after = nullif($4, ''), updated_at = now()
    WHERE id = $1 AND next_event = $2::bigint RETURNING 1";

const CONFLICTING_EVENT: &str = "
    SELECT 1 FROM prism.events WHERE cluster = $1 AND seq = $2::bigint HAVING bool_and(at <> $3::timestamptz)";

pub(crate) struct Exporter {
    pub(crate) control: Control,
    pub(crate) database: Database,
    pub(crate) cluster: Id,
    pub(crate) batch: RowBatch,
    pub(crate) next_event: u64,
    /// Set while all records are compared, which is needed at first and after a gap in the events.
    scan_after: Option<Id>,
}

impl Exporter {
    /// Continues from the position in the database.
    pub(crate) async fn resume(control: Control, database: Database, cluster: Id) -> Result<Self> {
        let rows = database
            .query(
                REGISTER,
                &[&cluster.to_string(), &Id::default().to_string()],
            )
            .await?;
        let row = rows.first().ok_or(HistoryError::PositionChanged)?;
        let scan_after: Option<String> = row.try_get(1)?;
        let mut exporter = Self {
            control,
            database,
            cluster,
            batch: RowBatch::default(),
            next_event: row.try_get::<_, i64>(0)?.unsigned_abs(),
            scan_after: scan_after.map(|id| id.parse().unwrap_or_default()),
        };
        let (first, end) = exporter
            .control
            .read(|s| (s.meta().events_first, s.meta().events_next))
            .await;
        if exporter.next_event > end || exporter.last_event_differs().await? {
            exporter.record_gap("the cluster returned to older data, so event numbers repeat");
            exporter.commit(first, Some(Id::default())).await?;
        }
        Ok(exporter)
    }

    async fn last_event_differs(&self) -> Result<bool> {
        let seq = self.next_event.saturating_sub(1);
        let item = self
            .control
            .store()
            .get(event_key(seq).as_bytes(), None)
            .await?;
        let Some(at) =
            item.and_then(|item| timestamp(decode_event(&item.key, &item.value).ok()?.at))
        else {
            return Ok(false);
        };
        let rows = self
            .database
            .query(
                CONFLICTING_EVENT,
                &[&self.cluster.to_string(), &seq.to_string(), &at],
            )
            .await?;
        Ok(!rows.is_empty())
    }

    /// Exports one page of events and one page of a scan. Returns whether the export has caught up.
    pub(crate) async fn step(&mut self) -> Result<bool> {
        let end = self.control.read(|s| s.meta().events_next).await;
        if end < self.next_event {
            return Err(HistoryError::PositionChanged);
        }
        let mut page = EventPage::read(&**self.control.store(), self.next_event..end).await?;
        let mut scan_after = match self.scan_after {
            Some(after) => self.scan(after, &mut page.changed).await?,
            None => None,
        };
        Box::pin(self.export_records(&page.changed)).await?;
        for event in &page.events {
            self.batch.push(RowKind::Event, &rows::event(event));
            if let (Subject::Namespace(name), "namespace.removed") = (&event.subject, &*event.kind)
            {
                let row = json!({"namespace": name, "removed_at": timestamp(event.at)});
                self.batch.push(RowKind::RemovedNamespace, &row);
            }
        }
        if let Some(detail) = describe_gap(&page.numbers, page.events.len()) {
            self.record_gap(&detail);
            scan_after = Some(Id::default());
        }
        self.commit(page.numbers.end, scan_after).await?;
        Ok(self.next_event == end && scan_after.is_none())
    }

    /// Adds the next records that exist in the cluster or the database. Returns where to continue.
    async fn scan(&self, after: Id, changed: &mut ChangedRecords) -> Result<Option<Id>> {
        let mut found: BTreeMap<Id, Subject> = self
            .control
            .read(|state| {
                let (all, ids) = (JobFilter::default(), (Excluded(JobId(after)), Unbounded));
                let jobs = state
                    .matching_jobs(&all, ids)
                    .map(|job| job.id)
                    .take(SCAN_PAGE);
                let jobs = jobs.chain(state.removed_jobs_after(JobId(after)).take(SCAN_PAGE));
                jobs.map(|id| (id.0, Subject::Job(id)))
                    .chain(
                        state
                            .nodes()
                            .map(|node| (node.record().id.0, Subject::Node(node.record().id))),
                    )
                    .chain(
                        state
                            .workloads()
                            .map(|workload| (workload.id.0, Subject::Workload(workload.id))),
                    )
                    .filter(|(id, _)| *id > after)
                    .collect()
            })
            .await;
        for id in self.exported_ids("jobs", after).await? {
            found.insert(id, Subject::Job(JobId(id)));
        }
        for id in self.exported_ids("nodes", after).await? {
            found.insert(id, Subject::Node(NodeId(id)));
        }
        for id in self.exported_ids("workloads", after).await? {
            found.insert(id, Subject::Workload(WorkloadId(id)));
        }
        let last = found.keys().nth(SCAN_PAGE - 1).copied();
        for subject in found.into_values().take(SCAN_PAGE) {
            changed.entry(subject).or_default();
        }
        Ok(last)
    }

    async fn exported_ids(&self, table: &str, after: Id) -> Result<Vec<Id>> {
        let statement = format!(
            "SELECT id::text FROM prism.{table} WHERE cluster = $1 AND id > $2 AND removed_at IS NULL
             ORDER BY {table}.id LIMIT {SCAN_PAGE}"
        );
        let mut ids = Vec::new();
        let rows = self
            .database
            .query(&statement, &[&self.cluster.to_string(), &after.to_string()])
            .await?;
        for row in rows {
            ids.extend(row.try_get::<_, &str>(0)?.parse::<Id>());
        }
        Ok(ids)
    }

    fn record_gap(&mut self, detail: &str) {
        tracing::warn!(detail, "the history has a gap; see the view prism.gaps");
        let row = json!({"at": timestamp(self.control.now()), "detail": detail});
        self.batch.push(RowKind::EventGap, &row);
    }

    /// Commits a full batch without advancing, so that large jobs need neither much memory nor long transactions.
    pub(crate) async fn flush_if_full(&mut self) -> Result<()> {
        if self.batch.is_full() {
            Box::pin(self.commit(self.next_event, self.scan_after)).await?;
        }
        Ok(())
    }

    async fn commit(&mut self, next_event: u64, scan_after: Option<Id>) -> Result<()> {
        let (cluster, old, new) = (
            self.cluster.to_string(),
            self.next_event.to_string(),
            next_event.to_string(),
        );
        let scan = scan_after.map(|id| id.to_string()).unwrap_or_default();
        self.database.begin().await?;
        let updated = self
            .database
            .query(ADVANCE, &[&cluster, &old, &new, &scan])
            .await?;
        // Confirmed while the cluster's row is locked, so a former leader never overwrites the rows of its successor.
        self.control.confirm().await?;
        if updated.is_empty()
            || self.control.read(|state| state.cluster()).await != Some(self.cluster)
        {
            return Err(HistoryError::PositionChanged);
        }
        std::mem::take(&mut self.batch)
            .commit(&self.database, &cluster)
            .await?;
        (self.next_event, self.scan_after) = (next_event, scan_after);
        Ok(())
    }
}
