//! Decodes a sweep's runners, objective, early stopping and aggregate.

use prism_types::Millis;

use super::{common, files, resources, search, volumes};
use crate::cursor::Cursor;
use crate::draft::{Program, SweepDraft, UnresolvedJob, WorkDraft};
use crate::error::{SpecError, quoted};
use crate::fields::{Field, FieldScope, fields, nested, top_level};
use crate::job::JobSpec;
use crate::search::Method;
use crate::sweep::{Direction, EarlyStop, Halving, Objective, SweepWork};
use crate::{MetricPattern, Project, limits};

pub(super) const RUNNER_FIELDS: &[Field] = fields! {
    /// Up to 64 programs, each of which runs on every point. Cannot be combined with a top-level `command` or `script`.
    "runners" in [Sweep] { type: "map of objects", default: "one runner, `main`", schema: short_map(any(), limits::RUNNERS_MAX) }
    /// One runner. Its name has 1 to 63 letters, digits, `_` and `-`.
    "runners.NAME" in [Sweep] { type: "object", default: "none", schema: reference("SubmittedProgram") }
    /// Command of this runner.
    "runners.NAME.command" in [Sweep] { type: "command", default: "none", schema: reference("Command") }
    /// Script of this runner.
    "runners.NAME.script" in [Sweep] { type: "file", default: "none", schema: reference("SubmittedFile") }
    /// Additional files for this runner only.
    "runners.NAME.files" in [Sweep] { type: "list of files", default: "none", schema: short_list(reference("SubmittedFile"), limits::FILES_MAX) }
};

pub(super) const OBJECTIVE_FIELDS: &[Field] = fields! {
    /// Selects the best beam. Set either `maximize` or `minimize`.
    "objective" in [Sweep] { type: "object", default: "none", schema: object() }
    /// Result field to maximise. Use dots for nested fields, such as `val.acc`.
    "objective.maximize" in [Sweep] { type: "string", default: "none", schema: text() }
    /// Result field to minimise.
    "objective.minimize" in [Sweep] { type: "string", default: "none", schema: text() }
    /// Regular expression that reads the objective from text on standard output, such as `'val_accuracy: (\S+)'`. Its one group captures the
    /// number, and the last match counts.
    "objective.pattern" in [Sweep] { type: "string", default: "read JSON lines", schema: text() }
    /// Stops beams early and keeps their latest metrics as the result. Set one rule (`halving` or `hyperband`), `after`, or both.
    "early_stop" in [Sweep] { type: "object", default: "none", schema: object() }
    /// Stops each attempt after this time without failing the beam. Cannot be combined with `timeout`.
    "early_stop.after" in [Sweep] { type: "duration", default: "none", schema: string_or_number() }
    /// Compares beams at fixed numbers of metric lines, called rungs, and stops the worst. `halving` is asynchronous successive halving (ASHA).
    /// `hyperband` lets some beams skip early rungs, which suits slow starters. Both work with grid, list, random and Bayesian searches.
    "early_stop.halving", "early_stop.hyperband" in [Sweep] { type: "object", default: "none", schema: object() }
    /// Number of rungs, 1 to 16.
    "early_stop.halving.rounds", "early_stop.hyperband.rounds" in [Sweep] { type: "integer", default: "required", schema: count(1, 16) }
    /// Field to compare in the JSON lines that a running beam prints.
    "early_stop.halving.metric", "early_stop.hyperband.metric" in [Sweep] { type: "string", default: "the objective's", schema: text() }
    /// Whether higher or lower values are better. Required if `metric` is not the objective.
    "early_stop.halving.direction", "early_stop.hyperband.direction" in [Sweep] {
        type: "`maximize` or `minimize`", default: "the objective's", schema: json!({"type": "string", "enum": ["maximize", "minimize"]}),
    }
    /// Reduction factor, 2 to 16. The best 1/`factor` of the beams continue, including ties. No beam is stopped until `factor` beams have reached the
    /// rung.
    "early_stop.halving.factor", "early_stop.hyperband.factor" in [Sweep] { type: "integer", default: "`2`", schema: count(2, 16) }
    /// Number of metric lines at the first rung, up to 1,000,000. Each later rung is at `factor` times as many lines.
    "early_stop.halving.first", "early_stop.hyperband.first" in [Sweep] { type: "integer", default: "`1`", schema: count(1, 1_000_000) }
    /// Wall-clock limit for the whole sweep, counted from when the first beam is scheduled and including pauses. The sweep then completes with the
    /// results so far.
    "budget" in [Sweep] { type: "duration", default: "no limit", schema: string_or_number() }
    /// Mount path of a writable entry of `volumes`. Each beam gets its own path there in `PRISM_CHECKPOINT`, and its parent's, if any, in
    /// `PRISM_RESTORE`. On a cluster, use a shared file system.
    "checkpoints" in [Sweep] { type: "path", default: "none", schema: text() }
};

