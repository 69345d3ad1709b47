//! Handles tasks that start, fail, are requeued or are lost.

use prism_spec::JobSpec;
use prism_types::{
    AttemptCause, ExitStatus, JobId, LateFailure, MessageMarker, Millis, NodeId, NodeNo, Reason,
    RunNote, RunReport, StopCause, TaskRef, TaskState, TimeMs,
};

use super::single;
use super::single::LossEvidence;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::backoff;
use crate::{Cell, FailedAttempt, Reply, ResultRecord, Subject};

/// Maximum number of task failure events per job.
const FAILURE_EVENTS_MAX: u32 = 100;

/// Why an assigned task left its node without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnassignReason {
    /// The node does not have the task and never ran it.
    Returned,
    /// The node returned the unstarted task after a recall.
    Recalled,
    /// The node was lost, for this cause.
    Lost(AttemptCause),
    /// The task is being evicted, and its node has not been notified yet.
    Evicted,
    /// The node, a temporary machine from a pool, is leaving the cluster and stopping its tasks.
    NodeLeft,
}

/// Returns the task's state if `t` is its current attempt and is assigned to node `no`.
pub(crate) fn current_attempt(d: &mut ChangeBuilder<'_>, t: TaskRef, no: NodeNo) -> Option<Cell> {
    let cell = d.job(t.job)?.cell(t.index)?;
    (cell.attempt == t.attempt && cell.placed_on() == Some(no)).then_some(cell)
}

pub(crate) fn node_no(d: &ChangeBuilder<'_>, id: NodeId) -> Option<NodeNo> {
    d.state.nodes.get(&id).map(|n| n.record.no)
}

pub(crate) fn started(
    d: &mut ChangeBuilder<'_>,
    node: NodeId,
    tasks: &[(TaskRef, TimeMs)],
) -> Reply {
    let no = node_no(d, node);
    let outcomes = tasks.iter().map(|(task, _)| {
        let cell = no.and_then(|no| current_attempt(d, *task, no));
        match (cell, d.job(task.job)) {
            (Some(cell), Some(job)) if cell.state == TaskState::Assigned => {
                job.set(task.index, cell.running());
                true
            }
            _ => false,
        }
    });
    recorded_reply(outcomes)
}

pub(crate) fn returned(
    d: &mut ChangeBuilder<'_>,
    node: NodeId,
    tasks: &[TaskRef],
    why: UnassignReason,
) -> Reply {
    let no = node_no(d, node);
    let outcomes = tasks.iter().map(|task| {
        let is_current = no.and_then(|no| current_attempt(d, *task, no)).is_some();
        if is_current {
            unassign(d, task.job, task.index, why);
        }
        is_current
    });
    recorded_reply(outcomes)
}

pub(crate) fn recorded_reply(outcomes: impl Iterator<Item = bool>) -> Reply {
    let (mut accepted, mut duplicates) = (0, 0);
    for is_accepted in outcomes {
        accepted += u32::from(is_accepted);
        duplicates += u32::from(!is_accepted);
    }
    Reply::Recorded {
        accepted,
        duplicates,
    }
}

/// Unassigns a task from its node. A task that was being stopped finishes; any other is requeued or
/// scheduled for a retry.
pub(crate) fn unassign(d: &mut ChangeBuilder<'_>, id: JobId, index: u32, why: UnassignReason) {
    let now = d.now;
    let Some(job) = d.job(id) else { return };
    let Some(cell) = job.cell(index) else { return };
    let Some(no) = cell.placed_on() else { return };
    match (job.stop_reason(index), why) {
        (Some(Reason::EarlyStopped), _) => {
            let record = unreported_result(index, cell, no, now, "it was stopped early");
            stopped_early(d, id, cell, record);
        }
        (Some(reason), UnassignReason::Recalled) if !job.job.spec.single_instance => {
            job.set(
                index,
                cell.returned().ended(TaskState::Cancelled, Some(reason)),
            );
        }
        (Some(reason), _) => job.set(index, cell.ended(TaskState::Cancelled, Some(reason))),
        (None, UnassignReason::Evicted | UnassignReason::NodeLeft)
            if job.job.spec.single_instance =>
        {
            let due = now.after(single::lease_delay(job, LossEvidence::Unconfirmed));
            job.set(index, cell.retrying(Reason::Lost, due));
        }
        // Single-instance jobs never reuse an attempt number, so that two runs cannot be confused.
        (None, UnassignReason::Recalled) if !job.job.spec.single_instance => {
            job.set(index, cell.returned());
        }
        (
            None,
            UnassignReason::Returned
            | UnassignReason::Recalled
            | UnassignReason::Evicted
            | UnassignReason::NodeLeft,
        ) => {
            job.set(index, cell.queued());
        }
        (None, UnassignReason::Lost(cause)) => {
            let record = unreported_result(index, cell, no, now, cause.description());
            lost(d, id, cell, record, LossEvidence::Silent);
        }
    }
    let cause = match why {
        UnassignReason::Returned | UnassignReason::Recalled => AttemptCause::NotStarted,
        UnassignReason::Evicted => AttemptCause::CapacityReduced,
        UnassignReason::NodeLeft => AttemptCause::NodeLeft,
        UnassignReason::Lost(cause) => cause,
    };
    let task = TaskRef {
        job: id,
        index,
        attempt: cell.attempt,
    };
    super::attempts::record(d, task, no, cause, None);
}

