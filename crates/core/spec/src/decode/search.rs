//! Decodes `search`, which selects points from the space.

use super::space::{self, Parameters};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::limits::{self, ADAPTIVE_BEAMS_MAX};
use crate::points::Space;
use crate::search::{Hyperband, Method, Plan, Population};
use crate::sweep::{Dimension, Search};
use crate::values::{get, object, values};

const WHAT: &str = "grid, or {random: N, seed: S}, {list: [...]}, {bayes: N}, {hyperband: {resource, max}} or {population: {size, generations}}";
const DRAWING: [&str; 4] = ["random", "bayes", "hyperband", "population"];

/// A number, or its digits where a client would round it.
fn seed(c: &Cursor<'_>) -> Result<i64, SpecError> {
    let written = c
        .get("written")
        .and_then(|text| text.as_text()?.parse().ok());
    written
        .filter(|seed| *seed >= 0)
        .map_or_else(|| c.integer(0, i64::MAX), Ok)
}

/// The space and the search; a grid where nothing is said.
pub(super) fn search(top: &Cursor<'_>) -> Result<(Vec<(String, Dimension)>, Search), SpecError> {
    let said = top.get("search");
    let table = said.as_ref().filter(|c| c.as_text() != Some("grid"));
    let (mut parameters, mut plan) = (Parameters::default(), Plan::default());
    if let Some(c) = table {
        if let Some(word) = c.as_text() {
            return Err(c.error(format!("expected {WHAT}, found {}", quoted(word))));
        }
        c.check_fields(WHAT, &[&["grid", "list", "seed"][..], &DRAWING].concat())?;
        let seed = c.get("seed").map_or(Ok(0), |c| seed(&c))?;
        plan.seed = seed.unsigned_abs();
        if let Some(list) = c.get("list") {
            plan.given = given(&list, &mut parameters)?;
        }
    }
    let drawn = table.is_some_and(|c| DRAWING.iter().any(|name| c.get(name).is_some()));
    if let Some(c) = top.get("space") {
        parameters.read((&c, top.get("parameters")), |name| {
            drawn || is_listed(&plan.given, name)
        })?;
    }
    if let Some(c) = table {
        plan.method = method(c, &parameters.space)?;
    }
    let c = said.as_ref().unwrap_or(top);
    if let Some(own) = plan.method.own_parameter() {
        let is_taken = parameters.has(own);
        parameters.name(own, c)?;
        if is_taken {
            return Err(c.error(format!(
                "the search sets {own} itself: remove it from `space` and `list`"
            )));
        }
    }
    plan.conditions = parameters.conditions;
    let search = simplest(plan, &parameters.space).map_err(|why| c.error(why))?;
    Ok((parameters.space, search))
}

/// Whether there is a list, and each of its points has a parameter.
fn is_listed(given: &[String], name: &str) -> bool {
    !given.is_empty()
        && given
            .iter()
            .all(|point| get(&values(point), name).is_some())
}

/// A plan only where points do not follow from their numbers.
fn simplest(mut plan: Plan, space: &Space) -> Result<Search, String> {
    let endless = |d: &Dimension| d.grid_len() == 0 && plan.method == Method::Grid;
    if let Some((name, _)) = space
        .iter()
        .find(|(name, d)| endless(d) && !is_listed(&plan.given, name))
    {
        return Err(format!(
            "a grid cannot cover the continuous parameter {name}: give it steps: N, or add search: {{random: N, seed: S}}"
        ));
    }
    // Draws of these repeat.
    let rounds = space
        .iter()
        .any(|(_, d)| matches!(d, Dimension::LogRange { .. }));
    let is_simple = plan.given.is_empty() && plan.conditions.is_empty() && !rounds;
    let grid = space
        .iter()
        .fold(1u64, |n, (_, d)| n.saturating_mul(d.grid_len()));
    let most = limits::POINTS_MAX;
    match plan.method {
        Method::Grid if is_simple && grid > u64::from(most) => Err(format!(
            "the grid has {grid} points; the limit is {most}: use fewer values, or search: {{random: N, seed: S}}"
        )),
        Method::Grid if is_simple => Ok(Search::Grid),
        Method::Random(points) if is_simple => Ok(Search::Random {
            points,
            seed: plan.seed,
        }),
        _ => {
            spelt_alike(&plan, space)?;
            plan.list(space)?;
            takes_list(&plan, space)?;
            Ok(Search::Planned(Box::new(plan)))
        }
    }
}

/// Refuses a listed number that would miss a condition only by how it is written.
fn spelt_alike(plan: &Plan, space: &Space) -> Result<(), String> {
    let number = |text: &str| text.parse::<f64>().ok();
    for point in plan.given.iter().map(|point| values(point)) {
        for (name, among) in plan.conditions.iter().flat_map(|c| &c.when) {
            let Some(value) = get(&point, name)
                .filter(|v| number(v).is_some() && among.iter().all(|one| one != v))
            else {
                continue;
            };
            // `3.1` beside `3.10` is meant.
            let is_choice = space.iter().any(|(n, d)| {
                n == name && matches!(d, Dimension::Choice(_)) && d.unit_of(value).is_some()
            });
            if let Some(other) = among
                .iter()
                .find(|one| number(one) == number(value) && !is_choice)
            {
                return Err(format!(
                    "the list has {name}: {value} but `when` has {other}: write the number the same way in both"
                ));
            }
        }
    }
    Ok(())
}

