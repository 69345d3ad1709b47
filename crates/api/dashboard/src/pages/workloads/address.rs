//! The addresses at which a browser reaches a workload.

use std::net::IpAddr;

use prism_api::{PublishedPortView, RouteView, WorkloadView};
use prism_app::WEB_PORTS;
use prism_spec::APP_ORIGIN_LABEL;

use crate::PageContext;
use crate::ui::Cell;

/// Maximum number of addresses in a summary. The table of routes and ports has the others.
const SUMMARY_MAX: usize = 3;

/// The first addresses of the workloads, with routes before ports.
pub(crate) fn summary(cx: &PageContext, workloads: &[&WorkloadView]) -> Vec<Cell> {
    let routes = workloads.iter().flat_map(|it| it.routes.iter().map(route));
    let ports = workloads.iter().flat_map(|workload| {
        let all = workload.published.iter();
        all.map(|it| port(cx, workload, it))
    });
    routes.chain(ports).take(SUMMARY_MAX).collect()
}

pub(super) fn route(route: &RouteView) -> Cell {
    let is_tls = route.tls != "off";
    let ports = route.node_ports.iter().flatten().copied();
    // Nodes do not report which listener has TLS. By convention its port is the higher one.
    let port = if is_tls { ports.max() } else { ports.min() };
    let url = origin(&route.host, port, is_tls) + route.path.trim_end_matches('/');
    let cell = match route.host.starts_with('*') {
        true => Cell::text(url),
        false => Cell::link(&url, url.clone()),
    };
    cell.note(route.login_note().trim())
}

pub(super) fn port(cx: &PageContext, workload: &WorkloadView, port: &PublishedPortView) -> Cell {
    let address = port.address.parse::<IpAddr>().ok();
    let is_everywhere = address.is_some_and(|it| it.is_unspecified());
    let is_local = workload.cluster.is_none();
    let host = match is_everywhere && is_local {
        true => cx.host(),
        false => port.address.as_str(),
    };
    let is_reachable = is_local && (port.public || is_loopback(cx.host()));
    let is_web = workload.labels.contains_key(APP_ORIGIN_LABEL) || WEB_PORTS.contains(&port.port);
    if is_reachable && is_web && port.protocol == "tcp" {
        let url = origin(host, Some(port.node_port), port.port == 443);
        return Cell::link(&url, url.clone());
    }
    let text = format!("{}:{}/{}", bracketed(host), port.node_port, port.protocol);
    Cell::text(text).note(if port.public { "" } else { "only on the node" })
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

fn bracketed(host: &str) -> String {
    match host.contains(':') {
        true => format!("[{host}]"),
        false => host.to_owned(),
    }
}

fn origin(host: &str, port: Option<u16>, is_tls: bool) -> String {
    let (scheme, usual) = if is_tls { ("https", 443) } else { ("http", 80) };
    match port.filter(|port| *port != usual) {
        Some(port) => format!("{scheme}://{}:{port}", bracketed(host)),
        None => format!("{scheme}://{}", bracketed(host)),
    }
}
