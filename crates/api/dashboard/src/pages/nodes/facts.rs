//! Formats a node's resources, host details and drivers.

use prism_api::NodeView;

use crate::ui::{Badge, Cell, Column, Facts, Table, Tone};
use crate::{PageContext, format};

/// Conditions that block scheduling on the node, apart from its lease.
pub(super) fn restriction(node: &NodeView) -> Option<&'static str> {
    match &node.drain {
        Some(drain) if drain.phase == "done" => Some("Drained"),
        Some(_) => Some("Draining"),
        None if node.cordoned => Some("Cordoned"),
        None if node.failing.is_some() => Some("Failing tasks"),
        None => node.readings.as_ref()?.pressure.then_some("Under pressure"),
    }
}

pub(super) fn count(count: Option<u32>) -> Cell {
    count.map_or_else(Cell::empty, |count| Cell::count(u64::from(count)))
}

/// A meter for CPUs or GPUs, given in thousandths.
pub(crate) fn unit_meter(used: u32, total: u32) -> Cell {
    let (used, total) = (u64::from(used), u64::from(total));
    Cell::meter(
        used,
        total,
        format!("{} / {}", format::cpus(used), format::cpus(total)),
    )
}

pub(crate) fn byte_meter(used: u64, total: u64) -> Cell {
    Cell::meter(
        used,
        total,
        format!("{} / {}", format::bytes(used), format::bytes(total)),
    )
}

pub(super) fn resources(node: &NodeView) -> Facts {
    let (allocated, capacity) = (node.allocated, node.capacity);
    let mut facts = Facts::new()
        .cell(
            "CPUs allocated",
            unit_meter(allocated.cpu.0, capacity.cpu.0),
        )
        .cell(
            "Memory allocated",
            byte_meter(allocated.memory.0, capacity.memory.0),
        )
        .cell(
            "Disk allocated",
            byte_meter(allocated.disk.0, capacity.disk.0),
        );
    if capacity.gpu.0 > 0 {
        facts = facts.cell(
            "GPUs allocated",
            unit_meter(allocated.gpu.0, capacity.gpu.0),
        );
    }
    if node.gpus.is_some() {
        facts = facts.text("GPU models", node.gpu_summary());
    }
    let Some(readings) = &node.readings else {
        return facts;
    };
    if let Some(share) = readings.cpu {
        let percent = (share * 100.0).round() as u64;
        facts = facts.cell("CPU used", Cell::meter(percent, 100, format!("{percent}%")));
    }
    if let Some((used, total)) = readings.memory_used.zip(readings.memory_total) {
        facts = facts.cell("Memory used", byte_meter(used, total));
    }
    if let Some((used, total)) = readings.disk_used.zip(readings.disk_total) {
        facts = facts.cell("Disk used", byte_meter(used, total));
    }
    let load = readings
        .load
        .iter()
        .flatten()
        .map(|load| format!("{load:.2}"));
    facts.text("Load average", format::join(load))
}

pub(super) fn host(cx: &PageContext, node: &NodeView) -> Facts {
    let labels = node
        .labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    let mut facts = Facts::new()
        .cell("Last heartbeat", Cell::ago(cx, node.last_heartbeat))
        .cell("Connected", Cell::time(cx, node.connected))
        .text(
            "Round trip",
            node.rtt_ms
                .map(|ms| format!("{ms:.1} ms"))
                .unwrap_or_default(),
        )
        .text("Labels", format::join(labels));
    if let Some((handled, score)) = node.tasks_handled.zip(node.reliability) {
        facts = facts
            .text(
                "Tasks handled",
                format!("{handled} under the current leader"),
            )
            .text("Reliability", format!("{score:.2}"));
    }
    if let Some(pool) = &node.pool {
        facts = facts.cell(
            "Pool",
            Cell::link(pool, cx.url(&format!("/ui/pools/{pool}"))),
        );
    }
    if let Some(drain) = &node.drain {
        facts = facts.cell("Drain deadline", Cell::time(cx, drain.deadline));
    }
    let Some(host) = &node.facts else {
        return facts;
    };
    facts
        .text("Host name", &host.hostname)
        .text(
            "System",
            format!("{} {} {}", host.os, host.kernel, host.arch),
        )
        .text("Prism version", &host.version)
}

fn add_storage_pools(table: &mut Table, node: &NodeView) {
    for pool in node.storage_pools.iter().flatten() {
        let (free, total) = (
            format::bytes(pool.free_bytes),
            format::bytes(pool.total_bytes),
        );
        table.row(
            format!("pool-{}", pool.name),
            vec![
                Cell::text(format!("Storage pool {}", pool.name)),
                availability(true),
                Cell::text(format!("{free} free of {total}")),
            ],
        );
    }
}

pub(super) fn capabilities(cx: &PageContext, node: &NodeView) -> Table {
    let columns = vec![
        Column::text("Capability"),
        Column::text("State"),
        Column::wide("Details"),
    ];
    let mut table =
        Table::new(cx, "Capabilities", columns).empty("The node has reported no capabilities.");
    for driver in node.drivers.iter().flatten() {
        let privileged = driver.privileged.then_some("privileged instances allowed");
        let details = [
            driver.version.as_deref(),
            privileged,
            driver.emulated.then_some("emulated CPU"),
            driver.error.as_deref(),
        ];
        let monitors = driver.monitors.iter().map(String::as_str);
        let details = Cell::text(format::join(monitors.chain(details.into_iter().flatten())));
        table.row(
            format!("driver-{}", driver.kind),
            vec![
                Cell::text(format!("Kind {}", driver.kind)),
                availability(driver.available),
                details,
            ],
        );
    }
    add_storage_pools(&mut table, node);
    if let Some(host) = &node.facts {
        table.row(
            "plain",
            vec![
                Cell::text("Host access"),
                availability(
                    node.allow
                        .as_ref()
                        .map_or(host.allow_plain, |it| !it.is_empty()),
                ),
                Cell::text(format::join(node.allow.iter().flatten())),
            ],
        );
        table.row(
            "sandbox",
            vec![
                Cell::text("Sandbox features"),
                Cell::empty(),
                Cell::text(host.sandbox.join("; ")),
            ],
        );
    }
    table
}

fn availability(available: bool) -> Cell {
    Cell::badge(if available {
        Badge::new("Available", Tone::Good)
    } else {
        Badge::new("Unavailable", Tone::Muted)
    })
}
