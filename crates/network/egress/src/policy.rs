//! Decides which connections a sandbox may open.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::rc::Rc;

use prism_types::{EgressRule, is_private};
use tokio::sync::watch;

use crate::egress_proxy::ProxyHop;
use crate::model_origins::ModelOrigins;
use crate::namespace::{V4, V6};
use crate::placeholders::{Placeholders, ProxiedHost, is_public_name};
use crate::rules::Rules;
use crate::{Credential, IngressAccess, Settings};

const ADDRESSES_MAX: usize = 16_384;
const NAMES_PER_ADDRESS_MAX: usize = 16;
const REPORTED_DENIALS_MAX: usize = 4;
/// Runs keep many model streams open, and each of their HTTP and TLS buffers can grow to this size.
const METERED_BUFFER_MAX: usize = 32 << 10;

pub(crate) struct Policy {
    pub settings: Settings,
    pub models: ModelOrigins,
    rules: watch::Sender<Rc<Rules>>,
    /// The host names that the sandbox resolved, keyed by the addresses returned to it.
    resolved: RefCell<HashMap<IpAddr, Vec<String>>>,
    placeholders: RefCell<Placeholders>,
    refused: RefCell<BTreeSet<String>>,
    refusals_file: PathBuf,
}

/// A connection that is allowed.
#[derive(Clone)]
pub(crate) struct Route {
    /// The destination as seen from the host.
    pub to: SocketAddr,
    /// Whether the address itself is allowed, regardless of the host name in requests.
    pub allows_any_host: bool,
    /// The allowed host names that resolved to this address.
    pub names: Vec<String>,
    /// The proxy that carries TCP.
    pub proxy: Option<ProxyHop>,
    /// Whether `to` is a placeholder, because only the proxy can resolve the host.
    pub needs_proxy: bool,
    /// The model service that `to` stands for.
    pub service: Option<String>,
    /// The model APIs at this address and port.
    pub apis: Vec<usize>,
    /// Whether this address and port serve a host that only request rules allow.
    pub is_filtered: bool,
}

impl Route {
    /// Whether the relay must refuse traffic that does not name its host.
    pub(crate) fn is_guarded(&self) -> bool {
        self.is_filtered || !self.apis.is_empty()
    }

    /// Rules by host name do not apply, because a datagram does not identify the host it is for.
    pub(crate) fn carries_udp(&self) -> bool {
        self.allows_any_host && !self.needs_proxy && self.service.is_none() && !self.is_guarded()
    }

    /// The limit in bytes on each buffer of a proxied connection, if it differs from the default.
    pub(crate) fn buffer_max(&self) -> Option<usize> {
        (!self.apis.is_empty()).then_some(METERED_BUFFER_MAX)
    }
}

/// Whether an address belongs to this host or to one of its IPv6 /64 prefixes. Home and office
/// networks use public IPv6 addresses.
fn is_local(address: IpAddr) -> bool {
    let matches_interface = |local: &if_addrs::Interface| match (local.ip(), address) {
        (IpAddr::V6(local), IpAddr::V6(other)) => local.segments()[..4] == other.segments()[..4],
        (local, other) => local == other,
    };
    // A route can make addresses local that no interface has.
    let source = || {
        crate::udp::connected((address, 9).into())
            .as_ref()
            .ok()
            .map(UdpSocket::local_addr)?
            .ok()
    };
    if_addrs::get_if_addrs().map_or(true, |all| all.iter().any(matches_interface))
        || source().is_some_and(|source| source.ip() == address)
}

fn is_public(address: IpAddr) -> bool {
    !is_private(address) && !is_local(address)
}

impl Policy {
    pub(crate) fn new(settings: Settings, refusals_file: PathBuf) -> Self {
        let rules = Rules::new(&settings.allow, &settings.credentials);
        let models = settings.meter.as_ref().map(ModelOrigins::new);
        Self {
            rules: watch::Sender::new(Rc::new(rules)),
            models: models.unwrap_or_default(),
            settings,
            resolved: RefCell::default(),
            placeholders: RefCell::default(),
            refused: RefCell::default(),
            refusals_file,
        }
    }

    pub(crate) fn rules(&self) -> Rc<Rules> {
        Rc::clone(&self.rules.borrow())
    }

    pub(crate) fn replace_rules(&self, allow: &[EgressRule]) {
        let rules = Rules::new(allow, &self.settings.credentials);
        self.rules.send_replace(Rc::new(rules));
    }

    /// Completes when new rules no longer allow everything that `route` can carry.
    pub(crate) async fn revoked(&self, requested: SocketAddr, route: &Route) {
        let old = self.rules();
        let covers = |new: Route| {
            let keeps_filter = route.is_filtered
                && self
                    .rules()
                    .keeps_request_rules(&old, route.to, &route.names);
            new.allows_any_host
                || !route.allows_any_host
                    && route.names.iter().all(|name| new.names.contains(name))
                    && (!new.is_filtered || keeps_filter)
        };
        let mut changes = self.rules.subscribe();
        while changes.changed().await.is_ok() && self.route_tcp(requested).is_some_and(covers) {}
    }

