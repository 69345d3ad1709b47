//! Egress rules and published ports.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::{IpRange, RequestPattern, request_rule};

/// Ranges that `internet` excludes: private, local and reserved ranges, those that embed an IPv4
/// address, and Azure's host agent.
static PRIVATE: LazyLock<Vec<IpRange>> = LazyLock::new(|| {
    let all = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 168.63.129.16 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24 192.168.0.0/16 \
               198.18.0.0/15 224.0.0.0/3 ::/3 2001::/32 2002::/16 4000::/2 8000::/1";
    all.split(' ')
        .map(|range| range.parse().expect("these are ranges"))
        .collect()
});

/// Whether an address is outside the public internet.
pub fn is_private(address: IpAddr) -> bool {
    PRIVATE.iter().any(|range| range.contains(address))
}

/// The destination that an egress rule allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Every public address but the host's own.
    Internet,
    /// An address range, public or private.
    Range(IpRange),
    /// A lowercase host name. A `*.` prefix matches all subdomains.
    Name(String),
}

/// One entry of `network`: `internet`, `pypi.org`, `*.example.com:443`, `10.0.0.0/8:8000-8100`, `[fd00::1]:22`,
/// or a request rule such as `GET example.com/docs/*`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EgressRule {
    /// The allowed destination.
    pub to: Destination,
    /// The allowed ports. `None` allows all.
    pub ports: Option<RangeInclusive<u16>>,
    /// Limits the rule to these HTTP requests. Such a rule has one host and one port. Needs data format 5.
    pub request: Option<Box<RequestPattern>>,
}

impl EgressRule {
    /// Whether the rule allows only some HTTP requests.
    pub fn has_request_pattern(&self) -> bool {
        self.request.is_some()
    }

    /// Whether the relay must terminate TLS to enforce the rule.
    pub fn intercepts_tls(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.is_tls)
    }

    /// Whether the rule allows this port.
    pub fn has_port(&self, port: u16) -> bool {
        self.ports
            .as_ref()
            .is_none_or(|ports| ports.contains(&port))
    }

    /// Whether the rule matches this lowercase host name.
    pub fn has_name(&self, host: &str) -> bool {
        let Destination::Name(name) = &self.to else {
            return false;
        };
        name.strip_prefix('*')
            .map_or(name == host, |suffix| host.ends_with(suffix))
    }

    /// Whether the rule allows a range that `internet` excludes.
    pub fn allows_private(&self) -> bool {
        matches!(&self.to, Destination::Range(range) if PRIVATE.iter().any(|private| private.overlaps(range)))
    }
}

fn port(text: &str) -> Result<u16, String> {
    text.parse()
        .ok()
        .filter(|port| *port > 0)
        .ok_or_else(|| format!("{text:?} is not a valid port: expected 1 to 65535"))
}

/// Whether `name` consists of valid DNS labels, which may contain `_`.
pub fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..64).contains(&label.len())
            && label
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    name.split('.').all(is_label)
}

fn destination(host: &str) -> Result<Destination, String> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let range = |text: &str| {
        text.parse()
            .map(Destination::Range)
            .map_err(|e| e.to_string())
    };
    match host.as_str() {
        "internet" | "*" | "0.0.0.0/0" | "::/0" => Ok(Destination::Internet),
        name if HOST_NAMES.contains(&name) => range("127.0.0.1"),
        "localhost" => Err(format!(
            "localhost is the sandbox itself: to reach the node, allow and connect to {}",
            HOST_NAMES[0]
        )),
        "none" | "host" | "bridge" | "all" | "true" | "false" => Err(format!(
            "{host} is not a valid host: expected none (on its own), internet, or host names and address ranges; `isolation: none` uses the node's network directly"
        )),
        _ if host.contains(':')
            || host
                .bytes()
                .all(|b| b.is_ascii_digit() || b"./".contains(&b)) =>
        {
            range(&host)
        }
        _ if is_host_name(host.strip_prefix("*.").unwrap_or(&host)) => Ok(Destination::Name(host)),
        _ => Err(format!(
            "{host:?} is not a valid host: expected a name such as pypi.org or *.example.com, or a range such as 10.0.0.0/8"
        )),
    }
}

/// Names by which a sandbox reaches its host's loopback interface.
pub const HOST_NAMES: [&str; 2] = ["host.prism.internal", "host.docker.internal"];

impl FromStr for EgressRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some((methods, url)) = text.split_once(' ') {
            return request_rule::parse(methods, url.trim_start_matches(' '))
                .map_err(|why| format!("{text:?} is not a valid rule: {why}"));
        }
        if text.contains("://") {
            return Err(format!(
                "{text:?} is a URL: expected its host, or HOST:PORT"
            ));
        }
        let has_ports = |(host, _): &(&str, &str)| {
            host.ends_with(']') || host.contains('/') || !host.contains(':')
        };
        let (host, ports) = match text.rsplit_once(':').filter(has_ports) {
            Some((host, ports)) => {
                let (low, high) = ports.split_once('-').unwrap_or((ports, ports));
                (host, Some(port(low)?..=port(high)?))
            }
            None => (text, None),
        };
        if ports.as_ref().is_some_and(RangeInclusive::is_empty) {
            return Err(format!(
                "{text:?} has an invalid port range: expected the lower port first"
            ));
        }
        Ok(Self {
            to: destination(host.trim_matches(['[', ']']))?,
            ports,
            request: None,
        })
    }
}