/// Retries a lost task without using up `retries`, at most `JobSpec::LOSSES_MAX` times.
pub(crate) fn lost(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    mut cell: Cell,
    record: ResultRecord,
    evidence: LossEvidence,
) {
    let now = d.now;
    let Some(job) = d.job(id) else { return };
    let spec = &job.job.spec;
    let losses = u32::from(cell.losses) + 1;
    cell.losses = cell.losses.saturating_add(1);
    if losses > JobSpec::LOSSES_MAX {
        return end(d, id, cell, record, TaskState::Failed, Some(Reason::Lost));
    }
    // The first loss is most likely not the task's fault, so it waits only for the next tick.
    let wait = match losses {
        1 => Millis(0),
        n => backoff::delay(
            &spec.backoff,
            n - 1,
            job.record().seed,
            record.index,
            cell.attempt,
        ),
    };
    let wait = wait.max(single::lease_delay(job, evidence));
    job.set(record.index, cell.retrying(Reason::Lost, now.after(wait)));
}

/// Whether the node lacked a volume's path and another node remains to try. The task never ran, so
/// this does not use up a retry.
fn may_find_volume(state: &crate::State, spec: &JobSpec, cell: Cell, report: &RunReport) -> bool {
    let is_missing = |volume: &prism_spec::VolumeSpec| report.detail.contains(volume.path.as_str());
    let mut eligible = state.nodes().filter(|node| {
        node.is_schedulable()
            && spec.reserves().fits(&node.record.capacity)
            && crate::infeasible_reason(&node.record, spec).is_none()
    });
    report.notes.has(RunNote::MountMissing)
        && spec.volumes.iter().any(is_missing)
        && u32::from(cell.losses) < JobSpec::LOSSES_MAX
        && eligible.nth(usize::from(cell.losses) / 2 + 1).is_some()
}

/// Retries a failed task after a backoff, or fails it if no retries remain or its work is finished.
pub(crate) fn failed(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    mut cell: Cell,
    record: ResultRecord,
    why: Reason,
    error_summary: &str,
) {
    let (now, state) = (d.now, d.state);
    let Some(job) = d.job(id) else { return };
    let spec = &job.job.spec;
    if why == Reason::StartFailed && may_find_volume(state, spec, cell, &record.report) {
        cell.losses += 1;
        return job.set(record.index, cell.retrying(why, now.after(Millis(0))));
    }
    let failures = u32::from(cell.failures) + 1;
    cell.failures = cell.failures.saturating_add(1);
    let detail = describe_failure(&record, why, error_summary);
    let index = record.index;
    let is_finished = record.report.late_failure() == Some(LateFailure::Unsaved);
    if is_finished || failures > spec.retries {
        end(d, id, cell, record, TaskState::Failed, Some(why));
        return failure_event(d, id, index, cell, why, &detail, None);
    }
    let wait = backoff::delay(
        &spec.backoff,
        failures,
        job.record().seed,
        index,
        cell.attempt,
    );
    job.set(index, cell.retrying(why, now.after(wait)));
    failure_event(d, id, index, cell, why, &detail, Some(wait));
}

/// Moves a task to a final state and stores its single result.
pub(crate) fn end(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    cell: Cell,
    record: ResultRecord,
    state: TaskState,
    reason: Option<Reason>,
) {
    let Some(job) = d.job(id) else { return };
    job.set(record.index, cell.ended(state, reason));
    let record = ResultRecord {
        state,
        reason,
        ..record
    };
    if job.job.sweep.is_none() {
        return job.push_result(record);
    }
    job.push_result(record.clone());
    super::objective::task_finished(d, id, &record);
}

