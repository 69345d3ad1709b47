//! A sweep: what runs, over which space, and what is best.

use prism_types::Millis;

use super::common::is_identifier;
use super::{common, files, spaced};
use crate::cursor::Cursor;
use crate::draft::{Draft, Program, SweepDraft, WorkDraft};
use crate::error::{SpecError, quoted};
use crate::job::JobSpec;
use crate::limits;
use crate::sweep::{Dimension, Direction, EarlyStop, Halving, Objective, Search, SweepWork};

const FIELDS: &[&str] = &[
    "sweep",
    "namespace",
    "group",
    "task",
    "command",
    "script",
    "runners",
    "space",
    "search",
    "objective",
    "early_stop",
    "aggregate",
    "env",
    "files",
    "image",
    "isolation",
    "resources",
    "pids",
    "retries",
    "backoff",
    "timeout",
    "grace",
    "file_times",
    "volumes",
    "concurrency",
    "priority",
    "max_failures",
    "after",
    "labels",
];

pub(super) fn sweep(top: &Cursor<'_>) -> Result<Draft, SpecError> {
    top.only("a table with sweep: at its top", FIELDS)?;
    let mut spec = common::base(top, "sweep")?;
    let space = match top.get("space") {
        Some(c) => space(&c, is_random(top))?,
        None => Vec::new(),
    };
    let objective = top.get("objective").map(|c| objective(&c)).transpose()?;
    let (early_stop, time) = match top.get("early_stop") {
        Some(c) => early_stop(&c, objective.as_ref())?,
        None => (None, None),
    };
    if let Some(time) = time {
        if let Some(c) = top.get("timeout") {
            let why = "timeout and early_stop: {after} both end a beam: the first fails it, after the second what it has reached counts";
            return Err(c.error(why));
        }
        (spec.timeout, spec.time_counts) = (Some(time), true);
    }
    let search = search(top, &space)?;
    let program = files::program(top, false)?;
    let draft = SweepDraft {
        runners: runners(top, &program)?,
        aggregate: match top.get("aggregate") {
            Some(c) => {
                if c.is_table() && c.get("resources").is_some() {
                    let own = common::resources_or(&c, spec.resources)?;
                    spec.aggregate_resources = Some(own).filter(|own| *own != spec.resources);
                }
                Some(aggregate(&c)?)
            }
            None => None,
        },
        work: SweepWork {
            runners: Vec::new(),
            space,
            search,
            objective,
            early_stop,
            aggregate: None,
        },
        at: top.spot(),
    };
    let points = u64::from(draft.work.point_count());
    let beams = points * draft.runners.len().max(1) as u64;
    if beams >= u64::from(JobSpec::TASKS_MAX) {
        let most = JobSpec::TASKS_MAX;
        return Err(top.error(format!(
            "{points} points for each of {} runners; at most {most} tasks in one sweep",
            draft.runners.len()
        )));
    }
    Ok(Draft {
        spec,
        files: files::files(top)?,
        work: WorkDraft::Sweep(Box::new(draft)),
        program,
    })
}

/// `{name: {script | command, files}}`; empty when the sweep's own program is its one runner.
fn runners(top: &Cursor<'_>, own: &Program) -> Result<Vec<(String, Program)>, SpecError> {
    let Some(table) = top.get("runners") else {
        return Ok(Vec::new());
    };
    if own.command.is_some() || own.script.is_some() {
        return Err(table.error("runners together with command or script: expected one of them"));
    }
    let entries = table.entries("a table of runners, by name")?;
    if entries.is_empty() || entries.len() > limits::RUNNERS_MAX {
        let most = limits::RUNNERS_MAX;
        return Err(table.error(format!("{} runners; from 1 to {most}", entries.len())));
    }
    entries
        .iter()
        .map(|entry| {
            let c = table.enter(entry);
            let ok = (1..=63).contains(&entry.key.len())
                && entry
                    .key
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b"_-".contains(&b));
            if !ok {
                return Err(c.error(format!(
                    "{} cannot name a runner: expected 1 to 63 letters, digits, _ and -",
                    quoted(&entry.key)
                )));
            }
            Ok((entry.key.to_string(), runner(&c, "a script or command")?))
        })
        .collect()
}

fn runner(c: &Cursor<'_>, what: &str) -> Result<Program, SpecError> {
    c.only(what, &["script", "command", "files"])?;
    files::program(c, true)
}

/// A command, or a table as a runner is.
fn aggregate(c: &Cursor<'_>) -> Result<Program, SpecError> {
    if c.is_table() {
        c.only(
            "a script or command",
            &["script", "command", "files", "resources"],
        )?;
        return files::program(c, true);
    }
    Ok(Program {
        command: Some(files::command(c)?),
        script: None,
        files: Vec::new(),
        at: c.spot(),
    })
}

/// Whether points are drawn, so that a parameter needs no steps.
fn is_random(top: &Cursor<'_>) -> bool {
    let search = top.get("search");
    search.is_some_and(|search| search.is_table() && search.get("random").is_some())
}

