//! The `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]` form of `ports`.

use core::net::IpAddr;
use std::ops::RangeInclusive;

use crate::budget::{LoadState, MAP_BYTES};
use crate::error::Result;
use crate::{ComposeNode, NodeMap, NodeValue};

const RANGE_RULE: &str = "ports must be numbers up to 65535, or ascending ranges";

pub(crate) fn expand(node: &mut ComposeNode, state: &mut LoadState) -> Result<()> {
    let NodeValue::List(items) = &mut node.value else {
        return Ok(());
    };
    for item in std::mem::take(items) {
        match item.to_text() {
            Some(text) => items.extend(short_form(&item, &text, state)?),
            None => items.push(item),
        }
    }
    for port in items.iter_mut().filter(|port| port.as_map().is_some()) {
        port.or_insert("mode", "ingress");
        port.or_insert("protocol", "tcp");
        for (key, value) in port.entries() {
            let text = value.to_text().unwrap_or_default();
            let rule = match key {
                _ if text.is_empty() => continue,
                "target" | "published" if range(&text).is_none() => RANGE_RULE,
                "host_ip" if text.parse::<IpAddr>().is_err() => "expected an IP address",
                _ => continue,
            };
            return Err(value
                .location
                .invalid(format!("invalid {key} `{text}`: {rule}")));
        }
    }
    Ok(())
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}

fn short_form(item: &ComposeNode, text: &str, state: &mut LoadState) -> Result<Vec<ComposeNode>> {
    let refuse = |rule: &str| {
        item.location
            .invalid(format!("invalid port `{text}`: {rule}"))
    };
    let (host, target) = text.rsplit_once(':').unwrap_or(("", text));
    let (address, published) = host.rsplit_once(':').unwrap_or(("", host));
    let (target, protocol) = target.split_once('/').unwrap_or((target, ""));
    let protocol = protocol.to_ascii_lowercase();
    if !matches!(protocol.as_str(), "" | "tcp" | "udp" | "sctp") {
        return Err(refuse("the protocol must be tcp, udp or sctp"));
    }
    let targets = range(target).ok_or_else(|| refuse(RANGE_RULE))?;
    let published = match published {
        "" => None,
        text => Some(range(text).ok_or_else(|| refuse(RANGE_RULE))?),
    };
    let count = targets.len();
    if count > 1 && published.as_ref().is_some_and(|range| range.len() != count) {
        return Err(refuse("both ranges must have the same length"));
    }
    state.charge(count.saturating_mul(MAP_BYTES + text.len()), &item.location)?;
    let ports = targets.clone().map(|target| {
        let mut port = item.derive(NodeMap::new());
        port.set("target", i64::from(target));
        port.set(
            "protocol",
            if protocol.is_empty() {
                "tcp"
            } else {
                &protocol
            },
        );
        port.set("host_ip", address.trim_matches(['[', ']']));
        match &published {
            Some(range) if range.len() > count => {
                port.set("published", format!("{}-{}", range.start(), range.end()))
            }
            Some(range) => port.set(
                "published",
                (range.start() + (target - targets.start())).to_string(),
            ),
            None => {}
        }
        port
    });
    Ok(ports.collect())
}
