//! Decodes `network`, `publish`, `secrets` and `devices`.

use prism_types::{Destination, EgressRule, PortProtocol, PublishedPort};

use super::common::is_identifier;
use super::volumes;
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields, nested};
use crate::{Attachments, IsolationSpec, KindSpec, SecretUse, limits};

pub(super) const DEVICE_FIELDS: &[Field] = fields! {
    /// Up to 256 devices that a node offers with `prismd --device NAME=FILE`.
    "devices" in [Job, Sweep, Sandbox, Workload, AgentProcess] {
        type: "name or list of names", default: "none", schema: json!({"maxItems": limits::ATTACHED_MAX, "type": "array", "items": name()}),
    }
};

pub(super) const NETWORK_FIELDS: &[Field] = fields! {
    /// Outbound access, as for jobs: `none`, `internet`, or up to 256 host names, wildcards, addresses, CIDR ranges and request rules. Private addresses
    /// need a token with `--allow private-network`. Refused for `kind: docker`, which uses Docker's unfiltered bridge network.
    "network" in [Workload] { type: "string or list of strings", default: "`none`", schema: text_or_short_list(limits::ATTACHED_MAX) }
    /// Outbound access: `none`, `internet`, or up to 256 host names, wildcards, addresses, CIDR ranges and request rules such as
    /// `GET example.com/docs/*`. Private addresses need a token with `--allow private-network`.
    "network" in [AgentProcess] { type: "string or list of strings", default: "`none`", schema: text_or_short_list(limits::ATTACHED_MAX) }
    /// Outbound access: `none`, `internet`, or up to 256 host names, wildcards, addresses and CIDR ranges with an optional `:PORT` or `:FROM-TO`, and
    /// request rules such as `GET example.com/docs/*`. Private addresses need `--allow private-network`.
    "network" in [Job, Sweep, Sandbox] { type: "string or list of strings", default: "`none`", schema: text_or_short_list(limits::ATTACHED_MAX) }
    /// Lets `sandbox update` add rules to a running sandbox that started with `network: none`. Has no effect on a microVM, or on a node that cannot
    /// open `/dev/net/tun`.
    "network_updates" in [Sandbox] { type: "boolean", default: "`false`", schema: boolean() }
    /// Up to 256 TCP ports to publish on the node, as `[[ADDRESS:]NODE_PORT:]PORT`, such as `8080` or `0.0.0.0:9000:80`. The default address is
    /// loopback. Needs a token with `--allow publish`, or a grant.
    "publish" in [Job, Sweep, Sandbox] {
        type: "port or list of ports", default: "none",
        schema: json!({"maxItems": limits::ATTACHED_MAX, "type": "array", "items": string_or_number()}),
    }
    /// Up to 256 secrets from the namespace. A name alone sets an environment variable: `api-key` becomes `API_KEY`.
    "secrets" in [Job, Sweep, Sandbox, Workload, AgentProcess] {
        type: "list of strings or objects", default: "none",
        schema: json!({"maxItems": limits::ATTACHED_MAX, "type": "array", "items": {"type": ["string", "object"], "properties": {}}}),
    }
    /// Name given to `prismctl secret set`.
    "secrets.name" in [Job, Sweep, Sandbox, Workload, Agent] { type: "string", default: "required", schema: text() }
    /// Environment variable that receives the value. With `host`, it receives a placeholder.
    "secrets.env" in [Job, Sweep, Sandbox, Workload, Agent] {
        type: "string", default: "derived from `name`, unless `file` or `host` is set", schema: text(),
    }
    /// Path of a read-only file that receives the value. Cannot be combined with `host`.
    "secrets.file" in [Job, Sweep, Sandbox, Workload, Agent] { type: "path", default: "none", schema: text() }
    /// Allows access to this host and adds the secret to HTTPS requests for it, so the value stays outside the instance. Write `http://NAME` for
    /// plain HTTP. Refused for `kind: docker`.
    "secrets.host" in [Workload] { type: "string", default: "none", schema: text() }
    /// Allows access to this host and adds the secret to HTTPS requests for it, so the value stays outside the agent. Write `http://NAME` for plain
    /// HTTP.
    "secrets.host" in [Agent] { type: "string", default: "none", schema: text() }
    /// Allows access to this host and adds the secret to HTTPS requests for it, so the value stays outside the sandbox. Write `http://NAME` for plain
    /// HTTP.
    "secrets.host" in [Job, Sweep, Sandbox] { type: "string", default: "none", schema: text() }
    /// With `host`, the header to add: a name such as `X-Api-Key`, or a full header containing `{secret}`.
    "secrets.header" in [Job, Sweep, Sandbox, Workload, Agent] { type: "string", default: "`Authorization: Bearer {secret}`", schema: text() }
};

