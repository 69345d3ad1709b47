//! Derives the requests that a workload's visitors send from its routes and published ports.

use prism_spec::{APP_ORIGIN_LABEL, InstanceSpec, RouteSpec, RouteTls};
use prism_types::{PageAccess, PageRequest, PortProtocol, PublishedPort};

/// The most pages that are requested from one instance.
pub const PAGES_MAX: usize = 8;

/// One request for each route, and one for the published `$PORT` of a deployed app. Other ports may
/// not speak HTTP. `health: none` turns the requests off, so a kind without that setting gets none.
pub fn page_requests(
    spec: &InstanceSpec,
    publish: &[PublishedPort],
    routes: &[RouteSpec],
    proxy_protocol: &[u16],
) -> Vec<PageRequest> {
    if spec.program().is_none_or(|it| it.ignore_image_health) {
        return Vec::new();
    }
    let published = app_port(spec, publish).map(|port| {
        let is_host_guessed = port.outside.ip().is_unspecified();
        PageRequest {
            access: PageAccess::Published,
            host: match is_host_guessed {
                true => format!("localhost:{}", port.outside.port()),
                false => port.outside.to_string(),
            },
            is_host_guessed,
            path: "/".to_owned(),
            port: port.inside,
            proxy_protocol: proxy_protocol.contains(&port.inside),
        }
    });
    let routed = routes.iter().map(|route| PageRequest {
        access: match route.tls {
            RouteTls::Off => PageAccess::Http,
            RouteTls::Auto | RouteTls::Secret { .. } => PageAccess::Https,
        },
        host: route.host.replace('*', "www"),
        is_host_guessed: route.host.starts_with('*'),
        path: route.path.clone(),
        port: route.port,
        proxy_protocol: proxy_protocol.contains(&route.port),
    });
    Vec::from_iter(published.into_iter().chain(routed).take(PAGES_MAX))
}

fn app_port<'a>(spec: &InstanceSpec, publish: &'a [PublishedPort]) -> Option<&'a PublishedPort> {
    spec.labels.get(APP_ORIGIN_LABEL)?;
    let inside: u16 = spec.env.get("PORT")?.parse().ok()?;
    publish
        .iter()
        .find(|port| port.inside == inside && port.protocol == PortProtocol::Tcp)
}
