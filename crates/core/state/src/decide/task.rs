//! Handles tasks that start, fail, are requeued or are lost.

use prism_spec::JobSpec;
use prism_types::{
    AttemptCause, ExitStatus, JobId, MessageMarker, Millis, NodeId, NodeNo, Reason, RunNote,
    RunReport, StopCause, TaskRef, TaskState, TimeMs,
};

use super::draft::ChangeBuilder;
use super::single::{self, LossEvidence};
use crate::{Cell, FailedAttempt, Reply, ResultRecord, Subject, backoff};

/// Events about failing tasks that one job may cause.
const FAILURE_EVENTS_MAX: u32 = 100;

/// Why a placed task is no longer on its node, without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GiveBack {
    /// The node does not have it and did nothing with it that counts.
    Returned,
    /// The node was asked for it, and has not begun it.
    Recalled,
    /// The node is gone, for this cause.
    Lost(AttemptCause),
    /// It has to go from its node, which does not know yet.
    Evicted,
    /// Its borrowed node is leaving the cluster, and ends its runs.
    NodeLeft,
}

/// The cell of the attempt `t` if that attempt is on node `no` now.
pub(super) fn held(d: &mut ChangeBuilder<'_>, t: TaskRef, no: NodeNo) -> Option<Cell> {
    let cell = d.job(t.job)?.cell(t.index)?;
    (cell.attempt == t.attempt && cell.placed_on() == Some(no)).then_some(cell)
}

pub(super) fn node_no(d: &ChangeBuilder<'_>, id: NodeId) -> Option<NodeNo> {
    d.state.nodes.get(&id).map(|n| n.record.no)
}

pub(super) fn started(
    d: &mut ChangeBuilder<'_>,
    node: NodeId,
    tasks: &[(TaskRef, TimeMs)],
) -> Reply {
    let no = node_no(d, node);
    let each = tasks.iter().map(|(task, _)| {
        let cell = no.and_then(|no| held(d, *task, no));
        match (cell, d.job(task.job)) {
            (Some(cell), Some(job)) if cell.state == TaskState::Assigned => {
                job.set(task.index, cell.running());
                true
            }
            _ => false,
        }
    });
    counted(each)
}

pub(super) fn returned(
    d: &mut ChangeBuilder<'_>,
    node: NodeId,
    tasks: &[TaskRef],
    why: GiveBack,
) -> Reply {
    let no = node_no(d, node);
    let each = tasks.iter().map(|task| {
        let here = no.and_then(|no| held(d, *task, no)).is_some();
        if here {
            give_back(d, task.job, task.index, why);
        }
        here
    });
    counted(each)
}

pub(super) fn counted(each: impl Iterator<Item = bool>) -> Reply {
    let (mut accepted, mut duplicates) = (0, 0);
    for yes in each {
        accepted += u32::from(yes);
        duplicates += u32::from(!yes);
    }
    Reply::Recorded {
        accepted,
        duplicates,
    }
}

/// Takes a placed task from its node. A task that was to be stopped is over; others wait or are queued again.
pub(super) fn give_back(d: &mut ChangeBuilder<'_>, id: JobId, index: u32, why: GiveBack) {
    let now = d.now;
    let Some(job) = d.job(id) else { return };
    let Some(cell) = job.cell(index) else { return };
    let Some(no) = cell.placed_on() else { return };
    match (job.stop_reason(index), why) {
        (Some(Reason::EarlyStopped), _) => {
            let record = without_report(index, cell, no, now, "it was stopped early");
            stopped_early(d, id, cell, record);
        }
        (Some(reason), GiveBack::Recalled) if !job.job.spec.single_instance => {
            job.set(
                index,
                cell.returned().ended(TaskState::Cancelled, Some(reason)),
            );
        }
        (Some(reason), _) => job.set(index, cell.ended(TaskState::Cancelled, Some(reason))),
        (None, GiveBack::Evicted | GiveBack::NodeLeft) if job.job.spec.single_instance => {
            let due = now.after(single::hold(job, LossEvidence::Nothing));
            job.set(index, cell.retrying(Reason::Lost, due));
        }
        // Where two runs must never be taken for one, no number is used twice.
        (None, GiveBack::Recalled) if !job.job.spec.single_instance => {
            job.set(index, cell.returned());
        }
        (
            None,
            GiveBack::Returned | GiveBack::Recalled | GiveBack::Evicted | GiveBack::NodeLeft,
        ) => {
            job.set(index, cell.queued());
        }
        (None, GiveBack::Lost(cause)) => {
            let record = without_report(index, cell, no, now, cause.description());
            lost(d, id, cell, record, LossEvidence::Silent);
        }
    }
    let cause = match why {
        GiveBack::Returned | GiveBack::Recalled => AttemptCause::NotStarted,
        GiveBack::Evicted => AttemptCause::CapacityReduced,
        GiveBack::NodeLeft => AttemptCause::NodeLeft,
        GiveBack::Lost(cause) => cause,
    };
    let task = TaskRef {
        job: id,
        index,
        attempt: cell.attempt,
    };
    super::attempts::record(d, task, no, cause, None);
}

