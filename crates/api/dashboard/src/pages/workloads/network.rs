//! The table of routes and published ports.

use prism_api::{CertificateState, CertificateView, ListenerError, WorkloadView};

use super::{address, cells};
use crate::PageContext;
use crate::ui::{Cell, Column, Table, Tone};

/// Maximum number of rows shown, because a workload can publish thousands of ports.
const ROWS_MAX: usize = 100;

pub(crate) fn table(cx: &PageContext, workloads: &[&WorkloadView]) -> Table {
    let columns = vec![
        Column::text("Address"),
        Column::text("Target").secondary(),
        Column::text("Access").secondary(),
        Column::number("Listeners").secondary(),
        Column::wide("Problem"),
    ];
    let all: Vec<Vec<Cell>> = workloads
        .iter()
        .flat_map(|workload| rows(cx, workload))
        .collect();
    let total = all.len();
    let mut table =
        Table::new(cx, "Routes and ports", columns).empty("No host names or published ports.");
    for (index, row) in all.into_iter().take(ROWS_MAX).enumerate() {
        table.row(index, row);
    }
    match total > ROWS_MAX {
        true => table.total(total as u64),
        false => table,
    }
}

fn rows(cx: &PageContext, workload: &WorkloadView) -> Vec<Vec<Cell>> {
    let routes = workload.routes.iter().map(|route| {
        let tls = route.certificate.as_ref();
        vec![
            address::route(route),
            Cell::text(format!("{}:{}", workload.name, route.port)),
            tls.map_or_else(Cell::empty, |tls| certificate(cx, tls)),
            Cell::count(u64::from(route.listening)),
            problem(&route.errors, tls.and_then(|tls| tls.message.as_deref())),
        ]
    });
    let ports = workload.published.iter().map(|port| {
        vec![
            address::port(cx, workload, port),
            Cell::text(format!("{}:{}", workload.name, port.port)),
            Cell::text(if port.public { "Public" } else { "Node only" }),
            Cell::count(u64::from(port.listening)),
            problem(&port.errors, None),
        ]
    });
    routes.chain(ports).collect()
}

fn certificate(cx: &PageContext, certificate: &CertificateView) -> Cell {
    let cell = match certificate.state {
        CertificateState::Pending => Cell::text("Certificate pending").tone(Tone::Active),
        CertificateState::Ready => Cell::text("Certificate ready").tone(Tone::Good),
        CertificateState::Failed => Cell::text("Certificate failed").tone(Tone::Bad),
        CertificateState::SelfSigned => Cell::text("Self-signed certificate").tone(Tone::Warning),
    };
    match certificate.expires {
        Some(at) => cell.note(format!("until {}", cx.time(at))),
        None => cell,
    }
}

fn problem(errors: &[ListenerError], certificate_message: Option<&str>) -> Cell {
    let Some((first, others)) = errors.split_first() else {
        return cells::message(certificate_message);
    };
    let cell = Cell::text(format!(
        "{} on {}: {}",
        first.address, first.node, first.message
    ))
    .tone(Tone::Bad);
    match others.len() {
        0 => cell,
        more => cell.note(format!("and {more} more")),
    }
}
