//! A workload's page: state, rollout, instances, endpoints and history.

use askama::Template;
use prism_api::{Op, WorkloadState, WorkloadView, routes};

use super::{cells, history, instance_url, instances, metrics, network, workload_url};
use crate::api::PageRequest;
use crate::pages::model_calls::ModelSection;
use crate::ui::{Action, Cell, Explain, Facts, Layout, Table, Tabs};
use crate::{PageContext, PageResult};

#[derive(Template)]
#[template(path = "workloads/show.html")]
struct WorkloadPage {
    explain: Explain,
    failure: Option<String>,
    failure_log: Option<String>,
    stale_secrets: String,
    facts: Facts,
    scale: Action,
    instances: Table,
    models: ModelSection,
    endpoints: Option<Table>,
    history: Table,
    windows: Tabs,
    usage: Facts,
    /// Rendered and escaped HTML.
    charts: Vec<String>,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let workload = routes::WorkloadGet.at(cx.param("name")).call(&cx).await?;
    let id = workload.id.to_string();
    let explanation = routes::WorkloadExplain.at(id.as_str()).call(&cx).await?;
    let revisions = routes::WorkloadRevisions.at(id.as_str()).call(&cx).await?;
    let instances = instances::fetch_table(&cx, &workload).await?;
    let measured = routes::WorkloadMetricsGet
        .at(id.as_str())
        .forward(&cx, &["window"])
        .call(&cx)
        .await?;
    let models = ModelSection::fetch(&cx, &id).await;
    let failure = workload.rollout.failure.as_ref();
    let page = WorkloadPage {
        explain: Explain::new(&explanation),
        failure: failure
            .map(|failure| format!("Revision {} failed: {}", failure.revision, failure.message)),
        failure_log: failure
            .and_then(|failure| failure.instance)
            .map(|instance| instance_url(&cx, &workload, "logs", instance)),
        stale_secrets: workload.stale_secrets.join(", "),
        facts: facts(&cx, &workload),
        scale: Action::new(
            &cx,
            Op::WorkloadScale,
            "Scale",
            workload_url(&cx, &workload, "/scale"),
        )
        .number("replicas", "Replicas", workload.replicas)
        .when(!workload.per_node && workload.status != WorkloadState::Deleting),
        instances,
        windows: metrics::windows(&cx),
        usage: metrics::summary(&measured),
        charts: metrics::charts(&measured, cx.time_zone()),
        models,
        endpoints: network::table(&cx, &[&workload]),
        history: history::table(&cx, &workload, &revisions.items),
    };
    layout(&cx, &workload).render(&cx, &page)
}

fn layout(cx: &PageContext, workload: &WorkloadView) -> Layout {
    let name = &workload.name;
    let action = |op: Op, label: &str, suffix: &str, applies: bool| {
        Action::new(cx, op, label, workload_url(cx, workload, suffix))
            .within(cx, &workload.namespace)
            .when(applies && workload.status != WorkloadState::Deleting)
    };
    let restart = action(
        Op::WorkloadRestart,
        "Restart",
        "/restart",
        !workload.stopped,
    );
    let stop = action(Op::WorkloadStop, "Stop", "/stop", !workload.stopped);
    let delete = action(Op::WorkloadDelete, "Delete", "/delete", true).with_impact(cx, workload.id);
    Layout::new(name)
        .subtitle(workload.id)
        .link("All logs", workload_url(cx, workload, "/logs"))
        .badge(cells::state(workload))
        .action(action(Op::WorkloadStart, "Start", "/start", workload.stopped).primary())
        .action(restart.confirm(format!("Replace every instance of {name}?")))
        .action(stop.confirm(format!("Stop every instance of {name}?")))
        .action(delete.confirm(format!("Delete {name} and its logs? Its volumes are kept.")))
        .live("workloads")
        .asset("js/chart.js")
}

fn facts(cx: &PageContext, workload: &WorkloadView) -> Facts {
    let scaling = match &workload.scale {
        Some(scale) => format!("{} to {} replicas", scale.min, scale.max),
        None if workload.per_node => "One replica on each node".to_owned(),
        None => String::new(),
    };
    let progress = format!(
        "{} of {} up to date",
        workload.up_to_date, workload.replicas
    );
    let facts = Facts::new()
        .cell("Ready", cells::readiness(workload))
        .cell(
            "Rollout",
            Cell::state(workload.rollout.phase).note(progress),
        )
        .cell("Last progress", Cell::ago(cx, workload.rollout.progressed))
        .text("Waiting", workload.waiting.as_deref().unwrap_or_default())
        .text("Revision", workload.revision)
        .text("Scaling", scaling)
        .text("Kind", &workload.kind)
        .text("Image", workload.image.as_deref().unwrap_or_default())
        .text("Each instance", cells::resources(&workload.resources))
        .text("DNS name", workload.dns_name.as_deref().unwrap_or_default())
        .text("Namespace", &workload.namespace)
        .text("Owner", workload.owner.as_deref().unwrap_or_default())
        .text("Labels", cells::labels(&workload.labels))
        .cell("Created", Cell::time(cx, workload.created));
    let facts = instances::add_guest_facts(facts, &workload.instances);
    match &workload.stack {
        Some(stack) => {
            let url = cx.url_in(&format!("/ui/stacks/{stack}"), &workload.namespace);
            facts.cell("Stack", Cell::link(stack, url))
        }
        None => facts,
    }
}