impl fmt::Display for EgressRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = match &self.to {
            Destination::Internet => "internet".to_owned(),
            Destination::Range(range) => range.to_string(),
            Destination::Name(name) => name.clone(),
        };
        let Some(ports) = &self.ports else {
            return f.write_str(&host);
        };
        if let Some(request) = &self.request {
            return request.write(f, &host, *ports.start());
        }
        let host = if host.contains(':') {
            format!("[{host}]")
        } else {
            host
        };
        match (ports.start(), ports.end()) {
            (low, high) if low == high => write!(f, "{host}:{low}"),
            (low, high) => write!(f, "{host}:{low}-{high}"),
        }
    }
}

crate::named_enum! {
    /// The transport protocol of a published port.
    #[derive(Default)]
    PortProtocol {
        /// TCP.
        #[default]
        Tcp = "tcp",
        /// UDP.
        Udp = "udp",
    }
}

/// Maps an address on the node to a port in a sandbox: `8080`, `9000:80` or `0.0.0.0:53:53/udp`.
/// The defaults are loopback and TCP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PublishedPort {
    /// The address on the node. For port 0, which only workloads can use, the cluster allocates a port.
    pub outside: SocketAddr,
    /// The port inside the sandbox.
    pub inside: u16,
    /// Only workloads support UDP.
    pub protocol: PortProtocol,
}

impl PublishedPort {
    /// Whether one node cannot bind both ports.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        // A socket bound to `::` also receives IPv4 traffic.
        let covers = |a: IpAddr, b: IpAddr| a.is_unspecified() && (a.is_ipv6() || b.is_ipv4());
        let (a, b) = (
            self.outside.ip().to_canonical(),
            other.outside.ip().to_canonical(),
        );
        self.protocol == other.protocol
            && self.outside.port() != 0
            && self.outside.port() == other.outside.port()
            && (a == b || covers(a, b) || covers(b, a))
    }
}

impl FromStr for PublishedPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (text, protocol) = match text.strip_suffix("/udp") {
            Some(text) => (text, PortProtocol::Udp),
            None => (text.strip_suffix("/tcp").unwrap_or(text), PortProtocol::Tcp),
        };
        let (outside, inside) = text.rsplit_once(':').unwrap_or((text, text));
        let outside = match text.parse().or_else(|_| outside.parse::<SocketAddr>()) {
            Ok(address) => address,
            _ if outside == "0" => (Ipv4Addr::LOCALHOST, 0).into(),
            _ => (Ipv4Addr::LOCALHOST, port(outside)?).into(),
        };
        Ok(Self {
            outside,
            inside: port(inside)?,
            protocol,
        })
    }
}

impl fmt::Display for PublishedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.outside, self.inside)?;
        match self.protocol {
            PortProtocol::Tcp => Ok(()),
            PortProtocol::Udp => f.write_str("/udp"),
        }
    }
}

macro_rules! as_text {
    ($($name:ident),+) => { $(
        impl TryFrom<String> for $name {
            type Error = String;

            fn try_from(text: String) -> Result<Self, String> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.to_string()
            }
        }
    )+ };
}

as_text!(EgressRule, PublishedPort);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_round_trip_and_detect_private_ranges() {
        let public = "internet:443 PyPI.org. *.a.b:1-9 0.0.0.0/0 203.0.113.0/24:80 [2001:db8::1]:22 2001:db8::/32";
        let private =
            "host.prism.internal:5432 8.0.0.0/6 169.254.169.254 fd00::/8:80 64:ff9b::a00:1 ::1";
        for (all, expected) in [(public, false), (private, true)] {
            for text in all.split(' ') {
                let rule: EgressRule = text.parse().unwrap();
                assert_eq!(rule.allows_private(), expected, "{text}");
                assert_eq!(rule.to_string().parse(), Ok(rule));
            }
        }
        for text in [
            "",
            "https://a.b",
            "a.b/c",
            "a:0",
            "a:9-1",
            "a*.b",
            "1.2.3",
            "host",
        ] {
            assert!(text.parse::<EgressRule>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_udp_ports_are_written_with_their_protocol() {
        let written = |text: &str| text.parse::<PublishedPort>().unwrap().to_string();
        assert_eq!(written("80/tcp"), "127.0.0.1:80:80");
        assert_eq!(written("5353:53/udp"), "127.0.0.1:5353:53/udp");
    }

    #[test]
    fn ports_conflict_if_their_protocol_and_addresses_overlap() {
        for (a, b, expected) in [
            ("80:1", "80:2", true),
            ("80", "0.0.0.0:80:80", true),
            ("80", "[::]:80:80", true),
            ("[::1]:80:80", "0.0.0.0:80:80", false),
            ("80", "127.0.0.2:80:80", false),
            ("80", "80/udp", false),
            ("80", "81:80", false),
            ("0:80", "0.0.0.0:0:81", false),
        ] {
            let [a, b] = [a, b].map(|text| text.parse::<PublishedPort>().unwrap());
            assert_eq!(a.conflicts_with(&b), expected, "{a} {b}");
            assert_eq!(b.conflicts_with(&a), expected, "{b} {a}");
        }
    }

    #[test]
    fn a_wildcard_matches_whole_labels() {
        let rule: EgressRule = "*.example.com".parse().unwrap();
        assert!(rule.has_name("a.b.example.com"));
        assert!(!rule.has_name("badexample.com") && !rule.has_name("example.com"));
    }
}
