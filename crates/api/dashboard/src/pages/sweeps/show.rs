//! The page of one sweep.

use askama::Template;
use prism_api::{BeamSummary, Op, Page, SweepAnalysis, SweepView, routes};
use prism_charts::SweepCharts;
use prism_types::JobState;

use super::{beams, best_value, progress};
use crate::api::PageRequest;
use crate::pages::model_calls::ModelSection;
use crate::ui::{Action, Badge, Cell, Explain, Facts, Layout, Table, Tabs};
use crate::{PageContext, PageResult};

#[derive(Template)]
#[template(path = "sweeps/show.html")]
struct SweepPage {
    message: String,
    explain: Explain,
    facts: Facts,
    best: Option<Facts>,
    has_metric: bool,
    range: Tabs,
    charts: String,
    notes: String,
    csv_url: String,
    models: ModelSection,
    beams: Table,
}

pub(super) async fn page(cx: PageContext) -> PageResult {
    let request = routes::SweepGet.at(cx.param("id"));
    let sweep: SweepView = request.query("summary", true).call(&cx).await?;
    let id = sweep.id.to_string();
    // The beams are on the silent cluster. The job page shows what is known here.
    if sweep
        .remote
        .as_ref()
        .is_some_and(|remote| remote.unknown_since.is_some())
    {
        return cx.redirect(&cx.url(&format!("/ui/jobs/{id}")));
    }
    let request = routes::SweepAnalysis.at(&id);
    let analysis: SweepAnalysis = request
        .forward(&cx, &["best_percent", "beam"])
        .call(&cx)
        .await?;
    let request = routes::SweepBeams.at(&id).paged(&cx);
    let rows: Page<BeamSummary> = request
        .forward(&cx, &["sort", "order", "state"])
        .call(&cx)
        .await?;
    let explain = match sweep.status {
        JobState::Completed => Explain::default(),
        _ => Explain::fetch(&cx, &id).await?,
    };
    let models = ModelSection::fetch(&cx, &id).await;
    let beam_url = cx.url(&format!("/ui/jobs/{id}/tasks/{{beam}}"));
    let charts = SweepCharts {
        analysis: &analysis,
        selected: cx.query("beam").and_then(|index| index.parse().ok()),
        beam_url: Some(&beam_url),
    };
    let page = SweepPage {
        message: sweep.message.clone().unwrap_or_default(),
        explain,
        facts: facts(&cx, &sweep),
        best: best(&cx, &sweep, &analysis),
        has_metric: analysis.curve_metric.is_some(),
        range: Tabs::new("Beams in the charts")
            .choice(&cx, "All beams", "best_percent", "")
            .choice(&cx, "Best tenth", "best_percent", "10"),
        charts: charts.html(),
        notes: charts.notes().join(" "),
        csv_url: cx.url(&format!("/ui/sweeps/{id}/results.csv")),
        models,
        beams: beams::table(&cx, &sweep, rows, charts.has_curves()),
    };
    layout(&cx, &sweep).render(&cx, &page)
}

fn layout(cx: &PageContext, sweep: &SweepView) -> Layout {
    let action = |op: Op, label: &str, name: &str| {
        Action::new(
            cx,
            op,
            label,
            cx.url(&format!("/ui/sweeps/{}/{name}", sweep.id)),
        )
        .within(cx, sweep.namespace.as_str())
    };
    let is_active = !sweep.status.is_final();
    let is_paused = is_active && sweep.paused;
    let state = if is_paused {
        "PAUSED"
    } else {
        sweep.status.as_str()
    };
    let finish = action(Op::SweepFinish, "Finish", "finish")
        .confirm("Stop all beams and keep their results so far?");
    let cancel =
        action(Op::SweepCancel, "Cancel", "cancel").confirm("Cancel all unfinished beams?");
    let delete = action(Op::SweepRemove, "Delete", "delete")
        .with_impact(cx, sweep.id)
        .confirm("Delete this sweep with its results and logs?");
    Layout::new(&sweep.name)
        .subtitle(&sweep.task)
        .badge(Badge::state(state))
        .link("Tasks", cx.url(&format!("/ui/jobs/{}", sweep.id)))
        .action(action(Op::SweepPause, "Pause", "pause").when(is_active && !is_paused))
        .action(action(Op::SweepResume, "Resume", "resume").when(is_paused))
        .action(action(Op::JobRetry, "Retry failed", "retry").when(sweep.counts.failed > 0))
        .action(finish.when(is_active))
        .action(cancel.when(is_active))
        .action(delete.when(!is_active))
        .asset("js/chart.js")
        .live("jobs")
}

fn facts(cx: &PageContext, sweep: &SweepView) -> Facts {
    let objective = sweep
        .objective
        .as_ref()
        .map(|goal| format!("{} {}", goal.direction, goal.metric));
    crate::pages::jobs::remote::facts(cx, sweep.remote.as_ref())
        .cell("Completed", progress(&sweep.counts))
        .text("Objective", objective.unwrap_or_default())
        .text("Namespace", &sweep.namespace)
        .text("Owner", sweep.owner.as_deref().unwrap_or_default())
        .cell("Submitted", Cell::time(cx, sweep.created))
        .cell("Finished", Cell::time(cx, sweep.finished))
        .cell("ID", Cell::code(sweep.id))
}

fn best(cx: &PageContext, sweep: &SweepView, analysis: &SweepAnalysis) -> Option<Facts> {
    let (best, objective) = (sweep.best.as_ref()?, sweep.objective.as_ref()?);
    let mean = sweep.repeat.map(|seeds| format!("mean of {seeds} seeds"));
    let value = Cell::optional(best_value(best, objective)).note(mean.unwrap_or_default());
    let mut facts = Facts::new()
        .cell(&objective.metric, value)
        .cell("Beam", beams::link(cx, sweep, best.index));
    // Unlike `best.point`, a sample keeps the spelling of numbers.
    if let Some(sample) = analysis
        .samples
        .iter()
        .find(|sample| sample.index == best.index)
    {
        for (parameter, text) in analysis.parameters.iter().zip(&sample.point) {
            facts = facts.text(&parameter.name, text.as_deref().unwrap_or_default());
        }
    }
    Some(facts)
}
