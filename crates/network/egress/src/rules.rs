//! The current `network` rules of a run, together with the hosts that its secrets allow.

use std::net::SocketAddr;

use prism_types::{Destination, EgressRule};

use crate::Credential;

pub(crate) struct Rules {
    /// The rules that allow all traffic to their destination.
    plain: Vec<EgressRule>,
    /// The rules that allow only some HTTP requests.
    requests: Vec<EgressRule>,
    credential_hosts: Vec<EgressRule>,
}

fn has_address(rule: &EgressRule, to: SocketAddr) -> bool {
    rule.has_port(to.port())
        && matches!(&rule.to, Destination::Range(range) if range.contains(to.ip()))
}

impl Rules {
    pub(crate) fn new(allow: &[EgressRule], credentials: &[Credential]) -> Self {
        let (requests, plain) = allow
            .iter()
            .cloned()
            .partition(EgressRule::has_request_pattern);
        Self {
            plain,
            requests,
            credential_hosts: credentials.iter().map(|it| it.host.clone()).collect(),
        }
    }

    fn all(&self) -> impl Iterator<Item = &EgressRule> {
        let named = self.requests.iter().chain(&self.credential_hosts);
        self.plain.iter().chain(named)
    }

    /// Whether a rule matches this name, on any port.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.all().any(|rule| rule.has_name(name))
    }

    /// Whether a rule lists this name without a wildcard.
    pub(crate) fn has_exact_name(&self, name: &str) -> bool {
        self.all()
            .any(|rule| matches!(&rule.to, Destination::Name(listed) if listed == name))
    }

    /// Whether `internet` is allowed on `port`, or on some port for `None`.
    pub(crate) fn allows_internet(&self, port: Option<u16>) -> bool {
        self.plain.iter().any(|rule| {
            rule.to == Destination::Internet && port.is_none_or(|port| rule.has_port(port))
        })
    }

    /// Whether a plain rule lists this address.
    pub(crate) fn allows_address(&self, to: SocketAddr) -> bool {
        self.plain.iter().any(|rule| has_address(rule, to))
    }

    /// Whether all traffic to this name is allowed. A secret allows its host only until a request
    /// rule names that host.
    pub(crate) fn allows_name(&self, name: &str, port: u16) -> bool {
        let applies = |rule: &EgressRule| rule.has_name(name) && rule.has_port(port);
        self.plain.iter().any(applies)
            || self.credential_hosts.iter().any(applies)
                && !self.requests.iter().any(|rule| rule.has_name(name))
    }

    /// Whether a request rule lists this address.
    pub(crate) fn filters_address(&self, to: SocketAddr) -> bool {
        self.requests.iter().any(|rule| has_address(rule, to))
    }

    /// Whether request rules allow this name, and no other rule for names does.
    pub(crate) fn filters_name(&self, name: &str, port: u16) -> bool {
        let applies = |rule: &EgressRule| rule.has_name(name) && rule.has_port(port);
        self.requests.iter().any(applies) && !self.allows_name(name, port)
    }

    /// The names without wildcards that only request rules allow on this port.
    pub(crate) fn filtered_names(&self, port: u16) -> impl Iterator<Item = &str> {
        let names = self.requests.iter().filter_map(|rule| match &rule.to {
            Destination::Name(name) if !name.starts_with('*') => Some(name.as_str()),
            _ => None,
        });
        names.filter(move |name| !self.allows_internet(Some(port)) && self.filters_name(name, port))
    }

    /// The request rules for `host` at this destination.
    pub(crate) fn request_rules(
        &self,
        to: SocketAddr,
        host: &str,
    ) -> impl Iterator<Item = &EgressRule> {
        self.requests.iter().filter(move |rule| {
            rule.has_name(host) && rule.has_port(to.port()) || has_address(rule, to)
        })
    }

    /// Whether the secrets of `host` are added only to requests that match a request rule.
    pub(crate) fn limits_secrets(&self, to: SocketAddr, host: &str) -> bool {
        self.filters_address(to) || self.requests.iter().any(|rule| rule.has_name(host))
    }

    /// Whether these rules still have the request rules that `old` has for a destination.
    pub(crate) fn keeps_request_rules(&self, old: &Self, to: SocketAddr, names: &[String]) -> bool {
        // The empty name selects the rules for the address.
        let hosts = names.iter().map(String::as_str).chain([""]);
        hosts
            .flat_map(|host| old.request_rules(to, host))
            .all(|rule| self.requests.contains(rule))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broad_rules_do_not_name_a_host_exactly() {
        let names =
            |rule: &str| Rules::new(&[rule.parse().unwrap()], &[]).has_exact_name("a.good.test");
        assert!(names("a.good.test"));
        assert!(!names("*.good.test"));
        assert!(!names("internet"));
    }
}
