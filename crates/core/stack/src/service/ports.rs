//! Published ports. The loader has already expanded ranges of container ports.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use prism_types::{PortProtocol, PublishedPort, Right};

use super::ServiceReader;
use crate::StackPermission;
use crate::field::{KeyField, KeyResult};

const PORT: &str = "a port from 1 to 65535";

impl ServiceReader<'_> {
    pub(super) fn port(&mut self, field: &KeyField<'_>) -> KeyResult {
        // `name` and `app_protocol` only describe the port.
        self.report.only(
            field,
            &[
                "target",
                "published",
                "host_ip",
                "protocol",
                "mode",
                "name",
                "app_protocol",
            ],
        );
        if !self.draft.has_egress() {
            self.report.no_effect(field, "as in Compose, ports are not published with `network_mode` host or none, or from internal networks");
            return Ok(());
        }
        match field.node.str_of("mode") {
            None | Some("ingress") => {}
            Some("host") => self.report.no_effect(
                &field.need("mode")?,
                "every node listens on a published port and balances it",
            ),
            Some(_) => self
                .report
                .refuse(&field.need("mode")?, "expected ingress or host"),
        }
        let address = field.optional("host_ip", |ip| ip.parse::<IpAddr>("an IP address"))?;
        let outside = field
            .optional("published", |port| self.outside_port(port))?
            .unwrap_or(0);
        let port = PublishedPort {
            outside: SocketAddr::new(address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), outside),
            inside: field.need("target")?.parse(PORT)?,
            protocol: match field
                .node
                .str_of("protocol")
                .map(str::to_ascii_lowercase)
                .as_deref()
            {
                None | Some("tcp") => PortProtocol::Tcp,
                Some("udp") => PortProtocol::Udp,
                Some(_) => return Err(field.note("only TCP and UDP ports can be published")),
            },
        };
        self.report.need(
            field,
            StackPermission::Token(Right::Publish),
            "publishes a port on the nodes",
        );
        if (1..1024).contains(&outside) {
            self.report.need(
                field,
                StackPermission::LowPort(outside),
                &format!("listens on port {outside}, which is below 1024"),
            );
        }
        self.publish(field, port)
    }

    fn outside_port(&mut self, field: &KeyField<'_>) -> KeyResult<u16> {
        let (first, last) = field.convert(PORT, |text| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((first.parse::<u16>().ok()?, last.parse::<u16>().ok()?))
                .filter(|(first, last)| first <= last)
        })?;
        if first != last {
            self.report.warn(
                field,
                format!("only port {first} of the range is used; it balances over all replicas"),
            );
        }
        Ok(first)
    }

    fn publish(&mut self, field: &KeyField<'_>, port: PublishedPort) -> KeyResult {
        let mut published = self.draft.policy.publish.iter_mut();
        let Some(old) = published.find(|old| **old == port || old.conflicts_with(&port)) else {
            return self.push(field, port, |d| &mut d.policy.publish);
        };
        // Files list both `0.0.0.0` and `::`, but a listener on `::` serves both.
        let is_pair = old.inside == port.inside
            && old.outside.ip().is_unspecified()
            && port.outside.ip().is_unspecified();
        if *old != port && !is_pair {
            return Err(field.note(format!(
                "{old} and {port} use the same port of the node; change one"
            )));
        }
        if port.outside.is_ipv6() {
            *old = port;
        }
        Ok(())
    }
}
