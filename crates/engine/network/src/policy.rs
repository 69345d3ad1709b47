//! Decides which connections a sandbox may open.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::rc::Rc;

use prism_types::{Destination, EgressRule, is_private};
use tokio::sync::watch;

use crate::egress_proxy::ProxyHop;
use crate::namespace::{V4, V6};
use crate::placeholders::{Placeholders, ProxiedHost, is_public_name};
use crate::{Credential, Settings};

const ADDRESSES_MAX: usize = 16_384;
const NAMES_EACH_MAX: usize = 16;
const REFUSALS_TOLD: usize = 4;

pub(crate) struct Policy {
    pub settings: Settings,
    /// The current rules, including the hosts of credentials.
    rules: watch::Sender<Rc<[EgressRule]>>,
    /// The names of the rules that the run has looked up, by the addresses that it was told.
    resolved: RefCell<HashMap<IpAddr, Vec<String>>>,
    placeholders: RefCell<Placeholders>,
    refused: RefCell<BTreeSet<String>>,
    refusals_file: PathBuf,
}

/// A connection that is allowed.
#[derive(Clone)]
pub(crate) struct Route {
    /// As the host knows it.
    pub to: SocketAddr,
    /// Whether it is allowed by its address, whatever host is asked for there.
    pub is_open: bool,
    /// The names of the rules that lead there.
    pub names: Vec<String>,
    /// The proxy that carries TCP.
    pub proxy: Option<ProxyHop>,
    /// Whether `to` is a placeholder, because only the proxy can resolve the host.
    pub needs_proxy: bool,
}

/// Whether an address is this machine's, or with IPv6 a neighbour's: a home or office network has public addresses there.
fn is_local(address: IpAddr) -> bool {
    let is_its = |own: &if_addrs::Interface| match (own.ip(), address) {
        (IpAddr::V6(own), IpAddr::V6(other)) => own.segments()[..4] == other.segments()[..4],
        (own, other) => own == other,
    };
    // A route can make addresses local that no interface has.
    let source = || {
        crate::udp::connected((address, 9).into())
            .as_ref()
            .ok()
            .map(UdpSocket::local_addr)?
            .ok()
    };
    if_addrs::get_if_addrs().map_or(true, |all| all.iter().any(is_its))
        || source().is_some_and(|source| source.ip() == address)
}

fn is_public(address: IpAddr) -> bool {
    !is_private(address) && !is_local(address)
}

fn with_credentials(allow: &[EgressRule], settings: &Settings) -> Rc<[EgressRule]> {
    let hosts = settings
        .credentials
        .iter()
        .map(|credential| &credential.host);
    allow.iter().chain(hosts).cloned().collect()
}

impl Policy {
    pub(crate) fn new(settings: Settings, refusals_file: PathBuf) -> Self {
        Self {
            rules: watch::Sender::new(with_credentials(&settings.allow, &settings)),
            settings,
            resolved: RefCell::default(),
            placeholders: RefCell::default(),
            refused: RefCell::default(),
            refusals_file,
        }
    }

    pub(crate) fn rules(&self) -> Rc<[EgressRule]> {
        Rc::clone(&self.rules.borrow())
    }

    pub(crate) fn replace_rules(&self, allow: &[EgressRule]) {
        self.rules
            .send_replace(with_credentials(allow, &self.settings));
    }

    /// Completes when new rules no longer allow everything that `route` can carry.
    pub(crate) async fn revoked(&self, asked: SocketAddr, route: &Route) {
        let covers = |new: Route| {
            new.is_open || !route.is_open && route.names.iter().all(|name| new.names.contains(name))
        };
        let mut changes = self.rules.subscribe();
        while changes.changed().await.is_ok() && self.route(asked).is_some_and(covers) {}
    }

    /// A question for any other name could carry data out.
    pub(crate) fn may_look_up(&self, name: &str) -> bool {
        self.rules()
            .iter()
            .any(|rule| rule.to == Destination::Internet || rule.has_name(name))
    }

