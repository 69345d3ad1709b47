//! Updates a sweep's best beam and search history when a beam finishes, and warns about missing metrics.

use std::sync::Arc;

use prism_spec::{Objective, SweepWork};
use prism_types::{JobId, MessageMarker, Reason, RunNote, RunNotes, TaskState};
use serde_json::Value;

use super::diverged;
use super::job_draft::JobDraft;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::sweep::compare;
use crate::{BestTrial, ResultRecord, Subject};

/// Prefix of the message that describes a beam's output when the metric is missing.
const PRINTED: &str = "it printed";
/// Maximum number of result fields listed when the metric is missing.
const LISTED_FIELDS_MAX: usize = 8;

/// Updates a sweep after one of its tasks has finished.
pub(crate) fn task_finished(d: &mut ChangeBuilder<'_>, id: JobId, record: &ResultRecord) {
    record_value(d, id, record);
    if let Some(job) = d.job(id)
        && let Some(sweep) = job.job.spec.sweep().filter(|s| s.has_stages())
        && let Some(objective) = &sweep.objective
    {
        diverged::recompute_best(job, sweep, objective, record.index);
    }
}

/// Records a beam's objective value, or reports why it has none.
fn record_value(d: &mut ChangeBuilder<'_>, id: JobId, record: &ResultRecord) {
    let Some(job) = d.job(id) else { return };
    let index = record.index;
    let Some(sweep) = job.job.spec.sweep().filter(|s| !s.is_aggregate(index)) else {
        return;
    };
    if record.state != TaskState::Completed {
        return job.leave_rungs(index);
    }
    let Some(objective) = &sweep.objective else {
        return;
    };
    let object = record
        .result
        .as_deref()
        .and_then(|text| serde_json::from_str(text).ok());
    let object = object.unwrap_or(Value::Null);
    if let (Some(value), Some(result)) = (
        prism_spec::number(&object, &objective.metric),
        &record.result,
    ) {
        if sweep.is_adaptive()
            && let Some(chosen) = &mut job.beam_mut(index).chosen
        {
            chosen.value = Some(value);
        }
        if sweep.has_stages() {
            diverged::store_result(job, record);
        }
        if sweep.seeds() > 1 {
            diverged::store_result(job, record);
            job.beam_mut(index).rungs = vec![value];
            if let Some(best) = best_across_seeds(job, sweep, objective, index) {
                update_best(job, objective, best);
            }
            return;
        }
        let result = Arc::clone(result);
        return update_best(
            job,
            objective,
            BestTrial {
                index,
                value,
                result,
            },
        );
    }
    if object.get(&objective.metric).is_some() {
        job.leave_rungs(index);
    }
    if let Some(message) = report_missing_value(job, sweep, record, &object) {
        d.event("sweep.no_metric", Subject::Job(id), None, message);
    }
}

/// Once every seed of the beam's point has a value, returns the best seed with the mean as its
/// value. A point must not win on its luckiest seeds alone.
fn best_across_seeds(
    job: &JobDraft<'_>,
    sweep: &SweepWork,
    objective: &Objective,
    index: u32,
) -> Option<BestTrial> {
    let seeds = sweep.repetitions(index);
    let values: Vec<f64> = seeds
        .clone()
        .map(|index| job.beam(index)?.rungs.first().copied())
        .collect::<Option<_>>()?;
    let (index, seed_value) = seeds
        .zip(&values)
        .min_by(|a, b| compare(objective.direction, *a.1, *b.1))?;
    let line = Some(job.beam(index)?.line.clone()).filter(|line| !line.is_empty());
    Some(BestTrial {
        index,
        value: prism_spec::mean_and_std_dev(&values).0,
        result: line.unwrap_or_else(|| {
            serde_json::json!({ &objective.metric: seed_value })
                .to_string()
                .into()
        }),
    })
}