/// Finishes a beam (sweep trial) with its result so far. A beam without a usable result is
/// cancelled, as if it had never started.
pub(crate) fn stopped_early(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    cell: Cell,
    mut record: ResultRecord,
) {
    let Some(job) = d.job(id) else { return };
    let line = job.beam(record.index).map(|beam| beam.line.clone());
    record.result = record.result.or(line.filter(|line| !line.is_empty()));
    // Later stages resume from the beam's checkpoint, which it may write only on completion.
    let spec = &job.job.spec;
    let stages = spec.sweep().filter(|sweep| sweep.has_stages());
    // A completed beam without a metric value would count as diverged, which would disqualify the
    // shorter runs of the same parameters.
    let lacks_value = stages
        .and_then(|sweep| sweep.objective.as_ref())
        .zip(record.result.as_ref())
        .is_some_and(|(objective, result)| {
            prism_spec::last_with(result.as_bytes(), &objective.metric).is_none()
        });
    let is_incomplete = stages.is_some() && spec.checkpoints.is_some() || lacks_value;
    let (note, why) = match job
        .sweep()
        .is_some_and(|sweep| sweep.finish == crate::EarlyFinish::Now)
    {
        true => (
            RunNote::BeamCutOff,
            format!("it {} when its sweep finished", MessageMarker::BeamCutOff),
        ),
        false => (
            RunNote::BeamLagged,
            format!("it {} others", MessageMarker::BeamLagged),
        ),
    };
    record.report.notes.insert(note);
    let detail = &mut record.report.detail;
    let separator = if detail.is_empty() { "" } else { "; " };
    *detail = format!("{why}{separator}{detail}");
    let (state, reason) = match record.result.as_ref().filter(|_| !is_incomplete) {
        Some(_) => (TaskState::Completed, Reason::EarlyStopped),
        None => (TaskState::Cancelled, Reason::Cancelled),
    };
    end(d, id, cell, record, state, Some(reason));
}

pub(crate) fn failure_event(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    index: u32,
    cell: Cell,
    reason: Reason,
    detail: &str,
    retry_in: Option<Millis>,
) {
    let Some(job) = d.job(id) else { return };
    if job.record().failure_events >= FAILURE_EVENTS_MAX {
        return;
    }
    job.record_mut().failure_events += 1;
    let failure = format!("attempt {}: {detail}", cell.attempt);
    let is_never_retried =
        reason == Reason::VerificationFailed || reason == LateFailure::Unsaved.reason();
    let (kind, message) = match retry_in {
        Some(wait) => ("task.retrying", format!("{failure}; will retry in {wait}")),
        None if is_never_retried => ("task.failed", failure.clone()),
        None => ("task.failed", format!("{failure}; no retries left")),
    };
    d.event(kind, Subject::Task(id, index), Some(reason), message);
    d.set_event_attempt(FailedAttempt {
        number: cell.attempt,
        retry_offset: retry_in.and(u32::try_from(failure.len()).ok()),
    });
}

fn describe_failure(record: &ResultRecord, why: Reason, error_summary: &str) -> String {
    let report = &record.report;
    if report.late_failure().is_some() {
        return report.detail.chars().take(400).collect();
    }
    let summary = match (why, report.exit) {
        (Reason::ExitCode, ExitStatus::Code(n)) => {
            format!("exit code {}", prism_types::exit_text(n))
        }
        (Reason::Signal, ExitStatus::Signal(n)) => {
            format!("killed by {}", prism_types::signal_text(n))
        }
        (Reason::OutOfMemory, _) if report.notes.has(RunNote::SharedMemoryLimit) => {
            "killed by a memory shortage".to_owned()
        }
        (Reason::OutOfMemory, _) => "hit its memory limit".to_owned(),
        (Reason::DiskExceeded, _) => "hit its disk limit".to_owned(),
        (Reason::Timeout, _) => "timed out".to_owned(),
        (Reason::StartFailed, _) => "could not be started".to_owned(),
        _ => why.to_string(),
    };
    // A limit explains itself. For other failures, quote the program's own error.
    let program_error = match why {
        Reason::ExitCode | Reason::Signal => error_summary,
        _ => "",
    };
    let parts = [program_error, report.detail.as_str()].into_iter();
    let parts = parts.filter(|part| !part.is_empty());
    let details = parts.map(|part| part.chars().take(300).collect::<String>());
    std::iter::once(summary)
        .chain(details)
        .collect::<Vec<_>>()
        .join(": ")
}

/// Builds a result record for a task whose node sent no report.
pub(crate) fn unreported_result(
    index: u32,
    cell: Cell,
    no: NodeNo,
    now: TimeMs,
    why: &str,
) -> ResultRecord {
    ResultRecord {
        index,
        attempt: cell.attempt,
        node: no,
        state: cell.state,
        reason: None,
        recorded: now,
        report: RunReport {
            cause: StopCause::Lost,
            ..RunReport::not_started(now, why)
        },
        result: None,
        stderr_tail: "".into(),
        output: None,
    }
}
