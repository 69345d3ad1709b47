//! Selects the best beam of a multi-stage search, excluding [disqualified](prism_spec::SweepWork::withdrawn) points.

use std::collections::BTreeMap;

use prism_spec::{ChosenPoint, METRIC_LINE_MAX, Objective, SweepWork};
use serde_json::json;

use super::job_draft::JobDraft;
use crate::jobs::sweep::compare;
use crate::{BestTrial, Cell, ResultRecord};

/// Stores a beam's result, because the beam may become the best later. For a long result, only the
/// objective value is retained.
pub(crate) fn store_result(job: &mut JobDraft<'_>, record: &ResultRecord) {
    let short = record.result.clone().filter(|r| r.len() <= METRIC_LINE_MAX);
    job.beam_mut(record.index).line = short.unwrap_or_default();
}

/// Recomputes the best beam after a resumed beam finishes, either without a value or successfully
/// after an earlier failure.
pub(crate) fn recompute_best(
    job: &mut JobDraft<'_>,
    sweep: &SweepWork,
    objective: &Objective,
    index: u32,
) {
    if job
        .beam(index)
        .and_then(|beam| beam.chosen.as_ref()?.parent)
        .is_none()
    {
        return;
    }
    let stored = job.job.sweep().map(|sweep| sweep.beams());
    let beams = stored.into_iter().flatten().chain(&job.beams);
    let chosen: BTreeMap<u32, &ChosenPoint> = beams
        .filter_map(|(index, beam)| Some((*index, beam.chosen.as_ref()?)))
        .collect();
    let disqualified =
        sweep.disqualified(&chosen, |index| job.cell(index).is_some_and(Cell::has_run));
    let eligible = chosen
        .iter()
        .filter(|(index, _)| !disqualified.contains(index));
    let next = eligible
        .filter_map(|(index, beam)| Some((*index, beam.value?)))
        .min_by(|a, b| compare(objective.direction, a.1, b.1));
    let best = job.sweep().and_then(|sweep| sweep.best.as_ref());
    if best.map(|best| best.index) == next.map(|(index, _)| index) {
        return;
    }
    let best = next.map(|(index, value)| {
        let line = job.beam(index).map(|beam| beam.line.clone());
        let metric_only = || json!({ &objective.metric: value }).to_string().into();
        let result = line
            .filter(|line| !line.is_empty())
            .unwrap_or_else(metric_only);
        BestTrial {
            index,
            value,
            result,
        }
    });
    job.sweep_mut().best = best;
}
