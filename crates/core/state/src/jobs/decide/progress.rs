//! Records metrics of running beams and applies successive halving.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{Direction, JobSpec};
use prism_types::{JobId, NodeId, Reason, TaskRef};

use super::job_draft::JobDraft;
use super::task::{current_attempt, node_no, recorded_reply};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::job::aggregate_task_index;
use crate::jobs::sweep::{compare, rung_at, rung_step, search_rung, should_stop};
use crate::{Action, BeamRecord, METRIC_LINE_MAX, Metric, Reply};

pub(crate) fn progress(d: &mut ChangeBuilder<'_>, node: NodeId, metrics: &[Metric]) -> Reply {
    let no = node_no(d, node);
    let mut stop: BTreeMap<JobId, Vec<TaskRef>> = BTreeMap::new();
    let accepted = metrics.iter().map(|metric| {
        let is_current = no
            .and_then(|no| current_attempt(d, metric.task, no))
            .is_some();
        let Some(job) = d.job(metric.task.job).filter(|_| is_current) else {
            return false;
        };
        let recorded = record_metric(job, metric);
        if recorded && apply_early_stop(job, metric.task.index) {
            stop.entry(metric.task.job).or_default().push(metric.task);
        }
        recorded
    });
    let reply = recorded_reply(accepted);
    for tasks in stop.into_values() {
        d.actions.push(Action::StopTasks {
            node,
            tasks,
            reason: Reason::EarlyStopped,
        });
    }
    reply
}

/// Stores a metric in the beam's record. Returns false if it is invalid or a duplicate.
fn record_metric(job: &mut JobDraft<'_>, m: &Metric) -> bool {
    let index = m.task.index;
    let is_beam = job.job.sweep.is_some() && aggregate_task_index(&job.job.spec) != Some(index);
    if !is_beam || m.step == 0 || m.line.len() > METRIC_LINE_MAX {
        return false;
    }
    let mut old = job.beam(index).cloned().unwrap_or_default();
    let is_duplicate = old.attempt == m.task.attempt && m.step <= old.step;
    if is_duplicate {
        return false;
    }
    let value = match job
        .job
        .spec
        .sweep()
        .and_then(|sweep| sweep.tracked_metric())
    {
        _ if m.value.is_finite() => m.value,
        Some((_, Direction::Minimize)) => f64::INFINITY,
        _ => f64::NEG_INFINITY,
    };
    if value.is_infinite() {
        // A diverged beam ranks last and must not affect decisions about other beams.
        job.leave_rungs(index);
        old.rungs.fill(value);
    }
    let new = BeamRecord {
        resumed: old.resumed
            || old.step > 0 && old.attempt != m.task.attempt && can_checkpoint(&job.job.spec),
        attempt: m.task.attempt,
        step: m.step,
        value,
        line: Arc::clone(&m.line),
        ..old
    };
    job.beams.insert(index, new);
    true
}

/// Whether an attempt can persist files for the next attempt.
fn can_checkpoint(spec: &JobSpec) -> bool {
    !spec.isolation.is_isolated() || spec.writable_volumes().next().is_some()
}

/// Adds a beam to the rungs that its latest metric reaches. Returns true if the rule now stops it.
fn apply_early_stop(job: &mut JobDraft<'_>, index: u32) -> bool {
    let spec = Arc::clone(&job.job.spec);
    let Some(rule) = spec.sweep().and_then(|s| s.early_stop.as_ref()) else {
        return false;
    };
    let Some(mut beam) = job.beam(index).filter(|beam| !beam.stopped).cloned() else {
        return false;
    };
    let halving = rule.halving();
    let reached = u32::try_from(beam.rungs.len()).unwrap_or(u32::MAX);
    for rung in reached..halving.rounds {
        if u64::from(beam.step) < rung_step(halving, rung) {
            break;
        }
        let ranking = job.rung(rung_at(rule, index, rung));
        let is_better =
            |(other, _): &(f64, u32)| compare(halving.direction, *other, beam.value).is_lt();
        let (rank, total) = (ranking.partition_point(is_better), ranking.len() + 1);
        // A resumed beam has trained longer than its step count shows, so its value would unfairly stop better beams.
        let value = if beam.resumed {
            f64::INFINITY
        } else {
            beam.value
        };
        if let (true, Err(at)) = (
            value.is_finite(),
            search_rung(ranking, halving.direction, value, index),
        ) {
            ranking.insert(at, (value, index));
        }
        beam.rungs.push(value);
        if rung >= rule.bracket(index) && should_stop(halving, rank, total) {
            beam.stopped = true;
            break;
        }
    }
    let stop = beam.stopped;
    job.beams.insert(index, beam);
    stop
}