/// Whether a search that draws can begin with the points that the file lists.
fn takes_list(plan: &Plan, space: &Space) -> Result<(), String> {
    let room = match plan.method {
        Method::Grid => return Ok(()),
        _ => plan.open_beams(0).unwrap_or(plan.point_count()),
    };
    if plan.given.len() > room as usize {
        return Err(format!(
            "the list has {} points, but the search starts only {room}",
            plan.given.len()
        ));
    }
    let is_known = |name: &str| {
        space.iter().any(|(n, _)| n == name) || plan.method.own_parameter() == Some(name)
    };
    match plan.parameters.iter().find(|name| !is_known(name)) {
        Some(name) => Err(format!(
            "the list sets {name}, but `space` does not define it for the other points"
        )),
        None => Ok(()),
    }
}

fn given(list: &Cursor<'_>, parameters: &mut Parameters) -> Result<Vec<String>, SpecError> {
    let mut points = Vec::new();
    for item in list.items("a list of points", limits::CHOICES_MAX)? {
        let mut point = Vec::new();
        for entry in item.entries("a point such as {lr: 0.1, depth: 3}")? {
            let c = item.enter(entry);
            parameters.name(&entry.key, &c)?;
            point.push((entry.key.to_string(), space::value(&c)?));
        }
        points.push(object(&point));
    }
    match points.is_empty() {
        true => Err(list.error("expected at least one point")),
        false => Ok(points),
    }
}

fn method(c: &Cursor<'_>, space: &Space) -> Result<Method, SpecError> {
    match (c.get("grid"), DRAWING.map(|name| c.get(name))) {
        (Some(on), [None, None, None, None]) if on.is_true() => Ok(Method::Grid),
        (None, [None, None, None, None]) if c.get("list").is_some() => Ok(Method::Grid),
        (None, [Some(n), None, None, None]) => n.count(1, limits::POINTS_MAX).map(Method::Random),
        (None, [None, Some(n), None, None]) => n.count(1, ADAPTIVE_BEAMS_MAX).map(Method::Bayes),
        (None, [None, None, Some(h), None]) => hyperband(&h).map(Method::Hyperband),
        (None, [None, None, None, Some(p)]) => population(&p, space).map(Method::Population),
        _ => Err(c.error(format!("expected {WHAT}"))),
    }
}

fn hyperband(c: &Cursor<'_>) -> Result<Hyperband, SpecError> {
    c.check_fields(
        "a table of resource, max, min, factor and passes",
        &["resource", "max", "min", "factor", "passes"],
    )?;
    let max = c.require("max")?.count(1, 1_000_000_000)?;
    Ok(Hyperband {
        resource: c
            .require("resource")?
            .text("a name such as epochs", 128)?
            .to_owned(),
        min: c.get("min").map_or(Ok(1), |n| n.count(1, max))?,
        max,
        factor: c.get("factor").map_or(Ok(3), |n| n.count(2, 16))?,
        passes: c
            .get("passes")
            .map_or(Ok(1), |n| n.count(1, ADAPTIVE_BEAMS_MAX))?,
    })
}

fn population(c: &Cursor<'_>, space: &Space) -> Result<Population, SpecError> {
    c.check_fields(
        "a table of size, generations and mutate",
        &["size", "generations", "mutate"],
    )?;
    let known = |item: Cursor<'_>| {
        let name = item.text("a parameter", 128)?;
        match space.iter().any(|(known, _)| known == name) {
            true => Ok(name.to_owned()),
            false => Err(item.error(format!("{} is not in `space`", quoted(name)))),
        }
    };
    let mutate: Vec<String> = match c.get("mutate") {
        Some(list) => list
            .items("a list of parameters", limits::PARAMETERS_MAX)?
            .map(known)
            .collect::<Result<_, _>>()?,
        // Whole numbers and choices are often the shape of the model, which a checkpoint fixes.
        None => {
            let is_real = |d: &Dimension| {
                matches!(d, Dimension::Uniform { .. } | Dimension::LogUniform { .. })
            };
            space
                .iter()
                .filter(|(_, d)| is_real(d))
                .map(|(name, _)| name.clone())
                .collect()
        }
    };
    if mutate.is_empty() {
        return Err(
            c.error("list the parameters that may change during training: mutate: [NAME, ...]")
        );
    }
    Ok(Population {
        size: c.require("size")?.count(2, 1_000)?,
        generations: c.require("generations")?.count(1, ADAPTIVE_BEAMS_MAX)?,
        mutate,
    })
}