/// Decodes a field that holds either a list or a single entry.
pub(super) fn one_or_many<T>(
    top: &Cursor<'_>,
    field: &str,
    read: impl Fn(&Cursor<'_>) -> Result<T, SpecError>,
) -> Result<Vec<T>, SpecError> {
    match top.get(field) {
        None => Ok(Vec::new()),
        Some(list) if list.is_list() => list
            .items("a list", limits::ATTACHED_MAX)?
            .map(|item| read(&item))
            .collect(),
        Some(one) => Ok(vec![read(&one)?]),
    }
}

/// Decodes all attachments, including path volumes and named volumes. `kind` is set for a workload.
pub(super) fn attachments(
    top: &Cursor<'_>,
    isolation: IsolationSpec,
    kind: Option<&KindSpec>,
) -> Result<Attachments, SpecError> {
    let (paths, volumes) = volumes::volumes(top, kind)?;
    let mut attached = Attachments {
        network: match top.get("network").and_then(|c| c.as_text()) {
            Some("none") => Vec::new(),
            _ => one_or_many(top, "network", |c| {
                c.parse("none, internet, or a list of host names and address ranges")
            })?,
        },
        publish: match kind {
            // A workload's ports belong to its policy.
            Some(_) => Vec::new(),
            None => one_or_many(top, "publish", relayed_port)?,
        },
        services: super::service::grants(top)?,
        secrets: one_or_many(top, "secrets", secret)?,
        devices: one_or_many(top, "devices", |c| c.name())?,
        volumes,
        paths,
        placement: super::placement::rules(top)?,
        start: super::program::start_settings(top, kind.is_some())?,
        ..Attachments::default()
    };
    super::inputs::add_inputs(top, isolation, &mut attached)?;
    let mut headers = std::collections::BTreeSet::new();
    for secret in &attached.secrets {
        if let (Some(host), Some(header)) = (&secret.host, &secret.header)
            && !headers.insert((host, header.split(':').next().map(str::to_ascii_lowercase)))
        {
            let why = format!(
                "two secrets set the same header for {host}: remove `host` to pass them as environment variables"
            );
            return Err(top.require("secrets")?.error(why));
        }
    }
    if !isolation.is_isolated() {
        attached
            .network
            .retain(|rule| rule.to != Destination::Internet || rule.ports.is_some());
        if !attached.services.is_empty() {
            return Err(top.require("services")?.error(
                "an unsandboxed process cannot join the service network; remove `isolation: none`",
            ));
        }
        let network_disabled = top
            .get("network")
            .is_some_and(|c| c.as_text() == Some("none"));
        if network_disabled || attached.has_network() {
            return Err(top.require("isolation")?.error("an unsandboxed process uses the node's network directly: `network`, `publish` and a secret's `host` need a sandbox"));
        }
    }
    super::models::add_to(top, kind, &mut attached)?;
    Ok(attached)
}

pub(super) fn published_port(c: &Cursor<'_>) -> Result<PublishedPort, SpecError> {
    c.parse("a port such as 8080, 9000:80 or 0.0.0.0:9000:80")
}

fn relayed_port(c: &Cursor<'_>) -> Result<PublishedPort, SpecError> {
    let port = published_port(c)?;
    if port.protocol == PortProtocol::Udp {
        return Err(c.error("only a workload can publish a UDP port"));
    }
    if port.outside.port() == 0 {
        return Err(
            c.error("only a workload can have a port allocated; choose one from 1 to 65535")
        );
    }
    Ok(port)
}

fn secret(c: &Cursor<'_>) -> Result<SecretUse, SpecError> {
    let field = |name: &str, read: fn(&str) -> Result<String, String>| {
        c.get(name)
            .map(|c| read(c.text("a string", limits::PATH_MAX)?).map_err(|why| c.error(why)))
            .transpose()
    };
    let mut secret = SecretUse::default();
    if let Some(name) = c.as_text() {
        secret.name = name.to_owned();
    } else {
        c.check_fields(
            "a name, or a table of name, env, file, host and header",
            nested("secrets"),
        )?;
        secret = SecretUse {
            name: c
                .require("name")?
                .text("a name", limits::PATH_MAX)?
                .to_owned(),
            env: field("env", variable)?,
            file: field("file", volumes::normalize_mount_path)?,
            host: field("host", origin)?,
            header: field("header", header)?,
        };
    }
    SecretUse::check_name(&secret.name).map_err(|why| c.error(why))?;
    match (&secret.host, &secret.file) {
        (Some(_), Some(_)) => {
            return Err(c.error(
                "`host` and `file` cannot be combined: `host` keeps the secret outside the sandbox, and `file` writes it inside",
            ));
        }
        (Some(_), None) => {
            secret.header = secret
                .header
                .or_else(|| Some(format!("Authorization: Bearer {}", SecretUse::VALUE)))
        }
        (None, _) if secret.header.is_some() => {
            return Err(c.error(
                "`header` requires `host`, which selects the requests that get the header",
            ));
        }
        (None, None) if secret.env.is_none() => {
            let default_name = secret.name.to_ascii_uppercase().replace(['-', '.'], "_");
            secret.env = Some(variable(&default_name).map_err(|why| c.error(why))?);
        }
        (None, _) => {}
    }
    Ok(secret)
}

fn variable(name: &str) -> Result<String, String> {
    match is_identifier(name, 255) && !name.starts_with("PRISM_") {
        true => Ok(name.to_owned()),
        false => Err(format!(
            "{} is not a valid variable name: set `env` to a name of letters, digits and _ that does not start with PRISM_",
            quoted(name)
        )),
    }
}

/// Normalises a host to `SCHEME://HOST:PORT`.
fn origin(text: &str) -> Result<String, String> {
    let (scheme, host) = text.split_once("://").unwrap_or(("https", text));
    let default_port = match scheme {
        "https" => 443,
        "http" => 80,
        _ => return Err("expected a host name (HTTPS) or http://NAME".to_owned()),
    };
    let mut rule: EgressRule = host.trim_end_matches('/').parse()?;
    rule.ports.get_or_insert(default_port..=default_port);
    match rule.to {
        _ if rule.has_request_pattern() => Err("expected only a host name; to limit the secret to some requests, add a request rule to `network`".to_owned()),
        Destination::Name(_) => Ok(format!("{scheme}://{rule}")),
        _ => Err("expected a host name such as api.example.com; to reach an IP address or the node itself, list it in `network` and pass the secret with `env`".to_owned()),
    }
}

fn header(text: &str) -> Result<String, String> {
    let (name, value) = text.split_once(':').unwrap_or((text, SecretUse::VALUE));
    let is_name = !name.is_empty()
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    match is_name && value.contains(SecretUse::VALUE) && !value.contains(char::is_control) {
        true => Ok(format!("{name}: {}", value.trim())),
        false => Err(format!(
            "expected a name such as X-Api-Key, or \"Authorization: Token {}\"",
            SecretUse::VALUE
        )),
    }
}