pub(super) const AGGREGATE_FIELDS: &[Field] = fields! {
    /// Task that runs after all beams have finished and reads their results from `results.json`. Its last JSON line is the aggregate result.
    "aggregate" in [Sweep] { type: "command or object", default: "none", schema: json!({"oneOf": [object(), text()]}) }
    /// Command of the aggregate task.
    "aggregate.command" in [Sweep] { type: "command", default: "none", schema: reference("Command") }
    /// Script of the aggregate task.
    "aggregate.script" in [Sweep] { type: "file", default: "none", schema: reference("SubmittedFile") }
    /// Additional files for the aggregate task only.
    "aggregate.files" in [Sweep] { type: "list of files", default: "none", schema: short_list(reference("SubmittedFile"), limits::FILES_MAX) }
    /// Resources of the aggregate task. Omitted fields are inherited from `resources`.
    "aggregate.resources" in [Sweep] { type: "same as `resources`", default: "those of a beam", schema: reference("ResourceRequest") }
};

const VERIFY_NEEDS_JOB: &str = "applies only to jobs; verify the best trial by running it as a job";

pub(super) fn sweep(top: &Cursor<'_>) -> Result<UnresolvedJob, SpecError> {
    top.reject_fields(&["verify"], VERIFY_NEEDS_JOB)?;
    top.check_fields(
        "a table with a top-level sweep: key",
        &top_level(&[FieldScope::Sweep]),
    )?;
    let mut spec = common::base(top, "sweep")?;
    let schedule = top.optional("schedule", super::schedule::schedule)?;
    let (space, search) = search::search(top)?;
    spec.budget = top
        .optional("budget", |c| c.duration())?
        .filter(|time| time.0 > 0);
    spec.checkpoints = top.optional("checkpoints", |c| checkpoints(c, &spec))?;
    let objective = top.get("objective").map(|c| objective(&c)).transpose()?;
    let (early_stop, time) = match top.get("early_stop") {
        Some(c) => early_stop(&c, objective.as_ref())?,
        None => (None, None),
    };
    if let Some(time) = time {
        if let Some(c) = top.get("timeout") {
            let why = "timeout and early_stop: {after} cannot be combined: timeout fails a beam, while early_stop stops it and keeps its result so far";
            return Err(c.error(why));
        }
        (spec.timeout, spec.time_counts) = (Some(time), true);
    }
    let program = files::program(top, false)?;
    let draft = SweepDraft {
        runners: runners(top, &program)?,
        aggregate: match top.get("aggregate") {
            Some(c) => {
                if c.is_table() && c.get("resources").is_some() {
                    let own = resources::aggregate_resources(&c, &spec)?;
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
            repeat: prism_types::Detached(spec.project.repeat),
        },
        at: top.location(),
    };
    check_adaptive_search(top, &draft, &mut spec)?;
    check_repeat(top, &draft.work)?;
    values_as_text(top, &draft.work, &mut spec.project.0)?;
    let points = u64::from(draft.work.point_count()) * u64::from(draft.work.seeds());
    let beams = points * draft.runners.len().max(1) as u64;
    if beams >= u64::from(JobSpec::TASKS_MAX) {
        let limit = JobSpec::TASKS_MAX;
        return Err(top.error(format!(
            "{points} points for each of {} runners; a sweep can have at most {limit} tasks",
            draft.runners.len()
        )));
    }
    let job = UnresolvedJob {
        schedule,
        local: super::project::local(top)?,
        spec,
        files: files::files(top)?,
        work: WorkDraft::Sweep(Box::new(draft)),
        program,
    };
    super::inputs::check_uploads(&job).map(|()| job)
}

/// Reads `{name: {script | command, files}}`. Empty if the sweep's own program is the only runner.
fn runners(top: &Cursor<'_>, sweep_program: &Program) -> Result<Vec<(String, Program)>, SpecError> {
    let Some(table) = top.get("runners") else {
        return Ok(Vec::new());
    };
    if sweep_program.command.is_some() || sweep_program.script.is_some() {
        return Err(table.error("runners cannot be combined with command or script"));
    }
    let entries = table.entries("a table of runners, by name")?;
    if entries.is_empty() || entries.len() > limits::RUNNERS_MAX {
        let limit = limits::RUNNERS_MAX;
        return Err(table.error(format!("{} runners; expected 1 to {limit}", entries.len())));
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
                    "{} is not a valid runner name: expected 1 to 63 letters, digits, _ and -",
                    quoted(&entry.key)
                )));
            }
            Ok((entry.key.to_string(), runner(&c, "a script or command")?))
        })
        .collect()
}