fn space(table: &Cursor<'_>, drawn: bool) -> Result<Vec<(String, Dimension)>, SpecError> {
    let entries = table.entries("a table of parameters")?;
    if entries.len() > limits::PARAMETERS_MAX {
        let most = limits::PARAMETERS_MAX;
        return Err(table.error(format!("{} parameters; at most {most}", entries.len())));
    }
    let mut space: Vec<(String, Dimension)> = Vec::with_capacity(entries.len());
    for entry in entries {
        let c = table.enter(entry);
        if !is_identifier(&entry.key, 64) {
            return Err(c.error(format!(
                "{} cannot name a parameter: expected 1 to 64 letters, digits and _, not starting with a digit",
                quoted(&entry.key)
            )));
        }
        if let Some((other, _)) = space
            .iter()
            .find(|(k, _)| k.eq_ignore_ascii_case(&entry.key))
        {
            return Err(c.error(format!(
                "differs from {other} only by case, so both would be the variable PRISM_PARAM_{}",
                other.to_ascii_uppercase()
            )));
        }
        space.push((entry.key.to_string(), dimension(&c, drawn)?));
    }
    Ok(space)
}

const FORMS: &str = "a value, a list of values, or one of {choice: [...]}, {range: [from, to, step]}, {log_range: [from, to]}, {uniform: [low, high]} and {log_uniform: [low, high]}";

fn dimension(c: &Cursor<'_>, drawn: bool) -> Result<Dimension, SpecError> {
    if c.is_list() {
        return choice(c);
    }
    if !c.is_table() {
        return Ok(Dimension::Choice(vec![c.json_value(FORMS)?]));
    }
    c.only(
        FORMS,
        &[
            "choice",
            "range",
            "log_range",
            "uniform",
            "log_uniform",
            "steps",
            "step",
        ],
    )?;
    if let Some(form) = c.get("log_range") {
        return spaced::log_range(c, &form, drawn);
    }
    if let Some(step) = c.get("step") {
        return spaced::by_step(c, &step);
    }
    let steps = c.get("steps");
    let steps_count = steps.map(|s| s.count(1, limits::POINTS_MAX)).transpose()?;
    let forms = ["choice", "range", "uniform", "log_uniform"].map(|form| c.get(form));
    if let (Some(s), [Some(_), _, _, _] | [_, Some(_), _, _]) = (&steps, &forms) {
        return Err(s.error("steps goes with uniform and log_uniform only"));
    }
    match forms {
        [Some(form), None, None, None] => choice(&form),
        [None, Some(form), None, None] => range(&form),
        [None, None, Some(form), None] => {
            let (low, high) = bounds(&form, -1e300)?;
            let steps = steps_count;
            Ok(Dimension::Uniform { low, high, steps })
        }
        [None, None, None, Some(form)] => {
            let (low, high) = bounds(&form, 1e-300)?;
            let steps = steps_count;
            Ok(Dimension::LogUniform { low, high, steps })
        }
        _ => Err(c.error(format!("expected {FORMS}"))),
    }
}

fn choice(c: &Cursor<'_>) -> Result<Dimension, SpecError> {
    let values = c
        .items("a list of values", limits::CHOICES_MAX)?
        .map(|item| {
            let what = "a text, number or truth value, null, or a list of them";
            match item.get("written") {
                // As this product writes a number that JSON would write in another way.
                Some(text) => written(&text),
                None => item.json_value(what),
            }
        })
        .collect::<Result<Vec<_>, _>>()?;
    if values.is_empty() {
        return Err(c.error("nothing to choose from: expected at least one value"));
    }
    Ok(Dimension::Choice(values))
}

fn written(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("a number", 4_096)?;
    match serde_json::from_str::<serde_json::Value>(text) {
        Ok(value) if value.is_number() || value.is_array() => Ok(text.to_owned()),
        _ => Err(c.error("expected a number, or a list")),
    }
}

fn range(c: &Cursor<'_>) -> Result<Dimension, SpecError> {
    let what = "[from, to] or [from, to, step] in whole numbers";
    let items: Vec<Cursor<'_>> = c.items(what, 3)?.collect();
    let (Some(from), Some(to)) = (items.first(), items.get(1)) else {
        return Err(c.error(format!("expected {what}")));
    };
    let edge = 1 << 53;
    let (low, high) = (from.whole(-edge, edge)?, to.whole(-edge, edge)?);
    if low > high {
        return Err(c.error(format!(
            "from {low} down to {high}: expected the lower one first"
        )));
    }
    let step = items.get(2).map_or(Ok(1), |s| s.whole(1, edge))?;
    Ok(Dimension::Range {
        from: low,
        to: high,
        step,
    })
}

fn bounds(c: &Cursor<'_>, lowest: f64) -> Result<(f64, f64), SpecError> {
    let items: Vec<Cursor<'_>> = c.items("[low, high]", 2)?.collect();
    let [low, high] = items.as_slice() else {
        return Err(c.error("expected [low, high]"));
    };
    let (low, high) = (low.number(lowest, 1e300)?, high.number(lowest, 1e300)?);
    if low < high {
        Ok((low, high))
    } else {
        Err(c.error(format!(
            "from {low} to {high}: expected the lower one first"
        )))
    }
}

