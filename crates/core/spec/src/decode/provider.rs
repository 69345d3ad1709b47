//! Decodes a pool's `provider` and the section of that name.

use std::collections::BTreeMap;

use super::attachments::one_or_many;
use super::pool::line;
use super::{common, files};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::{Ec2Spec, ProviderCommandSpec, ProviderSpec, SecretUse, SlurmSpec, limits};

const PROVIDERS: [&str; 3] = ["slurm", "ec2", "command"];
const EC2_FIELDS: &[&str] = &[
    "region",
    "instance_type",
    "image",
    "spot",
    "max_price",
    "subnet",
    "security_groups",
    "key_name",
    "instance_profile",
    "endpoint",
    "spot_notice_url",
    "access_key_secret",
    "secret_key_secret",
    "session_token_secret",
];

pub(super) fn provider(top: &Cursor<'_>) -> Result<ProviderSpec, SpecError> {
    let field = top.require("provider")?;
    let name = field.text("slurm, ec2 or command", 64)?;
    let provider = match name {
        "slurm" => ProviderSpec::Slurm(top.optional("slurm", slurm)?.unwrap_or_default()),
        "ec2" => ProviderSpec::Ec2(Box::new(ec2(&top.require("ec2")?)?)),
        "command" => ProviderSpec::Command(command(&top.require("command")?)?),
        other => {
            let found = quoted(other);
            return Err(field.error(format!("expected slurm, ec2 or command, found {found}")));
        }
    };
    let others: Vec<&str> = PROVIDERS.into_iter().filter(|p| *p != name).collect();
    top.reject_fields(&others, &format!("does not apply to the provider {name}"))?;
    Ok(provider)
}

fn slurm(table: &Cursor<'_>) -> Result<SlurmSpec, SpecError> {
    table.check_fields(
        "a table of Slurm settings",
        &["partition", "account", "args"],
    )?;
    Ok(SlurmSpec {
        partition: table.optional("partition", line)?,
        account: table.optional("account", line)?,
        args: table
            .optional("args", files::arguments)?
            .unwrap_or_default(),
    })
}

fn ec2(table: &Cursor<'_>) -> Result<Ec2Spec, SpecError> {
    table.check_fields("a table of EC2 settings", EC2_FIELDS)?;
    let spec = Ec2Spec {
        // The region becomes part of a host name.
        region: table.require("region")?.name()?.to_string(),
        instance_type: line(&table.require("instance_type")?)?,
        image: line(&table.require("image")?)?,
        spot: table.optional("spot", |c| c.boolean())? == Some(true),
        max_price: table.optional("max_price", price)?,
        subnet: table.optional("subnet", line)?,
        security_groups: one_or_many(table, "security_groups", line)?,
        key_name: table.optional("key_name", line)?,
        instance_profile: table.optional("instance_profile", line)?,
        endpoint: table.optional("endpoint", url)?,
        spot_notice_url: table.optional("spot_notice_url", url)?,
        access_key_secret: table.optional("access_key_secret", secret)?,
        secret_key_secret: table.optional("secret_key_secret", secret)?,
        session_token_secret: table.optional("session_token_secret", secret)?,
    };
    if !spec.spot {
        table.reject_fields(&["max_price"], "needs `spot: true`")?;
    }
    if spec.secret_key_secret.is_some() || spec.session_token_secret.is_some() {
        table.require("access_key_secret")?;
    }
    if spec.access_key_secret.is_some() {
        table.require("secret_key_secret")?;
    }
    Ok(spec)
}

fn price(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = line(c)?;
    let is_decimal = text.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    match text.parse::<f64>() {
        Ok(price) if is_decimal && price > 0.0 => Ok(text),
        _ => Err(c.error("expected US dollars per hour, such as 0.25")),
    }
}

fn url(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = line(c)?;
    match text.split_once("://") {
        Some(("http" | "https", rest)) if !rest.is_empty() && !rest.contains(' ') => Ok(text),
        _ => Err(c.error("expected a URL that starts with https:// or http://")),
    }
}

fn secret(c: &Cursor<'_>) -> Result<String, SpecError> {
    let name = c.text("the name of a secret", limits::PATH_MAX)?;
    SecretUse::check_name(name).map_err(|why| c.error(why))?;
    Ok(name.to_owned())
}

fn command(table: &Cursor<'_>) -> Result<ProviderCommandSpec, SpecError> {
    table.check_fields(
        "a table of run, env and secrets",
        &["run", "env", "secrets"],
    )?;
    let run = one_or_many(table, "run", line)?;
    if run.is_empty() {
        return Err(table.error("expected `run`, with a program and its arguments"));
    }
    Ok(ProviderCommandSpec {
        run,
        env: common::env(table)?,
        secrets: table.optional("secrets", secrets)?.unwrap_or_default(),
    })
}

fn secrets(table: &Cursor<'_>) -> Result<BTreeMap<String, String>, SpecError> {
    let entries = table.entries("a table such as {API_TOKEN: cloud-token}")?;
    if entries.len() > limits::ATTACHED_MAX {
        let (count, most) = (entries.len(), limits::ATTACHED_MAX);
        return Err(table.error(format!("{count} secrets; the limit is {most}")));
    }
    let mut secrets = BTreeMap::new();
    for entry in entries {
        let c = table.enter(entry);
        if !common::is_identifier(&entry.key, 255) {
            return Err(c.error(format!(
                "{} is not a valid variable name",
                quoted(&entry.key)
            )));
        }
        secrets.insert(entry.key.to_string(), secret(&c)?);
    }
    Ok(secrets)
}