fn runner(c: &Cursor<'_>, what: &str) -> Result<Program, SpecError> {
    c.check_fields(what, nested("runners.NAME"))?;
    files::program(c, true)
}

/// Reads `aggregate`: a command, or a table like a runner's.
fn aggregate(c: &Cursor<'_>) -> Result<Program, SpecError> {
    if c.is_table() {
        c.check_fields("a script or command", nested("aggregate"))?;
        return files::program(c, true);
    }
    Ok(Program {
        command: Some(files::command(c)?),
        script: None,
        files: Vec::new(),
        at: c.location(),
    })
}

/// Reads `flags` and `objective.pattern`.
fn values_as_text(
    top: &Cursor<'_>,
    work: &SweepWork,
    project: &mut Project,
) -> Result<(), SpecError> {
    if let Some(list) = top.get("flags") {
        let parameters = work.own_parameters();
        for item in list.items("a list of parameter names", limits::PARAMETERS_MAX)? {
            let name = item.text("a parameter name", 128)?;
            if !parameters.iter().any(|known| known == name) {
                return Err(item.error(format!(
                    "{} is not a parameter; add it to `space`",
                    quoted(name)
                )));
            }
            project.flags.push(name.to_owned());
        }
        project.flags.sort();
        project.flags.dedup();
    }
    if let Some(objective) = top.get("objective")
        && let Some(c) = objective.get("pattern")
    {
        let pattern = c.text("a regular expression", 1024)?;
        MetricPattern::new(pattern).map_err(|why| c.error(why.to_string()))?;
        project.metric_pattern = Some(pattern.to_owned());
    }
    Ok(())
}

/// Reads `checkpoints`, which must be the mount path of a writable volume.
fn checkpoints(c: &Cursor<'_>, spec: &JobSpec) -> Result<String, SpecError> {
    let text = c.text("the mount path of a volume in `volumes`", limits::PATH_MAX)?;
    let mount_path = volumes::normalize_mount_path(text).map_err(|why| c.error(why))?;
    match spec.writable_volumes().any(|at| at == mount_path) {
        true => Ok(mount_path),
        false => Err(c.error(format!(
            "{} is not a writable volume, so checkpoints would be lost when a beam exits: add it to `volumes`",
            quoted(text)
        ))),
    }
}

/// Checks that the rest of the spec is compatible with `repeat`.
fn check_repeat(top: &Cursor<'_>, work: &SweepWork) -> Result<(), SpecError> {
    match top.get("repeat") {
        Some(c) if work.own_parameters().iter().any(|name| name == crate::SEED) => Err(c.error("`repeat` sets `seed` for each beam, but the space also defines it: remove one of them")),
        Some(c) if work.is_adaptive() || work.early_stop.is_some() => Err(c.error(
            "`repeat` cannot be combined with an adaptive search or an `early_stop` rule, which compare single beams: search first, then repeat the best points in a `list`",
        )),
        _ => Ok(()),
    }
}

