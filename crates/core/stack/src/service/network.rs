//! Networks, names and outbound access.

use core::net::{IpAddr, SocketAddr};

use prism_spec::ContainerOptions;
use prism_types::{EgressRule, HOST_NAMES, Right, is_host_name, is_private};

use super::ServiceReader;
use crate::field::{KeyField, KeyResult};
use crate::names::workload_name;
use crate::{StackPermission, tuning};

/// The ranges of RFC 1918. Other private ranges contain cloud metadata services.
const PRIVATE_RANGES: &[&str] = &["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];

pub(crate) fn default_egress(may_reach_private: bool) -> impl Iterator<Item = &'static str> {
    let private = if may_reach_private {
        PRIVATE_RANGES
    } else {
        &[]
    };
    core::iter::once("internet").chain(private.iter().copied())
}

impl ServiceReader<'_> {
    pub(super) fn network(&mut self, field: &KeyField<'_>) -> KeyResult {
        let definition = self.stack.definition("networks", field.key, field)?;
        let name = self.stack.resource_name(&definition);
        if matches!(name.as_str(), "host" | "none") {
            return Err(field.note(format!(
                "{name} is not a network that can be joined; use `network_mode: {name}`"
            )));
        }
        self.join(field, &name, definition.flag("internal"))?;
        self.each(field.settings(), |reader, setting| {
            match setting.key {
                "aliases" => reader.each_item(setting, |reader, alias| reader.alias(alias, &name)),
                "driver_opts" => tuning::check_network_options(setting, reader.report),
                "priority" | "gw_priority" => reader
                    .report
                    .no_effect(setting, "one interface serves all of a service's networks"),
                _ => return Err(setting.unsupported()),
            }
            Ok(())
        });
        Ok(())
    }

    pub(super) fn network_mode(&mut self, field: &KeyField<'_>) -> KeyResult {
        match field.text()?.as_str() {
            "host" => self.set(field, |d| { d.docker.host.network = true; d.instance.service.isolated = true; }),
            "none" => self.set(field, |d| d.instance.service.isolated = true),
            "bridge" | "default" => self.join(field, &format!("{}.bridge", self.stack.options.name), false),
            mode if mode.contains(':') => Err(field.note("services are replaced independently, so they cannot share a network namespace; use `networks` and connect by service name")),
            _ => Err(field.note("expected host, none or bridge; list other networks under `networks`")),
        }
    }

    fn join(&mut self, field: &KeyField<'_>, network: &str, is_internal: bool) -> KeyResult {
        let service = &mut self.draft.instance.service;
        service.all_ports = true;
        let aliases = service.networks.entry(network.to_owned()).or_default();
        // `PROJECT-SERVICE-N` must also resolve when the workload's name has a hash.
        let alias =
            format!("{}-{}", self.stack.project.name, self.service.key).to_ascii_lowercase();
        if alias != self.draft.name.as_str()
            && alias.len() <= prism_spec::limits::HOST_NAME_MAX
            && is_host_name(&alias)
            && let Err(index) = aliases.binary_search(&alias)
        {
            aliases.insert(index, alias);
        }
        if !is_host_name(self.service.key) {
            self.report.warn(
                self.service,
                format!(
                    "is not a valid host name; other services must connect to {}",
                    self.draft.name
                ),
            );
        }
        if is_internal {
            return Ok(());
        }
        default_egress(self.stack.options.rights.contains(Right::PrivateNetwork))
            .try_for_each(|rule| self.allow(field, rule))
    }

    fn allow(&mut self, field: &KeyField<'_>, rule: &str) -> KeyResult {
        let rule = rule.parse::<EgressRule>().map_err(|why| field.note(why))?;
        let rules = &mut self.draft.instance.attached.network;
        if !rules.contains(&rule) {
            rules.push(rule);
        }
        Ok(())
    }

    fn alias(&mut self, field: &KeyField<'_>, network: &str) -> KeyResult {
        let alias = field.text()?.trim_end_matches('.').to_ascii_lowercase();
        self.set(field, |d| {
            let aliases = d
                .instance
                .service
                .networks
                .entry(network.to_owned())
                .or_default();
            if let Err(index) = aliases.binary_search(&alias) {
                aliases.insert(index, alias.clone());
            }
        })
    }

    /// Docker resolves both `container_name` and `hostname` on all of a container's networks.
    pub(super) fn own_name(&mut self, field: &KeyField<'_>) -> KeyResult {
        if field.key == "hostname" {
            self.set_value(field, Some(field.text()?), |d| {
                &mut d.instance.options.hostname
            })?;
        }
        let networks: Vec<String> = self
            .draft
            .instance
            .service
            .networks
            .keys()
            .cloned()
            .collect();
        networks
            .iter()
            .try_for_each(|network| self.alias(field, network))
    }

    pub(super) fn link(&mut self, field: &KeyField<'_>) -> KeyResult {
        let text = field.text()?;
        let (service, alias) = text.split_once(':').unwrap_or((&text, &text));
        let workload = workload_name(&self.stack.options.name, service);
        self.set(field, |d| {
            d.instance
                .service
                .links
                .insert(alias.to_ascii_lowercase(), workload.clone())
        })
    }

    pub(super) fn extra_host(&mut self, field: &KeyField<'_>) -> KeyResult {
        let text = field.text()?;
        let (name, address) = text.split_once(['=', ':']).unwrap_or((&text, ""));
        let entry = (name.to_owned(), address.trim_matches(['[', ']']).to_owned());
        self.push(field, entry, |d| &mut d.instance.options.extra_hosts)?;
        if address == ContainerOptions::HOST_GATEWAY && self.draft.has_egress() {
            self.report.need(
                field,
                StackPermission::Token(Right::PrivateNetwork),
                "reaches the node's own ports",
            );
            self.allow(field, HOST_NAMES[0])?;
        }
        Ok(())
    }

    pub(super) fn dns_server(&mut self, field: &KeyField<'_>) -> KeyResult {
        let server: IpAddr = field.parse("an IP address")?;
        if server.is_loopback() && !self.draft.docker.host.network {
            self.report.no_effect(field, "the node forwards DNS queries, and cannot use a server on the service's loopback address");
            return Ok(());
        }
        if is_private(server) && self.draft.has_egress() {
            self.report.need(
                field,
                StackPermission::Token(Right::PrivateNetwork),
                "reaches the node's private network",
            );
            self.allow(field, &SocketAddr::new(server, 53).to_string())?;
        }
        self.push(field, server, |d| &mut d.instance.options.dns)
    }
}
