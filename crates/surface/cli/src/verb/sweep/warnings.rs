//! Warns when a sweep's results suggest that its best beam is unreliable.

use std::collections::BTreeMap;

use prism_api::{BeamStatus, BeamView, SweepView};
use prism_client::{ViewNotes, message_beam};
use prism_types::RunNote;

use super::beams::number;

/// Beams that are named in one line.
const NAMED_MAX: usize = 10;

/// A line for each. The sweep's own message tells of one thing only, and not after it has gone on.
pub fn all(sweep: &SweepView) -> Vec<String> {
    let of_beams = [
        unsure(sweep),
        without_value(sweep),
        said_of(sweep, RunNote::MetricIgnored),
    ];
    let is_new = |(beam, _): &(u32, String)| message_beam(sweep) != Some(*beam);
    let of_beams: BTreeMap<u32, String> = of_beams
        .into_iter()
        .rev()
        .flatten()
        .filter(is_new)
        .collect();
    let of_beams = of_beams
        .into_iter()
        .map(|(beam, said)| format!("beam {beam}: {said}"));
    let others = [
        stopped_best(sweep),
        none_came_through(sweep),
        cut_off(sweep),
        without_effect(sweep),
    ];
    of_beams.chain(others.into_iter().flatten()).collect()
}

/// The first beam that may have a value which was not counted, and why.
pub(super) fn unsure(sweep: &SweepView) -> Option<(u32, String)> {
    let metric = &sweep.objective.as_ref()?.metric;
    let misnamed = |beam: &BeamView| {
        let result = beam
            .result
            .as_ref()
            .filter(|result| result.get(metric).is_none())?;
        let near = prism_spec::nearest_metric(metric, result)?;
        Some((
            beam.index,
            format!("it printed no {metric}, so it cannot be ranked; did you mean {near}?"),
        ))
    };
    let mut done = sweep
        .completed
        .iter()
        .filter(|beam| beam.status == BeamStatus::Done);
    said_of(sweep, RunNote::MaybeMissing).or_else(|| done.find_map(misnamed))
}

/// The first beam that ran to its end and has nothing for the objective, or what is neither a number nor NaN.
fn without_value(sweep: &SweepView) -> Option<(u32, String)> {
    let metric = &sweep.objective.as_ref()?.metric;
    let mut done = sweep
        .completed
        .iter()
        .filter(|beam| beam.status == BeamStatus::Done);
    done.find_map(|beam| {
        let why = match beam.result.as_ref().and_then(|result| result.get(metric)) {
            None => format!("it printed no {metric}"),
            Some(value) if value.is_null() || number(value).is_some() => return None,
            Some(_) => format!("its {metric} is not a number"),
        };
        Some((beam.index, format!("{why}, so it cannot be ranked")))
    })
}

/// The first beam that counts and has this note, with its message.
fn said_of(sweep: &SweepView, note: RunNote) -> Option<(u32, String)> {
    let mut counted = sweep.completed.iter().filter(|beam| counts(beam));
    let beam = counted.find(|beam| beam.run_notes().has(note))?;
    Some((beam.index, beam.message.clone()?))
}

fn counts(beam: &BeamView) -> bool {
    matches!(beam.status, BeamStatus::Done | BeamStatus::EarlyStopped)
}

/// Beams that a budget or `finish` ended, also where the sweep has gone on since.
fn cut_off(sweep: &SweepView) -> Option<String> {
    let is_so = |beam: &&BeamView| counts(beam) && beam.run_notes().has(RunNote::BeamCutOff);
    let beams: Vec<String> = sweep
        .completed
        .iter()
        .filter(is_so)
        .map(|beam| beam.index.to_string())
        .collect();
    let more = if beams.len() > NAMED_MAX {
        " and more"
    } else {
        ""
    };
    (!beams.is_empty()).then(|| format!(
        "cut off by a budget or `finish`, and so ranked on partial results: beam {}{more}; to rerun these beams, start a new sweep (--new)",
        beams[..beams.len().min(NAMED_MAX)].join(", ")
    ))
}

