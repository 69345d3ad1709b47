//! Decodes a pool's `provider` and the section of that name.

use std::collections::BTreeMap;

use prism_types::Bytes;

use super::attachments::one_or_many;
use super::pool::line;
use super::{common, files};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::{Ec2Spec, ProviderCommandSpec, ProviderSpec, SecretUse, SlurmSpec, limits};

const PROVIDERS: [&str; 3] = ["slurm", "ec2", "command"];
const SLURM_OMITTABLE: [&str; 4] = ["--mem", "--cpus-per-task", "--gres", "--time"];
/// One provider call must have time to try every instance type in every subnet.
const EC2_COMBINATIONS_MAX: usize = 30;
const EC2_FIELDS: &[&str] = &[
    "region",
    "instance_type",
    "instance_types",
    "image",
    "launch_template",
    "launch_template_version",
    "disk_size",
    "root_device",
    "spot",
    "max_price",
    "subnet",
    "subnets",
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
        &["partition", "account", "args", "omit"],
    )?;
    Ok(SlurmSpec {
        partition: table.optional("partition", line)?,
        account: table.optional("account", line)?,
        args: table
            .optional("args", files::arguments)?
            .unwrap_or_default(),
        omit: one_or_many(table, "omit", omitted_option)?,
    })
}

fn omitted_option(c: &Cursor<'_>) -> Result<String, SpecError> {
    let option = line(c)?;
    match SLURM_OMITTABLE.contains(&option.as_str()) {
        true => Ok(option),
        false => Err(c.error(format!("expected one of {}", SLURM_OMITTABLE.join(", ")))),
    }
}

fn ec2(table: &Cursor<'_>) -> Result<Ec2Spec, SpecError> {
    table.check_fields("a table of EC2 settings", EC2_FIELDS)?;
    let spec = Ec2Spec {
        // The region becomes part of a host name.
        region: table.require("region")?.name()?.to_string(),
        instance_type: table.optional("instance_type", line)?,
        instance_types: one_or_many(table, "instance_types", line)?,
        image: table.optional("image", line)?,
        launch_template: table.optional("launch_template", line)?,
        launch_template_version: table.optional("launch_template_version", template_version)?,
        disk_size: table.optional("disk_size", disk_size)?,
        root_device: table.optional("root_device", line)?,
        spot: table.optional("spot", |c| c.boolean())? == Some(true),
        max_price: table.optional("max_price", price)?,
        subnet: table.optional("subnet", line)?,
        subnets: one_or_many(table, "subnets", line)?,
        security_groups: one_or_many(table, "security_groups", line)?,
        key_name: table.optional("key_name", line)?,
        instance_profile: table.optional("instance_profile", line)?,
        endpoint: table.optional("endpoint", url)?,
        spot_notice_url: table.optional("spot_notice_url", url)?,
        access_key_secret: table.optional("access_key_secret", secret)?,
        secret_key_secret: table.optional("secret_key_secret", secret)?,
        session_token_secret: table.optional("session_token_secret", secret)?,
    };
    check_launch_settings(table, &spec)?;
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

fn check_launch_settings(table: &Cursor<'_>, spec: &Ec2Spec) -> Result<(), SpecError> {
    if !spec.instance_types.is_empty() {
        table.reject_fields(
            &["instance_type"],
            "cannot be combined with `instance_types`",
        )?;
    } else if spec.launch_template.is_none() {
        table.require("instance_type")?;
    }
    if !spec.subnets.is_empty() {
        table.reject_fields(&["subnet"], "cannot be combined with `subnets`")?;
    }
    if spec.launch_template.is_none() {
        table.require("image")?;
        table.reject_fields(&["launch_template_version"], "needs `launch_template`")?;
    }
    let has_ami = spec.image.as_ref().is_some_and(|id| id.starts_with("ami-"));
    if spec.disk_size.is_none() {
        table.reject_fields(&["root_device"], "needs `disk_size`")?;
    } else if !has_ami && spec.root_device.is_none() {
        let message = "needs an AMI ID in `image`, or a `root_device` such as /dev/xvda";
        table.reject_fields(&["disk_size"], message)?;
    }
    let count = spec.instance_types.len().max(1) * spec.subnets.len().max(1);
    if count > EC2_COMBINATIONS_MAX {
        return Err(table.error(format!(
            "{count} combinations of instance type and subnet; the limit is {EC2_COMBINATIONS_MAX}"
        )));
    }
    Ok(())
}

fn template_version(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = line(c)?;
    match matches!(text.as_str(), "$Latest" | "$Default") || text.parse::<u64>().is_ok() {
        true => Ok(text),
        false => Err(c.error("expected a version number, $Latest or $Default")),
    }
}

fn disk_size(c: &Cursor<'_>) -> Result<Bytes, SpecError> {
    let size: Bytes = c.parse("a size such as 100Gi")?;
    match size < Bytes::mib(1024) {
        true => Err(c.error("expected a size of at least 1Gi, such as 100Gi")),
        false => Ok(size),
    }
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
