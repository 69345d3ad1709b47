//! The page of one pipeline run: its facts, and the graph of its stages.

use askama::Template;
use prism_api::{Op, PipelineView, StageView, WorkType, routes};
use prism_types::{JobState, StageState};

use super::graph::{self, GraphRow};
use super::{commit, count_note, duration, progress, run_url};
use crate::pages::jobs::progress_cell;
use crate::ui::{Action, Badge, Cell, Facts, Layout, Tone};
use crate::{PageContext, PageResult, format};

#[derive(Template)]
#[template(path = "pipelines/show.html")]
struct RunPage {
    message: Option<String>,
    has_failed: bool,
    facts: Facts,
    graph_width: u32,
    stages: Vec<StageCard>,
}

struct StageCard {
    name: String,
    title: Cell,
    badge: Badge,
    tone: Tone,
    tasks: Option<Cell>,
    duration: Option<String>,
    /// The incoming edges as text, because screen readers skip the drawing.
    needs: String,
    reason: Option<String>,
    message: Option<String>,
    drawing: GraphRow,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let run: PipelineView = routes::PipelineGet.at(cx.param("id")).call(&cx).await?;
    let edges: Vec<Vec<usize>> = run
        .stages
        .iter()
        .map(|stage| {
            let position = |need: &String| run.stages.iter().position(|it| it.name == *need);
            stage.needs.iter().filter_map(position).collect()
        })
        .collect();
    let graph = graph::draw(&edges);
    let rows = run.stages.iter().zip(graph.rows);
    let page = RunPage {
        message: run.message.clone(),
        has_failed: run.status == JobState::Failed,
        facts: facts(&cx, &run),
        graph_width: graph.width,
        stages: rows.map(|(stage, row)| card(&cx, stage, row)).collect(),
    };
    let url = run_url(&cx, &run, "/cancel");
    let cancel = Action::new(&cx, Op::PipelineCancel, "Cancel", url)
        .within(&cx, &run.namespace)
        .confirm(format!(
            "Cancel this run of {} and its active jobs?",
            run.name
        ))
        .when(!run.status.is_final());
    let same_name = [
        ("name", run.name.as_str()),
        ("namespace", run.namespace.as_str()),
    ];
    Layout::new(&run.name)
        .badge(Badge::state(run.status))
        .link("All runs", cx.url_with("/ui/pipelines", &same_name))
        .action(cancel)
        .asset("css/pipelines.css")
        .live("jobs")
        .render(&cx, &page)
}

fn facts(cx: &PageContext, run: &PipelineView) -> Facts {
    let facts = Facts::new()
        .cell("Stages", progress(run))
        .text("Namespace", &run.namespace)
        .text("Owner", run.owner.as_deref().unwrap_or_default())
        .cell("Submitted", Cell::time(cx, run.created))
        .text("Duration", duration(cx, run))
        .cell("ID", Cell::code(run.id));
    match run.git {
        Some(_) => facts.cell("Git commit", commit(run, 12)),
        None => facts,
    }
}

fn card(cx: &PageContext, stage: &StageView, drawing: GraphRow) -> StageCard {
    // A stage keeps the ID of a deleted job, but not its counts.
    let title = match (stage.job, &stage.counts) {
        (Some(job), Some(_)) => {
            let path = format!("/ui/{}/{job}", stage.kind.plural());
            Cell::link(&stage.name, cx.url(&path))
        }
        _ => Cell::text(&stage.name),
    };
    let tasks = stage.counts.as_ref().map(|counts| {
        let notes = [
            count_note(u64::from(stage.cached_tasks), "cached"),
            count_note(counts.running, "running"),
            count_note(counts.failed, "failed"),
        ];
        progress_cell(counts).note(format::join(notes.iter().filter(|it| !it.is_empty())))
    });
    let end = stage.finished.unwrap_or(cx.now());
    let is_cached = stage.status == StageState::Cached;
    let started = stage.started.filter(|_| !is_cached);
    StageCard {
        name: stage.name.clone(),
        title: title.note(if stage.kind == WorkType::Sweep {
            "sweep"
        } else {
            ""
        }),
        badge: Badge::state(stage.status),
        tone: Tone::of_state(stage.status.as_str()),
        tasks,
        duration: started.map(|start| format::duration(end.0.saturating_sub(start.0))),
        needs: format::join(&stage.needs),
        reason: stage.reason.clone().filter(|_| !is_cached),
        message: stage.message.clone(),
        drawing,
    }
}