/// Parameters by which alone no two beams differ in their value, as when they never reach the program.
fn without_effect(sweep: &SweepView) -> Option<String> {
    let metric = &sweep
        .objective
        .as_ref()
        .filter(|_| sweep.pending.is_empty())?
        .metric;
    let value = |beam: &BeamView| Some(number(beam.result.as_ref()?.get(metric)?)?.to_bits());
    let counted = sweep.completed.iter().filter(|beam| counts(beam));
    let valued: Vec<_> = counted
        .filter_map(|beam| Some((beam, value(beam)?)))
        .collect();
    let is_so = |name: &&String| {
        let (mut first, mut is_compared) = (BTreeMap::new(), false);
        let same = valued.iter().all(|(beam, value)| {
            let others: Vec<String> = beam
                .point
                .iter()
                .filter(|(other, _)| other != name)
                .map(|(_, v)| v.to_string())
                .collect();
            let own = beam.point.get(*name);
            let (theirs, before) = *first.entry((&beam.runner, others)).or_insert((own, *value));
            is_compared |= theirs != own;
            theirs == own || before == *value
        });
        same && is_compared
    };
    let all_alike = valued.len() > 1 && valued.windows(2).all(|two| two[0].1 == two[1].1);
    let names = sweep
        .parameters
        .iter()
        .filter(|name| all_alike || is_so(name));
    let names: Vec<&str> = names.map(String::as_str).collect();
    if sweep.repeat.is_some() && names == [prism_spec::SEED] {
        return Some(format!(
            "{metric} is the same with every seed; does the program use PRISM_SEED or {{seed}}?"
        ));
    }
    (!names.is_empty()).then(|| format!(
        "{metric} does not change with {}, and ties go to the first beam; does the program receive and use its parameters ({{args}}, params.json)?",
        names.join(" or ")
    ))
}

/// Says so where all that an early stop let go on diverged or failed afterwards: the best is one that it had given up.
pub(super) fn none_came_through(sweep: &SweepView) -> Option<String> {
    let (best, metric) = (sweep.best.as_ref()?, &sweep.objective.as_ref()?.metric);
    let has_lagged = |beam: &BeamView| beam.run_notes().has(RunNote::BeamLagged);
    let has_value = |beam: &BeamView| {
        beam.result
            .as_ref()
            .and_then(|r| number(r.get(metric)?))
            .is_some()
    };
    let mut valued = sweep
        .completed
        .iter()
        .filter(|beam| counts(beam) && has_value(beam));
    (sweep.pending.is_empty() && valued.all(has_lagged)).then(|| format!(
        "no beam completed with a value: the leading beams diverged or failed after the others were stopped early, so beam {} is only the best of the stopped beams; rerun without the failing points, or with a later `first`",
        best.index
    ))
}

/// Says so where the best was stopped while others ran to their end: models that overfit end worse than they begin.
fn stopped_best(sweep: &SweepView) -> Option<String> {
    let (best, objective) = (sweep.best.as_ref()?, sweep.objective.as_ref()?);
    sweep
        .completed
        .iter()
        .find(|b| b.index == best.index && b.status == BeamStatus::EarlyStopped)?;
    let done = sweep
        .completed
        .iter()
        .filter(|beam| beam.status == BeamStatus::Done);
    let valued =
        done.filter_map(|b| Some((number(b.result.as_ref()?.get(&objective.metric)?)?, b.index)));
    let sign = if objective.direction == "minimize" {
        1.0
    } else {
        -1.0
    };
    let (value, beam) = valued.min_by(|a, b| (a.0 * sign).total_cmp(&(b.0 * sign)))?;
    Some(format!(
        "the best beam was stopped early; among completed beams, beam {beam} is best, with {}={value}",
        objective.metric
    ))
}