/// A loss: tried again without using up `retries`, but not for ever.
pub(super) fn lost(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    mut cell: Cell,
    record: ResultRecord,
    known: LossEvidence,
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
        n => backoff::wait(
            &spec.backoff,
            n - 1,
            job.record().seed,
            record.index,
            cell.attempt,
        ),
    };
    let wait = wait.max(single::hold(job, known));
    job.set(record.index, cell.retrying(Reason::Lost, now.after(wait)));
}

/// Whether its node lacked the path of a volume, and another is left to try. Nothing has run, so that uses up no retry.
fn may_find_volume(state: &crate::State, spec: &JobSpec, cell: Cell, report: &RunReport) -> bool {
    let is_lacking = |volume: &prism_spec::VolumeSpec| report.detail.contains(volume.path.as_str());
    let mut able = state.nodes().filter(|node| {
        node.is_open()
            && spec.reserves().fits(&node.record.capacity)
            && crate::infeasible_reason(&node.record, spec).is_none()
    });
    report.notes.has(RunNote::MountMissing)
        && spec.volumes.iter().any(is_lacking)
        && u32::from(cell.losses) < JobSpec::LOSSES_MAX
        && able.nth(usize::from(cell.losses) / 2 + 1).is_some()
}

/// A failure: tried again after a while as long as there are retries left.
pub(super) fn failed(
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
    let detail = describe(&record, why, error_summary);
    let index = record.index;
    if failures > spec.retries {
        end(d, id, cell, record, TaskState::Failed, Some(why));
        return failure_event(d, id, index, cell, why, &detail, None);
    }
    let wait = backoff::wait(
        &spec.backoff,
        failures,
        job.record().seed,
        index,
        cell.attempt,
    );
    job.set(index, cell.retrying(why, now.after(wait)));
    failure_event(d, id, index, cell, why, &detail, Some(wait));
}

/// Ends a task and keeps its one result.
pub(super) fn end(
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
    super::objective::ended(d, id, &record);
}

/// Ends a beam with what it has reached. One that had reached nothing when its sweep finished is as one that was not begun.
pub(super) fn stopped_early(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    cell: Cell,
    mut record: ResultRecord,
) {
    let Some(job) = d.job(id) else { return };
    let line = job.beam(record.index).map(|beam| beam.line.clone());
    record.result = record.result.or(line.filter(|line| !line.is_empty()));
    // Others go on from its checkpoint, which it may write only at its end.
    let spec = &job.job.spec;
    let stages = spec.sweep().filter(|sweep| sweep.has_stages());
    // Or it would count as one that diverged, and take its shorter runs with it.
    let lacks_value = stages
        .and_then(|sweep| sweep.objective.as_ref())
        .zip(record.result.as_ref())
        .is_some_and(|(objective, result)| {
            prism_spec::last_with(result.as_bytes(), &objective.metric).is_none()
        });
    let is_half = stages.is_some() && spec.checkpoints.is_some() || lacks_value;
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
    let between = if detail.is_empty() { "" } else { "; " };
    *detail = format!("{why}{between}{detail}");
    let (state, reason) = match record.result.as_ref().filter(|_| !is_half) {
        Some(_) => (TaskState::Completed, Reason::EarlyStopped),
        None => (TaskState::Cancelled, Reason::Cancelled),
    };
    end(d, id, cell, record, state, Some(reason));
}

pub(super) fn failure_event(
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
    let (kind, message) = match retry_in {
        Some(wait) => ("task.retrying", format!("{failure}; will retry in {wait}")),
        None if reason == Reason::VerificationFailed => ("task.failed", failure.clone()),
        None => ("task.failed", format!("{failure}; no retries left")),
    };
    d.event(kind, Subject::Task(id, index), Some(reason), message);
    d.set_event_attempt(FailedAttempt {
        number: cell.attempt,
        retry_offset: retry_in.and(u32::try_from(failure.len()).ok()),
    });
}

fn describe(record: &ResultRecord, why: Reason, error_summary: &str) -> String {
    let report = &record.report;
    let what = match (why, report.exit) {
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
    // A limit is told as such; of the rest the program itself knows best.
    let own = match why {
        Reason::ExitCode | Reason::Signal => error_summary,
        _ => "",
    };
    let parts = [own, report.detail.as_str()].into_iter();
    let parts = parts.filter(|part| !part.is_empty());
    let said = parts.map(|part| part.chars().take(300).collect::<String>());
    std::iter::once(what)
        .chain(said)
        .collect::<Vec<_>>()
        .join(": ")
}

/// The record of a task whose node never reported.
pub(super) fn without_report(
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
