//! The host names and ports that a namespace may use without a right.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use prism_types::{Name, is_host_name};
use serde::{Deserialize, Serialize};

use crate::State;

/// A host name in lower case. A leading `*.` covers all names below the domain, but not the domain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct HostGrant(pub(crate) String);

impl FromStr for HostGrant {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let host = text.strip_suffix('.').unwrap_or(text);
        if host.len() > prism_spec::limits::HOST_NAME_MAX
            || !is_host_name(host.strip_prefix("*.").unwrap_or(host))
        {
            return Err(format!(
                "expected a host name such as app.example.com or *.example.com, found \"{text:.80}\""
            ));
        }
        Ok(Self(host.to_ascii_lowercase()))
    }
}

impl fmt::Display for HostGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn covers_host(pattern: &str, host: &str) -> bool {
    pattern == host
        || pattern
            .strip_prefix('*')
            .is_some_and(|suffix| host.ends_with(suffix))
}

/// Whether some name belongs to both hosts, which may be wildcards.
pub(crate) fn hosts_overlap(a: &str, b: &str) -> bool {
    covers_host(a, b) || covers_host(b, a)
}

/// An inclusive range of TCP and UDP ports, on every address of every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortGrant {
    pub(crate) first: u16,
    pub(crate) last: u16,
}

impl FromStr for PortGrant {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse::<u16>(), last.parse::<u16>()) {
            (Ok(first @ 1..), Ok(last)) if first <= last => Ok(Self { first, last }),
            _ => Err(format!(
                "expected a port from 1 to 65535 or a range such as 8000-8099, found \"{text:.80}\""
            )),
        }
    }
}

impl fmt::Display for PortGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.first == self.last {
            true => write!(f, "{}", self.first),
            false => write!(f, "{}-{}", self.first, self.last),
        }
    }
}

/// A host name or port of the nodes that work serves.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ServedAddress<'a> {
    Host(&'a str),
    /// 0 asks for any free port.
    Port(u16),
}

impl fmt::Display for ServedAddress<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(host) => write!(f, "host name {host}"),
            Self::Port(0) => f.write_str("a free port"),
            Self::Port(port) => write!(f, "port {port}"),
        }
    }
}

/// A namespace's host names and ports. Those of two namespaces never overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamespaceGrants {
    /// Host names for routes.
    pub hosts: BTreeSet<HostGrant>,
    /// Ports to publish.
    pub ports: Vec<PortGrant>,
}

impl NamespaceGrants {
    pub(crate) fn covers(&self, address: ServedAddress<'_>) -> bool {
        match address {
            ServedAddress::Host(host) => self.hosts.iter().any(|it| covers_host(&it.0, host)),
            ServedAddress::Port(0) => !self.ports.is_empty(),
            ServedAddress::Port(_) => self.overlaps(address),
        }
    }

    pub(crate) fn overlaps(&self, address: ServedAddress<'_>) -> bool {
        match address {
            ServedAddress::Host(host) => self.hosts.iter().any(|it| hosts_overlap(&it.0, host)),
            ServedAddress::Port(port) => self
                .ports
                .iter()
                .any(|it| (it.first..=it.last).contains(&port)),
        }
    }

    /// Removes and then adds grants. Port ranges come out sorted and merged.
    pub(crate) fn changed(&self, remove: &Self, add: &Self) -> Self {
        let mut is_granted = vec![false; 1 << 16];
        for (grants, value) in [(self, true), (remove, false), (add, true)] {
            for range in &grants.ports {
                is_granted[usize::from(range.first)..=usize::from(range.last)].fill(value);
            }
        }
        let mut ports: Vec<PortGrant> = Vec::new();
        for port in (1..=u16::MAX).filter(|port| is_granted[usize::from(*port)]) {
            match ports.last_mut() {
                Some(range) if range.last == port - 1 => range.last = port,
                _ => ports.push(PortGrant {
                    first: port,
                    last: port,
                }),
            }
        }
        let hosts = self
            .hosts
            .difference(&remove.hosts)
            .chain(&add.hosts)
            .cloned()
            .collect();
        Self { hosts, ports }
    }
}

impl fmt::Display for NamespaceGrants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = self.hosts.iter().map(ToString::to_string);
        let all: Vec<String> = hosts
            .chain(self.ports.iter().map(ToString::to_string))
            .collect();
        match all.is_empty() {
            true => f.write_str("nothing"),
            false => f.write_str(&all.join(", ")),
        }
    }
}

impl State {
    /// Whether Prism itself uses `port` on some node. Borrowed machines cannot reserve ports.
    pub(crate) fn is_reserved_port(&self, port: u16) -> bool {
        let suffix = format!(":{port}");
        self.servers()
            .any(|it| !it.gone && it.address.ends_with(&suffix))
            || self.nodes().any(|it| {
                it.record.pool.is_none() && it.record.offers.reserved_ports.contains(&port)
            })
    }

    /// Whether any part of `address` is granted to a namespace other than `namespace`.
    pub(crate) fn is_granted_elsewhere(
        &self,
        namespace: &Name,
        address: ServedAddress<'_>,
    ) -> bool {
        self.namespaces
            .0
            .values()
            .any(|it| it.grants.overlaps(address) && it.name != *namespace)
    }
}
