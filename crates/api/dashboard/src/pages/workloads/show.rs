//! A workload's page: its addresses, last deploy, instances, settings, history and metrics.

use askama::Template;
use prism_api::{AppView, Op, ReplicaState, WorkloadState, WorkloadView, routes};

use super::context::ManagedWorkload;
use super::failure::FailurePanel;
use super::settings::Settings;
use super::summary::Summary;
use super::{cells, history, instances, list, metrics, workload_url};
use crate::api::PageRequest;
use crate::pages::deploy::redeploy::Redeploy;
use crate::pages::model_calls::ModelSection;
use crate::ui::{Action, Explain, Facts, Layout, Table, Tabs};
use crate::{PageContext, PageResult};

#[derive(Template)]
#[template(path = "workloads/show.html")]
struct WorkloadPage {
    summary: Summary,
    failure: Option<FailurePanel>,
    explain: Explain,
    is_building: bool,
    redeploy: Redeploy,
    /// Why a push was not deployed.
    push_error: Option<String>,
    stale_secrets: String,
    overrides: Option<(String, Action)>,
    scale: Action,
    instances: Table,
    /// The app's other workloads.
    members: Option<Table>,
    settings: Settings,
    history: Table,
    windows: Tabs,
    usage: Facts,
    /// Rendered and escaped HTML.
    charts: Vec<String>,
    models: ModelSection,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let workload = ManagedWorkload::fetch(&cx).await?;
    let (view, id) = (&workload.view, workload.view.id.to_string());
    let app = fetch_app(&cx, &workload).await?;
    let own_app = app.as_ref().filter(|app| app.name == view.name);
    let revisions = routes::WorkloadRevisions.at(id.as_str()).call(&cx).await?;
    let measured = routes::WorkloadMetricsGet
        .at(id.as_str())
        .forward(&cx, &["window"])
        .call(&cx)
        .await?;
    let mut redeploy = Redeploy::fetch(&cx, own_app).await?;
    let layout = layout(&cx, &workload, redeploy.button.take());
    let page = WorkloadPage {
        summary: Summary::of_workload(&cx, &workload, &revisions.items),
        failure: FailurePanel::fetch(&cx, &workload).await,
        explain: match is_waiting(view) {
            true => Explain::new(&routes::WorkloadExplain.at(id.as_str()).call(&cx).await?),
            false => Explain::default(),
        },
        is_building: own_app.is_some_and(|app| app.deploying),
        redeploy,
        push_error: own_app.and_then(push_error),
        stale_secrets: view.stale_secrets.join(", "),
        overrides: overrides(&cx, &workload),
        scale: workload
            .action(&cx, Op::WorkloadScale, "Scale", "/scale")
            .number("replicas", "Replicas", view.replicas),
        instances: instances::fetch_table(&cx, view).await?,
        members: own_app.and_then(|app| list::members(&cx, app)),
        settings: Settings::new(&cx, &workload, app.as_ref()),
        history: history::table(&cx, &workload, &revisions.items),
        windows: metrics::windows(&cx),
        usage: metrics::summary(&measured),
        charts: metrics::charts(&measured, cx.time_zone()),
        models: ModelSection::fetch(&cx, &id).await,
    };
    layout.render(&cx, &page)
}

async fn fetch_app(cx: &PageContext, workload: &ManagedWorkload) -> PageResult<Option<AppView>> {
    let Some(name) = &workload.source.app else {
        return Ok(None);
    };
    let request = routes::AppGet.at(name);
    request
        .query("namespace", &workload.view.namespace)
        .optional(cx)
        .await
}

/// Whether an instance waits for a node, or the workload for something else.
pub(super) fn is_waiting(workload: &WorkloadView) -> bool {
    let mut states = workload.instances.iter().map(|it| it.status);
    workload.waiting.is_some()
        || workload.status == WorkloadState::Pending
        || workload.removal_error().is_some()
        || states.any(|it| matches!(it, ReplicaState::Pending | ReplicaState::Disconnected))
}

/// `last_error` falls back to a failed rollout, which the page shows already.
fn push_error(app: &AppView) -> Option<String> {
    let mut failures = app
        .workloads
        .iter()
        .filter_map(|it| it.rollout.failure.as_ref());
    let error = app.last_error.clone()?;
    (!failures.any(|it| error.ends_with(&it.message))).then_some(error)
}

fn overrides(cx: &PageContext, workload: &ManagedWorkload) -> Option<(String, Action)> {
    let fields = cells::excerpt(&workload.source.overrides.join(", "));
    let (text, label) = match workload.view.stack {
        _ if fields.is_empty() => return None,
        Some(_) => (
            format!(
                "Each deploy keeps these edits in place of the Compose file's values: {fields}."
            ),
            "Forget the edits",
        ),
        None => (
            format!(
                "These settings were rolled back, and the next deploy applies them again: {fields}."
            ),
            "Keep the running values",
        ),
    };
    let mut action = workload.action(cx, Op::WorkloadEdit, label, "/forget");
    // Every edit gives the workload the current values of its secrets.
    if !workload.view.stale_secrets.is_empty() {
        action =
            action.confirm("This also restarts the workload with its changed secrets. Continue?");
    } else if workload.view.stack.is_some() {
        action = action.confirm("Let the next deploy return to the Compose file's values?");
    }
    Some((text, action.hidden("etag", workload.view.tag())))
}

fn layout(cx: &PageContext, workload: &ManagedWorkload, redeploy: Option<Action>) -> Layout {
    let (view, name) = (&workload.view, &workload.view.name);
    let action = |op: Op, label: &str, suffix: &str| workload.action(cx, op, label, suffix);
    let restart = action(Op::WorkloadRestart, "Restart", "/restart");
    let stop = action(Op::WorkloadStop, "Stop", "/stop");
    let delete = action(Op::WorkloadDelete, "Delete", "/delete").with_impact(cx, view.id);
    let redeploy = redeploy.map(|it| it.when(workload.allows(cx, Op::AppDeployStart)));
    redeploy
        .into_iter()
        .fold(Layout::new(name), Layout::action)
        .link("All logs", workload_url(cx, view, "/logs"))
        .badge(cells::state(view))
        .action(action(Op::WorkloadStart, "Start", "/start").primary())
        .action(restart.confirm(format!("Replace every instance of {name}?")))
        .action(stop.confirm(format!("Stop every instance of {name}?")))
        .action(delete.confirm(format!("Delete {name} and its logs? Its volumes are kept.")))
        .live("workloads")
        .asset("css/workloads.css")
        .asset("js/chart.js")
}