    fn has_name(&self, name: &str) -> bool {
        self.rules().has_name(name) || self.models.has_name(name)
    }

    /// Whether a rule, secret or model API lists this name without a wildcard.
    pub(crate) fn has_exact_name(&self, name: &str) -> bool {
        self.rules().has_exact_name(name) || self.models.has_name(name)
    }

    /// Whether the sandbox may resolve a name. Queries for other names could exfiltrate data.
    pub(crate) fn may_look_up(&self, name: &str) -> bool {
        self.rules().allows_internet(None) || self.has_name(name)
    }

    /// Whether at least some traffic to a name is allowed by that name.
    fn reaches(&self, name: &str, port: u16) -> bool {
        let rules = self.rules();
        rules.allows_name(name, port)
            || rules.filters_name(name, port)
            || self.models.names(port).any(|origin| origin == name)
    }

    pub(crate) fn record_lookup(&self, name: &str, address: IpAddr) {
        let bypasses_proxy = self
            .settings
            .proxy
            .as_ref()
            .is_some_and(|proxy| proxy.excludes(name));
        if !bypasses_proxy && !self.has_name(name) {
            return;
        }
        // Exact names are dropped last, so that lookups under a wildcard cannot displace a guarded host.
        let mut resolved = self.resolved.borrow_mut();
        if resolved.len() >= ADDRESSES_MAX {
            resolved.retain(|_, names| names.first().is_some_and(|it| self.has_exact_name(it)));
            if resolved.len() >= ADDRESSES_MAX / 2 {
                resolved.clear();
            }
        }
        let names = resolved.entry(address).or_default();
        names.retain(|known| known != name);
        names.insert(0, name.to_owned());
        names.sort_by_key(|known| !self.has_exact_name(known));
        names.truncate(NAMES_PER_ADDRESS_MAX);
    }

    fn resolved_names(&self, address: IpAddr) -> Vec<String> {
        let resolved = self.resolved.borrow();
        resolved.get(&address).cloned().unwrap_or_default()
    }

    /// The guarded hosts that the node can resolve, unless one is known to be at `requested`.
    pub(crate) fn guarded_candidates(&self, requested: SocketAddr) -> Vec<String> {
        let (rules, port) = (self.rules(), requested.port());
        let names = self.models.names(port).chain(rules.filtered_names(port));
        let is_needed =
            |name: &&str| !self.may_proxy(name) || self.models.is_keyless_name(name, port);
        let names = Vec::from_iter(names.filter(is_needed).map(str::to_owned));
        let known = self.resolved_names(requested.ip());
        match known.iter().any(|name| names.contains(name)) {
            true => Vec::new(),
            false => names,
        }
    }

    /// Whether connections to a name may go through the egress proxy.
    pub(crate) fn may_proxy(&self, name: &str) -> bool {
        self.settings
            .proxy
            .as_ref()
            .is_some_and(|proxy| is_public_name(name) && !proxy.excludes(name))
    }

    /// Assigns a placeholder, unless the node resolved the name to a private address.
    pub(crate) fn placeholder(&self, name: &str, found: &[IpAddr]) -> Option<IpAddr> {
        found.iter().copied().all(is_public).then(|| {
            self.placeholders.borrow_mut().assign(ProxiedHost {
                name: name.to_owned(),
                address: found.first().copied(),
            })
        })
    }

    fn proxy_for(&self, to: SocketAddr) -> Option<ProxyHop> {
        let proxy = self
            .settings
            .proxy
            .as_ref()
            .filter(|_| is_public(to.ip()))?;
        let resolved = self.resolved.borrow();
        if resolved
            .get(&to.ip())
            .into_iter()
            .flatten()
            .any(|name| proxy.excludes(name))
        {
            return None;
        }
        match to.ip() {
            IpAddr::V4(address) => proxy.hop(&address.to_string(), to.port()),
            IpAddr::V6(address) => proxy.hop(&format!("[{address}]"), to.port()),
        }
    }

    fn route_by_name(&self, host: ProxiedHost, requested: SocketAddr) -> Option<Route> {
        let (name, port) = (host.name, requested.port());
        let allows_any_host = self.rules().allows_internet(Some(port));
        if !allows_any_host && !self.reaches(&name, port) {
            self.record_denial(format!("{name}:{port}"));
            return None;
        }
        let proxy = self.settings.proxy.as_ref()?.hop(&name, port);
        if proxy.is_none() && host.address.is_none() {
            self.record_denial(format!(
                "{name}:{port} (the node cannot resolve it and has no proxy for this port)"
            ));
            return None;
        }
        let to = SocketAddr::new(host.address.unwrap_or(requested.ip()), port);
        Some(Route {
            proxy,
            needs_proxy: host.address.is_none(),
            ..self.direct_route(to, allows_any_host, vec![name])
        })
    }

