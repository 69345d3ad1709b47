//! Handles the task results that nodes report, and decides whether each task completes, fails or
//! runs again. A result is recorded exactly once, and only if its attempt and node match the task's
//! current assignment.

use std::sync::Arc;

use prism_types::{
    MessageMarker, NodeId, NodeNo, Reason, RunNote, StopCause, TaskState, reword_mount_failure,
};

use super::single::LossEvidence;
use super::task::{current_attempt, node_no, recorded_reply};
use super::{objective, task};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::job::aggregate_task_index;
use crate::{Cell, RESULT_MAX, Reply, ResultRecord, STDERR_TAIL_MAX, TaskResult};

pub(crate) fn finished(d: &mut ChangeBuilder<'_>, node: NodeId, results: &[TaskResult]) -> Reply {
    let no = node_no(d, node);
    let mut meter = crate::agents::decide::jobs::JobMeter::default();
    let mut charges = crate::ledger::charge::UsageCharges::default();
    let accepted = results.iter().map(|result| {
        let assignment = no.and_then(|no| Some((no, current_attempt(d, result.task, no)?)));
        if let Some((no, cell)) = assignment {
            record(d, no, cell, result);
            super::attempts::record_result(d, no, cell, result);
            meter.add(d.state, result);
            charges.add_result(d, node, result);
        }
        assignment.is_some()
    });
    let reply = recorded_reply(accepted);
    d.changes.extend(meter.into_changes());
    charges.write(d);
    reply
}

fn record(d: &mut ChangeBuilder<'_>, no: NodeNo, cell: Cell, r: &TaskResult) {
    let id = r.task.job;
    let index = r.task.index;
    let stop_reason = d.job(id).and_then(|job| job.stop_reason(index));
    let stored = to_record(d, no, r);
    match (r.report.failure(), stop_reason) {
        (None, _) if d.job(id).is_some_and(|job| job.job.spec.attached.verify) => {
            if super::verify::succeeded(d, cell, r, stored) {
                warn_on_job(d, r);
            }
        }
        (None, _) => {
            task::end(d, id, cell, stored, TaskState::Completed, None);
            warn_on_job(d, r);
        }
        (Some(_), Some(Reason::EarlyStopped)) => task::stopped_early(d, id, cell, stored),
        (Some(_), Some(reason)) => {
            task::end(d, id, cell, stored, TaskState::Cancelled, Some(reason));
        }
        // The timeout is an early stopping limit, so the result so far counts.
        (Some(Reason::Timeout), None) if timeout_stops_early(d, r) => {
            let reason = Some(Reason::EarlyStopped);
            task::end(d, id, cell, stored, TaskState::Completed, reason);
            if let Some(job) = d.job(id) {
                objective::warn_time_limit_restarted(job, index);
            }
        }
        // A drain or preemption stopped the task, which counts against neither the task nor the node.
        (Some(Reason::Cancelled), None) if cell.is_preempted() || is_draining(d, no) => {
            save_partial_result(d, r, &stored);
            if let Some(job) = d.job(id) {
                job.set(index, cell.queued());
                if r.report.notes.has(RunNote::GraceExceeded) && job.record().message.is_empty() {
                    let stopped_by = if cell.is_preempted() {
                        "preemption"
                    } else {
                        "drain"
                    };
                    job.record_mut().set_warning(&format!(
                        "a {stopped_by} stopped attempt {} of task {index}, and {}",
                        cell.attempt,
                        MessageMarker::GraceExceeded
                    ));
                }
            }
        }
        // The task was lost, or cancelled by its node without a request from the leader.
        (Some(Reason::Lost | Reason::Cancelled), None) => {
            save_partial_result(d, r, &stored);
            let evidence = LossEvidence::from_cause(r.report.cause);
            task::lost(d, id, cell, stored, evidence);
        }
        (Some(why), None) => {
            if let Some(job) = d.job(id) {
                job.leave_rungs(index);
                if job.beam(index).is_some() {
                    // What an attempt printed before it failed is never a result.
                    job.beam_mut(index).line = "".into();
                }
                if why == Reason::Timeout {
                    objective::suggest_early_stop(job);
                }
            }
            task::failed(d, id, cell, stored, why, &r.error_summary);
        }
    }
}

/// Saves the last result line of an interrupted beam (sweep trial), which is newer than its
/// progress reports. It becomes the result if the sweep finishes before the beam runs again.
fn save_partial_result(d: &mut ChangeBuilder<'_>, r: &TaskResult, stored: &ResultRecord) {
    let (Some(job), Some(result)) = (d.job(r.task.job), &stored.result) else {
        return;
    };
    let spec = &job.job.spec;
    let is_usable = spec.sweep().is_some_and(|sweep| {
        sweep.objective.as_ref().is_none_or(|objective| {
            prism_spec::last_with(result.as_bytes(), &objective.metric).is_some()
        })
    });
    if is_usable && aggregate_task_index(spec) != Some(stored.index) {
        job.beam_mut(stored.index).line = Arc::clone(result);
    }
}

fn timeout_stops_early(d: &mut ChangeBuilder<'_>, r: &TaskResult) -> bool {
    let job = d.job(r.task.job);
    job.is_some_and(|job| {
        let spec = &job.job.spec;
        spec.time_counts && aggregate_task_index(spec) != Some(r.task.index)
    })
}

pub(crate) fn is_draining(d: &ChangeBuilder<'_>, no: NodeNo) -> bool {
    let node = d.state.node_by_no(no);
    node.is_some_and(|node| node.record.drain.is_some())
}

fn to_record(d: &ChangeBuilder<'_>, no: NodeNo, r: &TaskResult) -> ResultRecord {
    let result = r.result.as_ref().filter(|text| text.len() <= RESULT_MAX);
    let stderr_tail = match r.stderr_tail.len() <= STDERR_TAIL_MAX {
        true => Arc::clone(&r.stderr_tail),
        false => tail(&r.stderr_tail, STDERR_TAIL_MAX).into(),
    };
    let mut report = r.report.clone();
    report.exit = r.report.program_exit();
    if report.cause == StopCause::StartFailed
        && let Some(detail) = reword_mount_failure(&report.detail)
    {
        report.detail = detail;
    }
    ResultRecord {
        index: r.task.index,
        attempt: r.task.attempt,
        node: no,
        state: TaskState::Running,
        reason: None,
        recorded: d.now,
        report,
        result: result.cloned(),
        stderr_tail,
        output: r.output.clone(),
    }
}

/// The last `max` bytes of a text or fewer, cut at a character boundary.
fn tail(text: &str, max: usize) -> &str {
    let from = text.len().saturating_sub(max);
    let from = (from..=text.len()).find(|i| text.is_char_boundary(*i));
    from.map_or("", |from| &text[from..])
}

/// Copies a warning about a successful task to its job, where users look first.
fn warn_on_job(d: &mut ChangeBuilder<'_>, r: &TaskResult) {
    let (index, notes) = (r.task.index, r.report.notes);
    let warning_notes = [
        RunNote::NoResult,
        RunNote::EarlierResult,
        RunNote::ResultTooLarge,
        RunNote::NoEarlyStop,
        RunNote::IgnoredError,
        RunNote::InputChanged,
    ];
    if !notes.may_lack_work() && !notes.has_any(&warning_notes) {
        return;
    }
    let Some(job) = d.job(r.task.job) else { return };
    if job.record().message.is_empty() {
        let record = job.record_mut();
        record.set_warning(&format!("task {index}: {}", r.report.detail));
        record.attribute_message(index, notes);
    }
}
