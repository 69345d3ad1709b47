//! Records the node and cause of each attempt that ends without completing.

use prism_types::{AttemptCause, ExitStatus, NodeNo, RunReport, StopCause, TaskRef, TaskState};

use super::finish::is_draining;
use crate::decide::draft::ChangeBuilder;
use crate::{AttemptRecord, Cell, DataFormat, TaskResult};

/// Records an attempt whose result was just applied. `before` is its cell from before that.
pub(crate) fn record_result(
    d: &mut ChangeBuilder<'_>,
    no: NodeNo,
    before: Cell,
    result: &TaskResult,
) {
    if result.report.failure().is_none() {
        return;
    }
    let task = result.task;
    let after = d.job(task.job).and_then(|job| job.cell(task.index));
    let cause = match result.report.cause {
        _ if after.is_some_and(|cell| cell.state == TaskState::Cancelled) => {
            AttemptCause::Cancelled
        }
        StopCause::Requested if before.is_preempted() => AttemptCause::Preempted,
        StopCause::Requested if is_draining(d, no) => AttemptCause::Drained,
        StopCause::Requested => AttemptCause::StoppedByNode,
        StopCause::Lost => AttemptCause::SupervisorLost,
        StopCause::LeaseExpired => AttemptCause::LeaseExpired,
        StopCause::None
        | StopCause::OutOfMemory
        | StopCause::DiskExceeded
        | StopCause::Timeout
        | StopCause::StartFailed => AttemptCause::Failed,
    };
    record(d, task, no, cause, Some(&result.report));
}

/// Records an attempt that has just left its node.
pub(crate) fn record(
    d: &mut ChangeBuilder<'_>,
    task: TaskRef,
    no: NodeNo,
    cause: AttemptCause,
    report: Option<&RunReport>,
) {
    let (state, ended) = (d.state, d.now);
    // An older leader would leave these keys behind when it removes the job.
    if state.data_format() == DataFormat::Legacy {
        return;
    }
    let (Some(node), Some(job)) = (state.node_by_no(no), d.job(task.job)) else {
        return;
    };
    // A recalled task gives its attempt number back, and a beam that is stopped early completes.
    let is_unsuccessful =
        |cell: Cell| cell.attempt == task.attempt && cell.state != TaskState::Completed;
    if !job.cell(task.index).is_some_and(is_unsuccessful) {
        return;
    }
    let attempt = AttemptRecord {
        number: task.attempt,
        node: node.record.name.clone(),
        ended,
        cause,
        reason: report
            .and_then(RunReport::failure)
            .filter(|_| cause == AttemptCause::Failed),
        exit: report.map_or(ExitStatus::Unknown, RunReport::program_exit),
    };
    job.push_attempt(task.index, attempt);
}
