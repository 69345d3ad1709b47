//! Tables of workloads and their instances.

use prism_api::{InstanceView, WorkloadView};
use serde_json::Value;

use crate::exit::Failure;
use crate::output::{CliOutput, Column, Format, Table, human};
use crate::server::{now, typed, typed_all};

pub(super) fn listing(items: &[Value]) -> Result<Table, Failure> {
    let mut table = Table::new([
        ("name", Column::Cut),
        ("status", Column::Whole),
        ("ready", Column::Right),
        ("revision", Column::Right),
        ("restarts", Column::Right),
        ("age", Column::ExtraRight),
        ("namespace", Column::Extra),
        ("kind", Column::Extra),
        ("owner", Column::Extra),
    ]);
    for view in typed_all::<WorkloadView>(items)? {
        let restarts: u64 = view.instances.iter().map(|i| u64::from(i.restarts)).sum();
        table.row([
            view.name,
            view.status.to_string(),
            format!("{}/{}", view.ready, view.replicas),
            view.revision.to_string(),
            restarts.to_string(),
            human::age(view.created, now()),
            view.namespace,
            view.kind,
            view.owner.unwrap_or_default(),
        ]);
    }
    Ok(table)
}

/// Renders one workload in the selected format.
pub(super) fn details(answer: &Value, out: &CliOutput) -> Result<String, Failure> {
    if out.format != Format::Table {
        return Ok(out.shown(answer, Table::fields));
    }
    let view: WorkloadView = typed(answer)?;
    let mut text = out.rendered(&fields(&view));
    if !view.instances.is_empty() {
        text.push('\n');
        text.push_str(&out.rendered(&instances(&view.instances)));
    }
    Ok(text)
}

fn fields(view: &WorkloadView) -> Table {
    let mut table = Table::fields();
    table.row(["id", &view.id.to_string()]);
    table.row(["name", &view.name]);
    table.row(["namespace", &view.namespace]);
    if let Some(owner) = &view.owner {
        table.row(["owner", owner]);
    }
    table.row(["kind", &view.kind]);
    table.row(["status", &view.status.to_string()]);
    if let Some(message) = &view.message {
        table.row(["why", message]);
    }
    table.row(["revision", &view.revision.to_string()]);
    let ready = format!(
        "{}/{} ({} up to date)",
        view.ready, view.replicas, view.up_to_date
    );
    table.row(["ready", &ready]);
    table.row(["cpu", &view.resources.cpu.to_string()]);
    table.row(["memory", &human::size(view.resources.memory.0)]);
    let labels: Vec<String> = view
        .labels
        .iter()
        .map(|(k, v)| format!("{k}={v}"))
        .collect();
    if !labels.is_empty() {
        table.row(["labels", &labels.join(", ")]);
    }
    table.row(["created", &human::moment(view.created)]);
    table.row(["updated", &human::moment(view.updated)]);
    table
}

fn instances(all: &[InstanceView]) -> Table {
    let mut table = Table::new([
        ("slot", Column::Right),
        ("revision", Column::Right),
        ("status", Column::Whole),
        ("health", Column::Whole),
        ("restarts", Column::Right),
        ("node", Column::Cut),
        ("age", Column::ExtraRight),
        ("id", Column::Extra),
        ("why", Column::Cut),
    ]);
    for instance in all {
        let restart = instance
            .next_restart
            .map(|at| format!("next start at {}", human::moment(at)));
        let last_exit = instance
            .last_exit
            .as_ref()
            .filter(|exit| instance.message.as_ref() != Some(&exit.message))
            .map(|exit| format!("last exit: {}", exit.message));
        let why: Vec<String> = instance
            .message
            .clone()
            .into_iter()
            .chain(last_exit)
            .chain(restart)
            .collect();
        table.row_in_full([
            instance.slot.to_string(),
            instance.revision.to_string(),
            instance.status.to_string(),
            instance.health.to_string(),
            instance.restarts.to_string(),
            instance.node.clone().unwrap_or_default(),
            human::age(instance.created, now()),
            instance.id.to_string(),
            why.join("; "),
        ]);
    }
    table
}