/// Sets and returns the job's message for a beam that completed without a value, if it is worth reporting.
fn report_missing_value(
    job: &mut JobDraft<'_>,
    sweep: &SweepWork,
    record: &ResultRecord,
    object: &Value,
) -> Option<String> {
    let (objective, index) = (sweep.objective.as_ref()?, record.index);
    // NaN arrives as null. Any other non-numeric value could be the real best in an unexpected format.
    let has_diverged = object.get(&objective.metric).is_some_and(Value::is_null);
    // A beam that was stopped early may legitimately not have printed the objective yet.
    let was_stopped = job.beam(index).is_some_and(|beam| beam.stopped);
    let stopped_before_objective = was_stopped
        && sweep
            .tracked_metric()
            .is_some_and(|(m, _)| m != objective.metric);
    let has_best = job.sweep().is_some_and(|s| s.best.is_some());
    let is_replaceable = job.record().message.is_empty() || job.record().notes.repeats_points;
    // Warn even if there is a best beam: a better result may have been printed under another field name.
    let should_report = !has_best || !(has_diverged || was_stopped);
    if !should_report || stopped_before_objective || !is_replaceable {
        return None;
    }
    let quoted = Some(record.report.notes).filter(|notes| notes.has(RunNote::MaybeMissing));
    // The node adds these metrics, and reports why it could not.
    let is_unmetered = matches!(objective.metric.as_str(), "model_usd" | "model_tokens")
        && !job.job.spec.attached.model_apis.is_empty()
        && !record.report.detail.is_empty();
    let output = match (object, record.reason == Some(Reason::EarlyStopped)) {
        _ if quoted.is_some() || is_unmetered => record.report.detail.clone(),
        _ if job.job.spec.project.metric_pattern.is_some()
            && object.get(&objective.metric).is_none() =>
        {
            format!("{PRINTED} no line that matches `objective.pattern` on standard output")
        }
        _ if record.attempt > 1 && object.get(&objective.metric).is_none() => format!(
            "{} in attempt {}, and only the last attempt counts: print the metric again after resuming",
            describe_output(object, &objective.metric),
            record.attempt
        ),
        (Value::Null, true) => format!(
            "{PRINTED} no JSON line with {} before it was stopped: flush after each line, because C, Perl, R and others buffer their output",
            objective.metric
        ),
        (Value::Object(_), _) => describe_output(object, &objective.metric),
        _ => format!(
            "{}: print a JSON object on its own line to standard output, or read text with `objective.pattern`",
            describe_output(object, &objective.metric)
        ),
    };
    let runner = sweep.row(index, None).filter(|_| sweep.runners.len() > 1);
    let runner = runner.map_or(String::new(), |row| format!(" ({})", row.runner));
    let why = format!(
        "beam {index}{runner} {} {output}",
        MessageMarker::BeamWithoutValue
    );
    let job = job.record_mut();
    match has_best {
        true => job.set_warning(&why),
        false => job.set_no_best(&why, quoted.is_some() || !has_diverged),
    }
    job.attribute_message(index, quoted.unwrap_or_default());
    Some(job.message.clone())
}

fn update_best(job: &mut JobDraft<'_>, objective: &Objective, new: BestTrial) {
    // The lowest index wins a tie, regardless of completion order.
    let better = job
        .sweep()
        .and_then(|s| s.best.as_ref())
        .is_none_or(|best| {
            let by_value = compare(objective.direction, new.value, best.value);
            by_value.then(new.index.cmp(&best.index)).is_lt()
        });
    if better {
        if job.record().notes.when_best.is_some() {
            job.record_mut().update_message_for_best();
        }
        job.sweep_mut().best = Some(new);
    }
}

/// Describes what a beam printed instead of a numeric metric.
fn describe_output(result: &Value, metric: &str) -> String {
    let Value::Object(fields) = result else {
        return format!("{PRINTED} no JSON line with {metric}");
    };
    if let Some(value) = fields.get(metric) {
        if value.is_null() {
            let is_null = MessageMarker::NullMetric;
            return format!("its {metric}{is_null}which is not a number");
        }
        let value: String = value.to_string().chars().take(60).collect();
        return format!("its {metric} is {value}, which is not a number");
    }
    let names = || fields.keys().map(String::as_str);
    let near = prism_spec::nearest_metric(metric, result);
    let near = near.map_or(String::new(), |near| format!("; did you mean {near}?"));
    let listed: Vec<&str> = names().take(LISTED_FIELDS_MAX).collect();
    let listed = if listed.is_empty() {
        "an empty object".to_owned()
    } else {
        listed.join(", ")
    };
    format!("it did not print \"{metric}\" ({PRINTED} {listed}){near}")
}

/// Suggests `early_stop: {after}` instead of `timeout`, so that beams keep their results when time runs out.
pub(crate) fn suggest_early_stop(job: &mut JobDraft<'_>) {
    let spec = &job.job.spec;
    let time = spec
        .timeout
        .filter(|_| spec.sweep().is_some_and(|s| s.objective.is_some()));
    if let Some(time) = time
        && job.record().message.is_empty()
        && job.sweep().is_none_or(|s| s.best.is_none())
    {
        let why = format!(
            "beams timed out; replace `timeout` with `early_stop: {{after: {time}}}` to keep each beam's result so far"
        );
        job.record_mut().set_no_best(&why, false);
    }
}

/// Warns that a beam's time limit restarted although it may have resumed from a checkpoint.
pub(crate) fn warn_time_limit_restarted(job: &mut JobDraft<'_>, index: u32) {
    if job.beam(index).is_some_and(|beam| beam.resumed) && job.record().message.is_empty() {
        let message = format!(
            "the time limit of beam {index} restarted with a later attempt: if it resumed from a checkpoint, it ran longer than the other beams"
        );
        job.record_mut().set_message(message);
        job.record_mut().attribute_message(index, RunNotes::NONE);
    }
}
