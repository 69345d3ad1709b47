//! Moves data to another node. Its users stop only for the last changes.

use std::time::Duration;

use futures::future::try_join_all;
use prism_control::DataTask;
use prism_gateway::backups::BackupFuture;
use prism_protocol::data_tasks::{DataOutcome, DataProgress, DataTaskSpec};
use prism_state::{OperationOutcome, OperationRecord, State, Transfer};
use prism_types::{Reason, Rejection};
use tokio::time::timeout;

use super::old_copies;
use super::steps::timed_out;
use crate::Operation;
use crate::data::locate;

const PREFETCH_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The users are down during the last pass, so it must not hang.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
const PEER_ERROR_WAIT: Duration = Duration::from_secs(2);
const SETTLE_TIME: Duration = Duration::from_secs(10);

struct TaskPair {
    sender: DataTask,
    receiver: DataTask,
}

pub(crate) async fn relocate(op: &Operation) -> Result<OperationOutcome, Rejection> {
    let transfer = op.begin().await?;
    let mut outcome = OperationOutcome::default();
    if !op.record.committed {
        await_images(op, &transfer).await?;
        op.wait_for_work().await;
        Box::pin(copy(op, &transfer, &mut outcome)).await?;
    }
    op.install(&transfer).await?;
    if op.resume_users(&mut outcome).await && users_stay_ready(op, &transfer, &mut outcome).await {
        op.set_phase("removing the old copy");
        match Box::pin(old_copies::remove_source(op, &transfer)).await {
            Ok(()) => return Ok(outcome),
            Err(error) if error.reason == Reason::NotLeader => return Err(error),
            Err(error) => outcome.warnings.push(error.message),
        }
    }
    outcome.warnings.push(
        "the old copy was kept; delete it with `prismctl volume rm NAME --node NODE`".to_owned(),
    );
    Ok(outcome)
}

/// A service without a health check is ready before it can fail on changed owners or attributes.
async fn users_stay_ready(
    op: &Operation,
    transfer: &Transfer,
    outcome: &mut OperationOutcome,
) -> bool {
    if outcome.warnings.is_empty() || transfer.interrupted.is_empty() {
        return true;
    }
    let is_down = |state: &State, _: &OperationRecord| !state.have_users_resumed(transfer);
    let has_failed = op.wait_until(SETTLE_TIME, &is_down).await;
    if has_failed {
        let warning = "the data's users failed on the new node; see `prismctl workload ls`";
        outcome.warnings.push(warning.to_owned());
    }
    !has_failed
}

async fn await_images(op: &Operation, transfer: &Transfer) -> Result<(), Rejection> {
    op.set_phase("downloading images");
    let is_done = |state: &State, _: &OperationRecord| {
        transfer
            .prefetches
            .iter()
            .filter_map(|id| state.instance(*id))
            .all(|it| it.state.is_final() || it.disconnected)
    };
    if !op.wait_until(PREFETCH_TIMEOUT, &is_done).await {
        return Err(timed_out("the new node to download images"));
    }
    let failure = |state: &State| {
        let failed = transfer
            .prefetches
            .iter()
            .filter_map(|id| state.instance(*id))
            .find(|it| it.state.is_final() && !it.is_deleted() && !it.has_succeeded())?;
        let message = format!(
            "the new node cannot download workload {}: {}",
            state.workload_of(failed)?.name,
            failed.message
        );
        Some(Rejection::new(Reason::StartFailed, message))
    };
    op.service.control.read(failure).await.map_or(Ok(()), Err)
}

/// Leaves verified copies staged and the users stopped.
async fn copy(
    op: &Operation,
    transfer: &Transfer,
    outcome: &mut OperationOutcome,
) -> Result<(), Rejection> {
    let control = &op.service.control;
    let (node, sources) = control
        .read(|state| locate(state, &op.record.subjects))
        .await?;
    op.service.wait_for_node(node).await;
    let mut pairs = Vec::new();
    for (position, source) in sources.into_iter().enumerate() {
        let receive = DataTaskSpec::Receive(op.staged_copy(position).await?);
        let mut receiver = control.start_data_task(transfer.target, receive).await?;
        let mut sender = control
            .start_data_task(node, DataTaskSpec::Send(source.data))
            .await?;
        sender.pair(&mut receiver).await?;
        pairs.push(TaskPair { sender, receiver });
    }
    let report = |latest: DataProgress| {
        op.report(DataProgress {
            phase: latest.phase,
            bytes: sent_bytes(&pairs),
            total_bytes: pairs
                .iter()
                .map(|it| it.sender.progress().total_bytes)
                .sum(),
        });
    };
    for pair in &pairs {
        if let Err(error) = pair.sender.caught_up(&report).await {
            return Err(pair.cause(error).await);
        }
    }
    op.hold().await?;
    op.set_phase("copying the last changes");
    let passes = Vec::from_iter(pairs.iter().map(TaskPair::last_pass));
    let mut passes = Box::pin(try_join_all(passes));
    let copies = loop {
        let before = sent_bytes(&pairs);
        match timeout(STALL_TIMEOUT, &mut passes).await {
            Ok(copies) => break copies?,
            Err(_) if sent_bytes(&pairs) == before => return Err(timed_out("the last changes")),
            Err(_) => {}
        }
    };
    for copy in copies {
        outcome.bytes += copy.bytes;
        outcome.warnings.extend(copy.warnings);
    }
    outcome.transferred = sent_bytes(&pairs);
    Ok(())
}

fn sent_bytes(pairs: &[TaskPair]) -> u64 {
    pairs.iter().map(|it| it.sender.progress().bytes).sum()
}

fn ignore_progress(_: DataProgress) {}

impl TaskPair {
    fn last_pass(&self) -> BackupFuture<'_, DataOutcome> {
        Box::pin(async move {
            self.sender.proceed().await?;
            let sent = match self.sender.finish(&ignore_progress).await {
                Ok(sent) => sent,
                Err(error) => return Err(self.cause(error).await),
            };
            let mut received = self.receiver.finish(&ignore_progress).await?;
            received.warnings.extend(sent.warnings);
            received.warnings.dedup();
            Ok(received)
        })
    }

    /// A sender sees only a closed stream if the receiver fails, for example on a full disk.
    async fn cause(&self, error: Rejection) -> Rejection {
        if error.reason != Reason::Lost {
            return error;
        }
        match timeout(PEER_ERROR_WAIT, self.receiver.finish(&ignore_progress)).await {
            Ok(Err(cause)) if cause.reason != Reason::Lost => cause,
            _ => error,
        }
    }
}
