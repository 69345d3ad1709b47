//! A stack's page: its addresses, last deploy, failures, services and source.

use askama::Template;
use prism_api::{Op, ServiceView, StackView, WorkloadState, WorkloadView, routes};
use prism_types::Right;

use super::{readiness, stack_url};
use crate::pages::workloads::{
    FailurePanel, ManagedWorkload, Section, Summary, address, cells, instance_url, network,
    workload_url,
};
use crate::ui::{Action, Badge, Cell, Column, Facts, Layout, Table, Tone};
use crate::{PageContext, PageResult};

/// Each panel reads a log, so only the first failing services get one.
const FAILURES_MAX: usize = 3;
/// Each link to a form needs a request. The other services have that link on their own page.
const EDIT_LINKS_MAX: usize = 32;

#[derive(Template)]
#[template(path = "stacks/show.html")]
struct StackPage {
    summary: Summary,
    message: Option<String>,
    /// Whether the message reports progress instead of a problem.
    is_starting: bool,
    last_error: Option<String>,
    deploying: bool,
    failures: Vec<FailurePanel>,
    services: Table,
    endpoints: Table,
    source: Facts,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let stack = routes::StackGet.at(cx.param("name")).call(&cx).await?;
    let workloads = Vec::from_iter(stack.services.iter().map(|service| &service.workload));
    let page = StackPage {
        summary: summary(&cx, &stack, &workloads),
        message: stack.message.clone(),
        is_starting: matches!(
            stack.status,
            WorkloadState::Pending | WorkloadState::Starting | WorkloadState::Updating
        ),
        last_error: stack.last_error.clone(),
        deploying: stack.deploying,
        failures: failures(&cx, &workloads).await?,
        services: services(&cx, &stack).await?,
        endpoints: network::table(&cx, &workloads),
        source: source(&stack),
    };
    layout(&cx, &stack).render(&cx, &page)
}

fn layout(cx: &PageContext, stack: &StackView) -> Layout {
    let action = |op: Op, label: &str, suffix: &str| {
        Action::new(cx, op, label, stack_url(cx, stack, suffix))
            .within(cx, &stack.namespace)
            .when(stack.status != WorkloadState::Deleting)
    };
    let redeploy = action(Op::StackRedeploy, "Redeploy", "/redeploy")
        .confirm(format!("Deploy the latest commit of {}?", stack.name))
        .needing(cx, Some(&[Right::Git]))
        .when(stack.git.is_some() && stack.cluster.is_none());
    let delete = action(Op::StackDelete, "Delete", "/delete")
        .with_impact(cx, &stack.name)
        .confirm(format!(
            "Delete {} with its services and secrets? Its volumes are kept.",
            stack.name
        ));
    Layout::new(&stack.name)
        .badge(Badge::state(stack.status))
        .link("All logs", stack_url(cx, stack, "/logs"))
        .action(redeploy)
        .action(delete)
        .live("stacks workloads")
        .asset("css/workloads.css")
}

fn summary(cx: &PageContext, stack: &StackView, workloads: &[&WorkloadView]) -> Summary {
    let has_failed = workloads.iter().any(|it| it.rollout.failure.is_some());
    let result = match stack.settled {
        _ if has_failed || stack.last_error.is_some() => Badge::new("Failed", Tone::Bad),
        true => Badge::new("Succeeded", Tone::Good),
        false => Badge::new("In progress", Tone::Active),
    };
    let mut facts = Facts::new()
        .cell("Services ready", readiness(stack))
        .cell("Last deploy", Cell::badge(result))
        .text("Version", stack.version)
        .cell("When", Cell::ago(cx, stack.updated))
        .text("By", stack.author.as_deref().unwrap_or_default());
    if let Some(git) = &stack.git {
        facts = facts.cell("Commit", Cell::code(cells::commit(&git.commit)));
    }
    Summary {
        addresses: address::summary(cx, workloads),
        facts,
        rollback: None,
    }
}

async fn failures(cx: &PageContext, workloads: &[&WorkloadView]) -> PageResult<Vec<FailurePanel>> {
    let is_failing = |it: &&&WorkloadView| {
        it.rollout.failure.is_some()
            || matches!(it.status, WorkloadState::Degraded | WorkloadState::Failed)
    };
    let mut panels = Vec::new();
    for &view in workloads.iter().filter(is_failing).take(FAILURES_MAX) {
        let workload = ManagedWorkload::of(cx, view.clone()).await?;
        if let Some(mut panel) = FailurePanel::fetch(cx, &workload).await {
            panel.rollback = workload.default_rollback(cx);
            panels.push(panel);
        }
    }
    Ok(panels)
}

fn source(stack: &StackView) -> Facts {
    let facts = match &stack.git {
        Some(git) => Facts::new()
            .text("Repository", &git.url)
            .text(
                "Reference",
                git.reference.as_deref().unwrap_or("Default branch"),
            )
            .text("Files", git.files.join(", "))
            .text("Profiles", git.profiles.join(", ")),
        None => Facts::new().text("Files", "Uploaded"),
    };
    facts
        .text("Directory", stack.directory.as_deref().unwrap_or_default())
        .text("Engine", stack.engine.as_str())
        .text("Cluster", stack.cluster.as_deref().unwrap_or_default())
        .text("Namespace", &stack.namespace)
        .text("Labels", cells::labels(&stack.labels))
}

async fn services(cx: &PageContext, stack: &StackView) -> PageResult<Table> {
    let columns = vec![
        Column::text("Service"),
        Column::text("State"),
        Column::text("Ready"),
        Column::text("Image").secondary(),
        Column::text("Updated").secondary(),
        Column::text("Output"),
        Column::text("Settings"),
        Column::wide("Message").secondary(),
    ];
    let mut table = Table::new(cx, "Services", columns);
    for (index, service) in stack.services.iter().enumerate() {
        let mut settings = Cell::empty();
        if index < EDIT_LINKS_MAX {
            let workload = ManagedWorkload::of(cx, service.workload.clone()).await?;
            if Section::Variables.is_offered(cx, &workload) {
                let url = workload_url(cx, &workload.view, &Section::Variables.suffix());
                let is_edited = !workload.source.overrides.is_empty();
                settings =
                    Cell::link("Edit", url).note(if is_edited { "overrides the file" } else { "" });
            }
        }
        table.row(service.workload.id, row(cx, service, settings));
    }
    Ok(table)
}

fn row(cx: &PageContext, service: &ServiceView, settings: Cell) -> Vec<Cell> {
    let workload = &service.workload;
    let state = match service.completed {
        true => Badge::new("Completed", Tone::Good),
        false => cells::state(workload),
    };
    // The API lists instances with problems first.
    let instance = workload.instances.iter().find(|it| it.node_id.is_some());
    let logs = instance.map(|instance| instance_url(cx, workload, "logs", instance.id));
    vec![
        Cell::link(&service.name, workload_url(cx, workload, "")),
        Cell::badge(state),
        cells::readiness(workload),
        Cell::optional(workload.image.as_deref().map(cells::image_name)),
        Cell::ago(cx, workload.updated),
        logs.map_or_else(Cell::empty, |url| Cell::link("Logs", url)),
        settings,
        cells::problem(workload),
    ]
}