    pub(crate) fn note_resolved(&self, name: &str, address: IpAddr) {
        let bypasses_proxy = self
            .settings
            .proxy
            .as_ref()
            .is_some_and(|proxy| proxy.excludes(name));
        if !bypasses_proxy && !self.rules().iter().any(|rule| rule.has_name(name)) {
            return;
        }
        let mut resolved = self.resolved.borrow_mut();
        if resolved.len() >= ADDRESSES_MAX {
            resolved.clear();
        }
        let names = resolved.entry(address).or_default();
        names.retain(|known| known != name);
        names.insert(0, name.to_owned());
        names.truncate(NAMES_EACH_MAX);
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

    fn route_by_name(&self, host: ProxiedHost, asked: SocketAddr) -> Option<Route> {
        let (name, port) = (host.name, asked.port());
        let all = self.rules();
        let mut rules = all.iter().filter(|rule| rule.has_port(port));
        let is_open = rules.clone().any(|rule| rule.to == Destination::Internet);
        if !is_open && !rules.any(|rule| rule.has_name(&name)) {
            self.note_refused(format!("{name}:{port}"));
            return None;
        }
        let proxy = self.settings.proxy.as_ref()?.hop(&name, port);
        if proxy.is_none() && host.address.is_none() {
            self.note_refused(format!(
                "{name}:{port} (the node cannot resolve it and has no proxy for this port)"
            ));
            return None;
        }
        Some(Route {
            to: SocketAddr::new(host.address.unwrap_or(asked.ip()), port),
            is_open,
            names: vec![name],
            proxy,
            needs_proxy: host.address.is_none(),
        })
    }

    /// The way to where the run wants to go, if it may.
    pub(crate) fn route(&self, asked: SocketAddr) -> Option<Route> {
        if let Some(host) = self.placeholders.borrow().get(asked.ip()) {
            return self.route_by_name(host, asked);
        }
        let address = match asked.ip().to_canonical() {
            address if address == V4.host => Ipv4Addr::LOCALHOST.into(),
            address if address == V6.host => Ipv6Addr::LOCALHOST.into(),
            address => address,
        };
        let to = SocketAddr::new(address, asked.port());
        let all = self.rules();
        let rules = all.iter().filter(|rule| rule.has_port(to.port()));
        let mut names = self
            .resolved
            .borrow()
            .get(&asked.ip())
            .cloned()
            .unwrap_or_default();
        let known_as = names
            .first()
            .map_or(String::new(), |name| format!("{name} at "));
        names.retain(|name| rules.clone().any(|rule| rule.has_name(name)));
        let is_listed = rules
            .clone()
            .any(|rule| matches!(&rule.to, Destination::Range(range) if range.contains(address)));
        let is_open = is_listed || rules.clone().any(|rule| rule.to == Destination::Internet);
        if !is_open && names.is_empty() {
            self.note_refused(format!("{known_as}{to}"));
        } else if !is_listed && !is_public(address) {
            self.note_refused(format!(
                "{known_as}{to} (a private or local address must be listed explicitly)"
            ));
        } else {
            return Some(Route {
                to,
                is_open,
                names,
                proxy: self.proxy_for(to),
                needs_proxy: false,
            });
        }
        None
    }

    /// Whether a host may be asked for on a route.
    pub(crate) fn admits(&self, route: &Route, host: &str) -> bool {
        let may = route.is_open
            || self
                .rules()
                .iter()
                .any(|rule| rule.has_name(host) && rule.has_port(route.to.port()));
        if !may {
            self.note_refused(format!("{host:?} at {}", route.to));
        }
        may
    }

    /// The credentials for a host, if the route was found by its name.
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

    pub(crate) fn note_refused(&self, what: String) {
        let mut refused = self.refused.borrow_mut();
        // They were told, with the end of a command.
        if !self.refusals_file.exists() {
            refused.clear();
        }
        if refused.len() < REFUSALS_TOLD
            && refused.insert(what.chars().filter(|c| !c.is_control()).take(160).collect())
        {
            let _only_a_hint = std::fs::write(
                &self.refusals_file,
                Vec::from_iter(refused.iter().cloned()).join(", "),
            );
        }
    }
}
