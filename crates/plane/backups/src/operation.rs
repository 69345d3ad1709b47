//! The context of a running operation.

use std::sync::Arc;

use prism_gateway::backups::OperationProgress;
use prism_protocol::data_tasks::{DataOutcome, DataPhase, DataProgress, DataTaskSpec};
use prism_state::OperationRecord;
use prism_types::{NodeId, Rejection};

use crate::Backups;

pub(crate) struct Operation {
    pub service: Arc<Backups>,
    /// The record at the start of this attempt.
    pub record: OperationRecord,
}

impl Operation {
    /// Shows a step to the user.
    pub fn set_phase(&self, phase: &str) {
        let mut all = self.service.progress.lock();
        all.entry(self.record.id).or_default().phase = phase.to_owned();
    }

    /// Shows a data task's progress to the user.
    pub fn report(&self, progress: DataProgress) {
        let phase = match progress.phase {
            DataPhase::Starting => "starting",
            DataPhase::Hook => "running the hook",
            DataPhase::Copying | DataPhase::Waiting => "copying",
            DataPhase::Finishing => "copying the last changes",
        };
        let progress = OperationProgress {
            phase: phase.to_owned(),
            bytes: progress.bytes,
            total_bytes: progress.total_bytes,
        };
        self.service
            .progress
            .lock()
            .insert(self.record.id, progress);
    }

    /// Runs a data task to its end, and reports its progress.
    pub async fn run_task(
        &self,
        node: NodeId,
        spec: DataTaskSpec,
    ) -> Result<DataOutcome, Rejection> {
        self.service.wait_for_node(node).await;
        let task = self.service.control.start_data_task(node, spec).await?;
        task.finish(&|progress| self.report(progress)).await
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        self.service.progress.lock().remove(&self.record.id);
    }
}
