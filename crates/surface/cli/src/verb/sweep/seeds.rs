//! Summarises a sweep with `repeat` as one row per point: means, and standard deviations as `FIELD_std`.

use std::collections::BTreeMap;

use prism_api::{BeamStatus, BeamView, SweepView};
use prism_spec::{SEED, mean_and_spread};
use serde_json::{Map, Value};

use super::beams::number;

/// Of a sweep whose results are flat. A point is the sweep's best beam, its first, or one that has not ended well.
pub(super) fn by_point(sweep: &SweepView) -> Option<SweepView> {
    let (repeat, mut groups) = (
        sweep.repeat? as usize,
        BTreeMap::<u64, Vec<&BeamView>>::new(),
    );
    let is_best = |beam: &&BeamView| {
        sweep
            .best
            .as_ref()
            .is_some_and(|best| best.index == beam.index)
    };
    let (best, others): (Vec<_>, Vec<_>) = sweep.completed.iter().partition(is_best);
    for beam in best.into_iter().chain(others) {
        groups
            .entry(u64::from(beam.index).checked_sub(beam.point.get(SEED)?.as_u64()?)?)
            .or_default()
            .push(beam);
    }
    let objective = sweep.objective.as_ref().map(|objective| &objective.metric);
    let mut points = SweepView {
        completed: groups
            .values()
            .map(|seeds| joined(seeds, repeat, objective))
            .collect(),
        ..sweep.clone()
    };
    points.parameters.retain(|name| name != SEED);
    Some(points)
}

fn joined(seeds: &[&BeamView], repeat: usize, objective: Option<&String>) -> BeamView {
    let is_good =
        |beam: &BeamView| matches!(beam.status, BeamStatus::Done | BeamStatus::EarlyStopped);
    let results: Vec<_> = seeds
        .iter()
        .filter(|beam| is_good(beam))
        .filter_map(|beam| beam.result.as_ref()?.as_object())
        .collect();
    let values = |name: &String| {
        Vec::from_iter(
            results
                .iter()
                .filter_map(|result| number(result.get(name)?)),
        )
    };
    let mut result = Map::new();
    for name in objective
        .into_iter()
        .chain(results.iter().flat_map(|result| result.keys()))
        .filter(|name| *name != SEED)
    {
        // A mean of the seeds that went well would flatter the point.
        if !result.contains_key(name) && values(name).len() == repeat {
            let (mean, spread) = mean_and_spread(&values(name));
            result.insert(name.clone(), mean.into());
            let own = format!("{name}_std");
            let is_taken = results.iter().any(|result| result.contains_key(&own));
            let own = if is_taken {
                format!("{name}_seed_std")
            } else {
                own
            };
            result.extend((!seeds[0].point.contains_key(name)).then(|| (own, Value::from(spread))));
        } else if let Some(text) = results
            .first()
            .and_then(|first| first.get(name))
            .filter(|value| number(value).is_none())
            && results.iter().all(|other| other.get(name) == Some(text))
        {
            result.insert(name.clone(), text.clone());
        }
    }
    result.insert(
        "seeds".to_owned(),
        objective
            .map_or(results.len(), |name| values(name).len())
            .into(),
    );
    let shown = seeds
        .iter()
        .copied()
        .find(|beam| !is_good(beam))
        .unwrap_or(seeds[0]);
    BeamView {
        result: Some(result.into()),
        wall_ms: Some(
            seeds.iter().filter_map(|beam| beam.wall_ms).sum::<u64>() / seeds.len() as u64,
        ),
        memory_peak: seeds.iter().filter_map(|beam| beam.memory_peak).max(),
        ..shown.clone()
    }
}
