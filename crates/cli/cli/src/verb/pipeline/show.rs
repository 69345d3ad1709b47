//! Formats the runs of pipelines and their stages.

use prism_api::{PipelineView, StageView};
use prism_types::{StageState, TimeMs};
use serde_json::{Value, json};

use crate::exit::Failure;
use crate::output::{CliOutput, Column, Format, Table, human};
use crate::server::{now, typed};
use crate::verb::job::state_label;

/// The number of digits that identify a commit in a list.
const SHORT_COMMIT: usize = 10;

/// A stage's task counts, such as `12/24, 4 running, 8 cached`.
pub(super) fn tasks(stage: &StageView) -> String {
    let Some(counts) = &stage.counts else {
        return String::new();
    };
    let cached = match stage.status {
        StageState::Cached => 0,
        _ => stage.cached_tasks.into(),
    };
    let mut text = [counts.completed, counts.total].map(human::count).join("/");
    for (count, label) in [
        (counts.running, "running"),
        (counts.failed, "failed"),
        (counts.cancelled, "cancelled"),
        (cached, "cached"),
    ] {
        if count > 0 {
            text += &format!(", {} {label}", human::count(count));
        }
    }
    text
}

/// How long a stage has run. Empty if it ran nothing.
pub(super) fn time(stage: &StageView, now: TimeMs) -> String {
    let started = stage.started.filter(|_| stage.status != StageState::Cached);
    let took = started.map(|at| stage.finished.unwrap_or(now).since(at));
    took.map(human::duration).unwrap_or_default()
}

/// Why a stage ran or was cached, and why it did not succeed.
pub(super) fn why(stage: &StageView) -> String {
    let parts = stage.reason.iter().chain(&stage.message);
    match Vec::from_iter(parts.map(String::as_str)).join("; ") {
        text if text.is_empty() && stage.status == StageState::Waiting => {
            let has_needs = !stage.needs.is_empty();
            let needs = has_needs.then(|| format!("after {}", stage.needs.join(", ")));
            needs.unwrap_or_default()
        }
        text => text,
    }
}

/// The progress of a run, such as `2/3 stages`.
pub fn stages_done(run: &PipelineView) -> String {
    let done = run.stages.iter().filter(|it| it.status.is_success());
    format!("{}/{}", done.count(), run.stages.len())
}

fn commit(run: &PipelineView, digits: usize) -> Option<String> {
    let git = run.git.as_ref()?;
    let suffix = if git.dirty { "-dirty" } else { "" };
    let commit = git.commit.get(..digits).unwrap_or(&git.commit);
    Some(format!("{commit}{suffix}"))
}

/// The state of a run in a list. An interrupted local run is marked as paused.
pub fn status(run: &PipelineView, view: &Value) -> String {
    state_label(run.status, view["paused"] == true)
}

/// The table of `pipeline ls`.
pub(super) fn listing(views: &[Value]) -> Result<Table, Failure> {
    let mut table = Table::new([
        ("id", Column::Whole),
        ("name", Column::Cut),
        ("status", Column::Whole),
        ("stages", Column::Right),
        ("age", Column::ExtraRight),
        ("commit", Column::Extra),
        ("owner", Column::Extra),
    ]);
    for view in views {
        let run: PipelineView = typed(view)?;
        table.row([
            run.id.to_string(),
            run.name.clone(),
            status(&run, view),
            stages_done(&run),
            human::age(run.created, now()),
            commit(&run, SHORT_COMMIT).unwrap_or_default(),
            run.owner.unwrap_or_default(),
        ]);
    }
    Ok(table)
}

fn stage_table(run: &PipelineView, now: TimeMs) -> Table {
    let mut table = Table::new([
        ("stage", Column::Whole),
        ("status", Column::Whole),
        ("tasks", Column::IfUsed),
        ("time", Column::IfUsedRight),
        ("job", Column::Extra),
        ("why", Column::Words),
    ]);
    for stage in &run.stages {
        table.row_wrapped([
            stage.name.clone(),
            stage.status.to_string(),
            tasks(stage),
            time(stage, now),
            stage.job.map(|id| id.to_string()).unwrap_or_default(),
            why(stage),
        ]);
    }
    table
}

fn plan_table(run: &PipelineView) -> Table {
    let mut table = Table::new([
        ("stage", Column::Whole),
        ("plan", Column::Whole),
        ("why", Column::Cut),
    ]);
    for stage in &run.stages {
        let plan = match stage.status {
            StageState::Cached => "cached",
            _ => "run",
        };
        table.row_wrapped([&stage.name, plan, &why(stage)]);
    }
    table
}

fn fields(run: &PipelineView, now: TimeMs) -> Table {
    let took = run.finished.unwrap_or(now).since(run.created);
    let mut table = Table::fields();
    for (label, value) in [
        ("id", Some(run.id.to_string())),
        ("name", Some(run.name.clone())),
        ("namespace", Some(run.namespace.clone())),
        ("owner", run.owner.clone()),
        ("status", Some(run.status.to_string())),
        ("why", run.message.clone()),
        ("commit", commit(run, usize::MAX)),
        ("created", Some(human::timestamp(run.created))),
        ("took", Some(human::duration(took))),
    ] {
        if let Some(value) = value {
            table.row([label, &value]);
        }
    }
    table
}

/// Formats the stages of a run or a dry run. Formats with nested values get the whole run.
///
/// # Errors
/// Fails if the response is not a run.
pub fn stages(response: &Value, out: &CliOutput) -> Result<String, Failure> {
    let run: PipelineView = typed(response)?;
    let table = || match run.dry_run {
        true => plan_table(&run),
        false => stage_table(&run, now()),
    };
    Ok(match out.format {
        Format::Csv => out.format_doc(&json!({"items": response["stages"]}), table),
        _ => out.format_doc(response, table),
    })
}

/// Like [`stages`], with the run's own fields above the table.
pub(super) fn details(response: &Value, out: &CliOutput) -> Result<String, Failure> {
    let stages = stages(response, out)?;
    Ok(match out.format {
        Format::Table => out.rendered(&fields(&typed(response)?, now())) + "\n" + &stages,
        _ => stages,
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{NOW, half_done};
    use super::*;

    #[test]
    fn the_table_gives_each_stage_its_state_counts_time_and_reason() {
        assert_eq!(
            stage_table(&half_done(), NOW).render(None, |_| None),
            "\
STAGE     STATUS   TASKS                       TIME  JOB  WHY
prepare   CACHED   1/1                            -  -    unchanged
train     RUNNING  12/24, 2 running, 8 cached  4.2s  -    fit.py changed
evaluate  WAITING  -                              -  -    after train
"
        );
    }

    #[test]
    fn a_dry_run_lists_the_stages_that_would_run() {
        assert_eq!(
            plan_table(&half_done()).render(None, |_| None),
            "\
STAGE     PLAN    WHY
prepare   cached  unchanged
train     run     fit.py changed
evaluate  run     after train
"
        );
    }
}