/// `grid`, `{grid: true}` or `{random: N, seed: S}`; a grid where nothing is said.
fn search(top: &Cursor<'_>, space: &[(String, Dimension)]) -> Result<Search, SpecError> {
    let what = "grid, or {random: N, seed: S}";
    let Some(c) = top.get("search") else {
        return grid(top, space);
    };
    if let Some(word) = c.as_text() {
        return match word {
            "grid" => grid(&c, space),
            _ => Err(c.error(format!("expected {what}, found {}", quoted(word)))),
        };
    }
    c.only(what, &["grid", "random", "seed"])?;
    match (c.get("grid"), c.get("random")) {
        (Some(on), None) if on.is_true() => grid(&c, space),
        (None, Some(n)) => Ok(Search::Random {
            points: n.count(1, limits::POINTS_MAX)?,
            seed: match c.get("seed") {
                None => 0,
                Some(seed) => u64::try_from(seed.whole(0, i64::MAX)?).expect("it is not negative"),
            },
        }),
        _ => Err(c.error(format!("expected {what}"))),
    }
}

fn grid(c: &Cursor<'_>, space: &[(String, Dimension)]) -> Result<Search, SpecError> {
    let mut points: u64 = 1;
    for (name, dimension) in space {
        if let Dimension::Uniform { steps: None, .. } | Dimension::LogUniform { steps: None, .. } =
            dimension
        {
            return Err(c.error(format!(
                "a grid over {name}, which takes any number between two: give it steps: N, or add search: {{random: N, seed: S}}"
            )));
        }
        points = points.saturating_mul(dimension.grid_len());
    }
    let most = limits::POINTS_MAX;
    if points > u64::from(most) {
        return Err(c.error(format!(
            "a grid of {points} points; at most {most}: take fewer values, or search: {{random: N, seed: S}}"
        )));
    }
    Ok(Search::Grid)
}

/// A field of the results: a name without control characters.
fn metric(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("the name of a field of the result", 128)?;
    if text.is_empty() || text.chars().any(char::is_control) {
        return Err(c.error("expected the name of a field of the result"));
    }
    Ok(text.to_owned())
}

fn objective(c: &Cursor<'_>) -> Result<Objective, SpecError> {
    let what = "{maximize: field} or {minimize: field}";
    c.only(what, &["maximize", "minimize"])?;
    let (direction, field) = match (c.get("maximize"), c.get("minimize")) {
        (Some(field), None) => (Direction::Maximize, field),
        (None, Some(field)) => (Direction::Minimize, field),
        _ => return Err(c.error(format!("expected {what}"))),
    };
    Ok(Objective {
        direction,
        metric: metric(&field)?,
    })
}

/// Which beams are given up, and after which time each is over.
fn early_stop(
    c: &Cursor<'_>,
    objective: Option<&Objective>,
) -> Result<(Option<EarlyStop>, Option<Millis>), SpecError> {
    let what = "{halving: {metric, rounds}}, {after: TIME} or both";
    c.only(what, &["halving", "after"])?;
    let rule = c
        .get("halving")
        .map(|h| halving(&h, objective))
        .transpose()?;
    let after = c.get("after").map(|after| after.duration()).transpose()?;
    let after = after.filter(|time| time.0 > 0);
    match (&rule, after) {
        (None, None) => Err(c.error(format!("expected {what}"))),
        _ => Ok((rule, after)),
    }
}

fn halving(h: &Cursor<'_>, objective: Option<&Objective>) -> Result<EarlyStop, SpecError> {
    h.only(
        "a table of metric, rounds, factor, first and direction",
        &["metric", "rounds", "factor", "first", "direction"],
    )?;
    let metric = match (h.get("metric"), objective) {
        (Some(m), _) => metric(&m)?,
        (None, Some(o)) => o.metric.clone(),
        (None, None) => return Err(h.error("\"metric\" is missing")),
    };
    let rounds = h.need("rounds")?.count(1, 16)?;
    let factor = h.get("factor").map_or(Ok(2), |f| f.count(2, 16))?;
    let first = h.get("first").map_or(Ok(1), |f| f.count(1, 1_000_000))?;
    let direction = match h.get("direction") {
        None => match objective.filter(|o| o.metric == metric) {
            Some(o) => o.direction,
            None => {
                return Err(h.error(format!(
                    "{} is not what the objective names, so say which way is better: direction: minimize, or direction: maximize",
                    quoted(&metric)
                )));
            }
        },
        Some(d) => match d.text("maximize or minimize", 64)? {
            "maximize" => Direction::Maximize,
            "minimize" => Direction::Minimize,
            other => {
                let found = quoted(other);
                return Err(d.error(format!("expected maximize or minimize, found {found}")));
            }
        },
    };
    Ok(EarlyStop::Halving(Halving {
        metric,
        direction,
        rounds,
        factor,
        first,
    }))
}
