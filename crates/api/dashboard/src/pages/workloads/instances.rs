//! The table of a workload's instances, and its log page.

use prism_api::{InstanceView, Op, Page, ReplicaState, WorkloadView, routes};
use prism_types::{Health, InstanceId, InstanceRole};

use super::{cells, instance_url, workload_url};
use crate::api::PageRequest;
use crate::pages::logs::{LogSource, viewer};
use crate::ui::{Cell, Column, Facts, Filters, Layout, Table, Tabs, Tone};
use crate::{PageContext, PageError, PageResult};

const FAILING_STATES: &str = "RESTARTING,DISCONNECTED,FAILED";

pub(super) async fn fetch_table(
    cx: &PageContext,
    workload: &WorkloadView,
) -> Result<Table, PageError> {
    let id = workload.id.to_string();
    let request = routes::WorkloadInstances
        .at(id.as_str())
        .forward(cx, &["state"]);
    Ok(table(cx, workload, request.paged(cx).call(cx).await?))
}

pub(super) fn table(cx: &PageContext, workload: &WorkloadView, page: Page<InstanceView>) -> Table {
    let columns = vec![
        Column::text("Instance"),
        Column::text("State"),
        Column::text("Health").secondary(),
        Column::number("Revision").secondary(),
        Column::text("Node").secondary(),
        Column::number("Restarts"),
        Column::number("Started").secondary(),
        Column::text("Output"),
        Column::text("Shell"),
        Column::wide("Message").secondary(),
    ];
    let tabs = Tabs::new("Instance states")
        .choice(cx, "All", "state", "")
        .choice(cx, "Waiting", "state", "PENDING,STARTING")
        .choice(cx, "Failing", "state", FAILING_STATES);
    let mut table = Table::new(cx, "Instances", columns)
        .filters(Filters::new(cx).tabs(tabs))
        .empty("No instances found.")
        .next(page.next);
    for instance in &page.items {
        table.row(instance.id, row(cx, workload, instance));
    }
    table
}

fn row(cx: &PageContext, workload: &WorkloadView, instance: &InstanceView) -> Vec<Cell> {
    let link = |label: &str, page: &str, available: bool| match available {
        true => Cell::link(label, instance_url(cx, workload, page, instance.id)),
        false => Cell::empty(),
    };
    let may_exec = cx.can_in(Op::WorkloadExecStart, &workload.namespace)
        && cx.has_rights(workload.required_rights.as_deref())
        && workload.cluster.is_none();
    let is_running = instance.status == ReplicaState::Running;
    let state = match instance.next_restart {
        Some(at) => Cell::state(instance.status).note(cx.ago(at)),
        None => Cell::state(instance.status),
    };
    // The last probe says nothing about an instance that has since stopped or disconnected.
    let health = match instance.health {
        Health::Unhealthy => Cell::text("Unhealthy").tone(Tone::Bad),
        Health::Healthy if is_running => Cell::text("Healthy").tone(Tone::Good),
        Health::Starting
            if is_running && instance.guest.as_ref().is_some_and(|guest| !guest.ready) =>
        {
            Cell::text("Booting").tone(Tone::Active)
        }
        Health::Starting if is_running => Cell::text("Checking").tone(Tone::Active),
        _ => Cell::empty(),
    };
    let last_exit = instance
        .last_exit
        .as_ref()
        .map(|exit| format!("Last exit: {}", exit.message));
    vec![
        Cell::text(title(instance)),
        state,
        health,
        Cell::text(instance.revision),
        cells::node(cx, instance.node_id, instance.node.as_deref()),
        Cell::count(u64::from(instance.restarts)),
        Cell::ago(cx, instance.started),
        link("Logs", "logs", instance.node_id.is_some()),
        link("Terminal", "terminal", is_running && may_exec),
        cells::message(instance.message.as_deref().or(last_exit.as_deref())),
    ]
}

pub(super) fn add_guest_facts(mut facts: Facts, instances: &[InstanceView]) -> Facts {
    for instance in instances {
        let Some(guest) = &instance.guest else {
            continue;
        };
        let label = |label: &str| match instances.len() {
            1 => label.to_owned(),
            _ => format!("{label} ({})", title(instance)),
        };
        facts = facts
            .text(label("Monitor"), guest.monitor_text())
            .text(label("Guest address"), guest.address_text())
            .text(label("SSH"), guest.ssh.as_deref().unwrap_or_default())
            .text(label("Disks"), guest.disk_text(crate::format::bytes));
    }
    facts
}

fn title(instance: &InstanceView) -> String {
    match instance.role {
        InstanceRole::Replica => format!("Replica {}", instance.slot),
        InstanceRole::Hook => "Update hook".to_owned(),
        InstanceRole::Prefetch => "Image fetch".to_owned(),
    }
}

/// The instance in the URL, or else the first one in the workload's view that `is_suitable`.
pub(crate) fn selected_instance(
    cx: &PageContext,
    workload: &WorkloadView,
    is_suitable: fn(&InstanceView) -> bool,
) -> Result<InstanceId, PageError> {
    if let Some(text) = cx.query("instance") {
        return text
            .parse()
            .map_err(|_| PageError::invalid("The instance in the URL is not an instance ID."));
    }
    let first = workload
        .instances
        .iter()
        .find(|instance| is_suitable(instance));
    first.map(|instance| instance.id).ok_or_else(|| {
        PageError::not_found(format!(
            "Workload {} has no running instance.",
            workload.name
        ))
    })
}

pub(super) async fn logs(cx: PageContext) -> PageResult {
    let workload = routes::WorkloadGet.at(cx.param("name")).call(&cx).await?;
    let selected = cx.query("instance").unwrap_or_default();
    let instance = workload
        .instances
        .iter()
        .find(|instance| instance.id.to_string() == selected);
    let id = workload.id.to_string();
    Layout::new(instance.map_or_else(
        || "Logs".to_owned(),
        |instance| format!("{} logs", title(instance)),
    ))
    .crumb(&workload.name, workload_url(&cx, &workload, ""))
    .subtitle(selected)
    .render(&cx, &viewer(&cx, &LogSource::Workload(&id), false)?)
}
