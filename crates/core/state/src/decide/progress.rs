//! Records metrics of running beams and applies successive halving.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{Direction, IsolationSpec, JobSpec};
use prism_types::{JobId, NodeId, Reason, TaskRef};

use super::draft::ChangeBuilder;
use super::job_draft::JobDraft;
use super::task::{counted, held, node_no};
use crate::job::aggregate_of;
use crate::sweep::{compare, gives_up, place, rung_at, rung_step};
use crate::{Action, BeamRecord, METRIC_LINE_MAX, Metric, Reply};

pub(super) fn progress(d: &mut ChangeBuilder<'_>, node: NodeId, metrics: &[Metric]) -> Reply {
    let no = node_no(d, node);
    let mut stop: BTreeMap<JobId, Vec<TaskRef>> = BTreeMap::new();
    let each = metrics.iter().map(|metric| {
        let here = no.and_then(|no| held(d, metric.task, no)).is_some();
        let Some(job) = d.job(metric.task.job).filter(|_| here) else {
            return false;
        };
        let took = take(job, metric);
        if took && judge(job, metric.task.index) {
            stop.entry(metric.task.job).or_default().push(metric.task);
        }
        took
    });
    let reply = counted(each);
    for tasks in stop.into_values() {
        d.actions.push(Action::StopTasks {
            node,
            tasks,
            reason: Reason::EarlyStopped,
        });
    }
    reply
}

/// Takes a metric into the beam's record; false if it is none or was known.
fn take(job: &mut JobDraft<'_>, m: &Metric) -> bool {
    let index = m.task.index;
    let beam = job.job.sweep.is_some() && aggregate_of(&job.job.spec) != Some(index);
    if !beam || m.step == 0 || m.line.len() > METRIC_LINE_MAX {
        return false;
    }
    let mut old = job.beam(index).cloned().unwrap_or_default();
    let known = old.attempt == m.task.attempt && m.step <= old.step;
    if known {
        return false;
    }
    let value = match job.job.spec.sweep().and_then(|sweep| sweep.watched()) {
        _ if m.value.is_finite() => m.value,
        Some((_, Direction::Minimize)) => f64::INFINITY,
        _ => f64::NEG_INFINITY,
    };
    if value.is_infinite() {
        // What has diverged is the worst, and decides about nobody.
        job.leave_rungs(index);
        old.rungs.fill(value);
    }
    let new = BeamRecord {
        resumed: old.resumed
            || old.step > 0 && old.attempt != m.task.attempt && can_save(&job.job.spec),
        attempt: m.task.attempt,
        step: m.step,
        value,
        line: Arc::clone(&m.line),
        ..old
    };
    job.beams.insert(index, new);
    true
}

/// Whether an attempt can leave anything for the next.
fn can_save(spec: &JobSpec) -> bool {
    spec.isolation == IsolationSpec::None || spec.writable_volumes().next().is_some()
}

/// Moves a beam onto the rungs that its last metric reaches; true if the rule now gives it up.
fn judge(job: &mut JobDraft<'_>, index: u32) -> bool {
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
        let standing = job.rung(rung_at(rule, index, rung));
        let is_better =
            |(other, _): &(f64, u32)| compare(halving.direction, *other, beam.value).is_lt();
        let (rank, all) = (standing.partition_point(is_better), standing.len() + 1);
        // One that is further than it says would have better ones stopped.
        let value = if beam.resumed {
            f64::INFINITY
        } else {
            beam.value
        };
        if let (true, Err(at)) = (
            value.is_finite(),
            place(standing, halving.direction, value, index),
        ) {
            standing.insert(at, (value, index));
        }
        beam.rungs.push(value);
        if rung >= rule.bracket(index) && gives_up(halving, rank, all) {
            beam.stopped = true;
            break;
        }
    }
    let stop = beam.stopped;
    job.beams.insert(index, beam);
    stop
}