/// Checks the requirements of an adaptive search, and sets the default concurrency of a Bayesian one.
fn check_adaptive_search(
    top: &Cursor<'_>,
    draft: &SweepDraft,
    spec: &mut JobSpec,
) -> Result<(), SpecError> {
    let (Some(c), Some(plan)) = (top.get("search"), draft.work.plan()) else {
        return Ok(());
    };
    let requirement = match plan.method {
        Method::Grid | Method::Random(_) => return Ok(()),
        _ if draft.work.objective.is_none() => "an `objective` to learn from",
        _ if draft.work.space.is_empty() => "a `space`",
        _ if draft.runners.len() > 1 => {
            "a single runner: select the program with a parameter instead"
        }
        Method::Bayes(points) => {
            // Limit concurrency, because points that start together cannot use each other's results.
            spec.concurrency.get_or_insert((points / 8).clamp(4, 64));
            return Ok(());
        }
        _ if draft.work.early_stop.is_some() => {
            "to decide which beams continue: remove the `early_stop` rule"
        }
        Method::Population(_) if spec.checkpoints.is_none() => {
            "`checkpoints`, so that each generation can resume from the previous one"
        }
        Method::Hyperband(_) | Method::Population(_) => return Ok(()),
    };
    Err(c.error(format!("this search needs {requirement}")))
}

/// Reads the name of a result field, which must not contain control characters.
fn metric(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("the name of a result field", 128)?;
    if text.is_empty() || text.chars().any(char::is_control) {
        return Err(c.error("expected the name of a result field"));
    }
    Ok(text.to_owned())
}

fn objective(c: &Cursor<'_>) -> Result<Objective, SpecError> {
    let what = "{maximize: field} or {minimize: field}";
    c.check_fields(what, nested("objective"))?;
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

/// Reads the early stopping rule and the time limit per beam.
fn early_stop(
    c: &Cursor<'_>,
    objective: Option<&Objective>,
) -> Result<(Option<EarlyStop>, Option<Millis>), SpecError> {
    let what =
        "{halving: {metric, rounds}} or {hyperband: {metric, rounds}}, {after: TIME}, or both";
    c.check_fields(what, nested("early_stop"))?;
    let rule = match (c.get("halving"), c.get("hyperband")) {
        (Some(h), None) => Some(EarlyStop::Halving(halving(&h, objective)?)),
        (None, Some(h)) => Some(EarlyStop::Hyperband(halving(&h, objective)?)),
        (None, None) => None,
        (Some(_), Some(h)) => {
            return Err(h.error("halving and hyperband cannot be combined"));
        }
    };
    let after = c.get("after").map(|after| after.duration()).transpose()?;
    let after = after.filter(|time| time.0 > 0);
    match (&rule, after) {
        (None, None) => Err(c.error(format!("expected {what}"))),
        _ => Ok((rule, after)),
    }
}

fn halving(h: &Cursor<'_>, objective: Option<&Objective>) -> Result<Halving, SpecError> {
    h.check_fields(
        "a table of metric, rounds, factor, first and direction",
        nested("early_stop.halving"),
    )?;
    let metric = match (h.get("metric"), objective) {
        (Some(m), _) => metric(&m)?,
        (None, Some(o)) => o.metric.clone(),
        (None, None) => return Err(h.error("\"metric\" is missing")),
    };
    let rounds = h.require("rounds")?.count(1, 16)?;
    let factor = h.get("factor").map_or(Ok(2), |f| f.count(2, 16))?;
    let first = h.get("first").map_or(Ok(1), |f| f.count(1, 1_000_000))?;
    let direction = match h.get("direction") {
        None => match objective.filter(|o| o.metric == metric) {
            Some(o) => o.direction,
            None => {
                return Err(h.error(format!(
                    "{} is not the objective's metric, so it needs direction: minimize or direction: maximize",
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
    Ok(Halving {
        metric,
        direction,
        rounds,
        factor,
        first,
    })
}