    fn direct_route(&self, to: SocketAddr, allows_any_host: bool, names: Vec<String>) -> Route {
        let rules = self.rules();
        let has_filtered_name = names.iter().any(|it| rules.filters_name(it, to.port()));
        Route {
            to,
            allows_any_host,
            is_filtered: !allows_any_host && (has_filtered_name || rules.filters_address(to)),
            apis: self.models.at(to, &names),
            names,
            proxy: None,
            needs_proxy: false,
            service: None,
        }
    }

    /// Returns the route to a destination, or `None` if the rules deny it.
    pub(crate) fn route(&self, requested: SocketAddr) -> Option<Route> {
        self.unless_around_meter(self.route_with(requested, None)?)
    }

    /// As [`Self::route`], but the service proxy's listeners can count as public.
    pub(crate) fn route_tcp(&self, requested: SocketAddr) -> Option<Route> {
        self.unless_around_meter(self.route_with(requested, self.settings.ingress.as_ref())?)
    }

    /// Denies a route that reaches a model server without a key, although it names no API: another
    /// name behind the egress proxy, or another address of the node that the server runs on.
    fn unless_around_meter(&self, route: Route) -> Option<Route> {
        let (address, port) = (route.to.ip(), route.to.port());
        let is_at_name = || {
            let names = self.resolved_names(address);
            names.iter().any(|it| self.models.is_keyless_name(it, port))
        };
        let is_node = |it: IpAddr| it.is_loopback() || it.is_unspecified() || is_local(it);
        let is_on_node = || self.models.keyless_addresses(port).any(is_node) && is_node(address);
        if route.apis.is_empty() && (is_at_name() || is_on_node()) {
            let to = route.to;
            self.record_denial(format!("{to} (a model API is reachable only by its URL)"));
            return None;
        }
        Some(route)
    }

    fn route_with(&self, requested: SocketAddr, ingress: Option<&IngressAccess>) -> Option<Route> {
        if let Some(host) = self.placeholders.borrow().get(requested.ip()) {
            return self.route_by_name(host, requested);
        }
        if let Some(service) = self.models.service_at(requested.ip()) {
            // The service network decides which of the service's ports the run may reach.
            return Some(Route {
                service: Some(service.to_owned()),
                ..self.direct_route(requested, true, Vec::new())
            });
        }
        let address = match requested.ip().to_canonical() {
            address if address == V4.host => Ipv4Addr::LOCALHOST.into(),
            address if address == V6.host => Ipv6Addr::LOCALHOST.into(),
            address => address,
        };
        let to = SocketAddr::new(address, requested.port());
        let rules = self.rules();
        let mut names = self.resolved_names(requested.ip().to_canonical());
        let known_as = names
            .first()
            .map_or(String::new(), |name| format!("{name} at "));
        names.retain(|name| self.reaches(name, to.port()));
        let is_open = rules.allows_address(to);
        let is_listed = is_open || rules.filters_address(to) || !self.models.at(to, &[]).is_empty();
        let allows_any_host =
            is_open || rules.allows_internet(Some(to.port())) && (!is_listed || is_public(address));
        if !allows_any_host && !is_listed && names.is_empty() {
            self.record_denial(format!("{known_as}{to}"));
        } else if !is_listed && !is_public(address) && !ingress.is_some_and(|it| it.admits(to)) {
            self.record_denial(format!(
                "{known_as}{to} (a private or local address must be listed explicitly)"
            ));
        } else {
            return Some(Route {
                proxy: self.proxy_for(to),
                ..self.direct_route(to, allows_any_host, names)
            });
        }
        None
    }

    /// Whether the rules allow any traffic on this route, and no secret needs adding to it.
    pub(crate) fn is_unrestricted(&self, route: &Route) -> bool {
        let has_secret = |name: &String| self.credentials(route, name).next().is_some();
        route.allows_any_host && !route.is_guarded() && !route.names.iter().any(has_secret)
    }

    /// Returns a host's credentials, but only if the route's address was resolved from that host's name.
    pub(crate) fn credentials<'a>(
        &'a self,
        route: &'a Route,
        host: &'a str,
    ) -> impl Iterator<Item = &'a Credential> {
        let is_for = move |rule: &EgressRule| {
            rule.has_name(host)
                && rule.has_port(route.to.port())
                && route.names.iter().any(|name| name == host)
        };
        self.settings
            .credentials
            .iter()
            .filter(move |credential| is_for(&credential.host))
    }

    pub(crate) fn record_denial(&self, description: String) {
        let mut refused = self.refused.borrow_mut();
        // A missing file means that the earlier denials were reported when a command exited.
        if !self.refusals_file.exists() {
            refused.clear();
        }
        if refused.len() < REPORTED_DENIALS_MAX
            && refused.insert(
                description
                    .chars()
                    .filter(|c| !c.is_control())
                    .take(160)
                    .collect(),
            )
        {
            // The file is only a diagnostic hint.
            let _ = std::fs::write(
                &self.refusals_file,
                Vec::from_iter(refused.iter().cloned()).join(", "),
            );
        }
    }
}
