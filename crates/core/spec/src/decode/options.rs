//! Decodes a workload's container settings.

use core::net::IpAddr;
use std::collections::BTreeMap;

use prism_types::{Bytes, nearest};

use super::attachments::one_or_many;
use super::{container_path, files, host_name};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::{
    CAPABILITIES, ContainerOptions, KindSpec, TmpfsMount, ULIMIT_NAMES, UlimitRange,
    UnlimitedResources, limits,
};

pub(super) const FIELDS: &[&str] = &[
    "hostname",
    "domainname",
    "extra_hosts",
    "dns",
    "dns_search",
    "read_only",
    "tmpfs",
    "shm_size",
    "ulimits",
    "cap_add",
    "cap_drop",
    "no_new_privileges",
    "tty",
    "stdin_open",
    "log_bytes",
];

/// The kernel's limit for host and domain names.
const UTS_NAME_MAX: usize = 64;
/// Directories that a tmpfs can replace, although a volume cannot.
const RUNTIME_DIRECTORIES: &[&str] = &["/run", "/var/run", "/dev/shm"];

pub(super) fn options(top: &Cursor<'_>, kind: &KindSpec) -> Result<ContainerOptions, SpecError> {
    Ok(ContainerOptions {
        hostname: top.optional("hostname", |c| name(c, UTS_NAME_MAX))?,
        domainname: top.optional("domainname", |c| name(c, UTS_NAME_MAX))?,
        extra_hosts: one_or_many(top, "extra_hosts", extra_host)?,
        dns: one_or_many(top, "dns", |c| c.parse("an IP address"))?,
        dns_search: one_or_many(top, "dns_search", |c| match c.as_text() {
            // Docker's way to clear the search list.
            Some(".") => Ok(".".to_owned()),
            _ => name(c, limits::HOST_NAME_MAX),
        })?,
        read_only: flag(top, "read_only")?,
        tmpfs: one_or_many(top, "tmpfs", |c| tmpfs(c, kind))?,
        shm_size: top.optional("shm_size", size)?,
        ulimits: top.optional("ulimits", ulimits)?.unwrap_or_default(),
        cap_add: one_or_many(top, "cap_add", capability)?,
        cap_drop: one_or_many(top, "cap_drop", capability)?,
        no_new_privileges: flag(top, "no_new_privileges")?,
        tty: flag(top, "tty")?,
        stdin_open: flag(top, "stdin_open")?,
        log_bytes: top.optional("log_bytes", size)?,
        unlimited: UnlimitedResources::default(),
        secret_access: Default::default(),
        build: None,
    })
}

fn flag(table: &Cursor<'_>, field: &str) -> Result<bool, SpecError> {
    Ok(table.optional(field, |c| c.boolean())?.unwrap_or(false))
}

fn name(c: &Cursor<'_>, most: usize) -> Result<String, SpecError> {
    host_name(c.scalar("a host name", most)?).map_err(|why| c.error(why))
}

fn size(c: &Cursor<'_>) -> Result<Bytes, SpecError> {
    let size: Bytes = c.parse("a size such as 64Mi")?;
    if size.0 < 1_000 {
        return Err(c.error("expected at least 1k; a number without a unit is bytes"));
    }
    Ok(size)
}

fn extra_host(c: &Cursor<'_>) -> Result<(String, String), SpecError> {
    const ENTRY: &str = "NAME=ADDRESS or NAME=host-gateway";
    let text = c.text(ENTRY, limits::PATH_MAX)?;
    let (name, address) = text.split_once(['=', ':']).unwrap_or((text, ""));
    let address = address.trim_matches(['[', ']']);
    if address != ContainerOptions::HOST_GATEWAY && address.parse::<IpAddr>().is_err() {
        return Err(c.error(format!("expected {ENTRY}, found {}", quoted(text))));
    }
    let name = host_name(name).map_err(|why| c.error(why))?;
    Ok((name, address.to_owned()))
}

fn tmpfs(c: &Cursor<'_>, kind: &KindSpec) -> Result<TmpfsMount, SpecError> {
    let path = if c.is_table() {
        c.check_fields("a table", &["at", "size", "mode", "uid", "gid", "exec"])?;
        c.require("at")?
    } else {
        *c
    };
    let at = match path.text("a path", limits::PATH_MAX)? {
        at if at.contains(':') => {
            return Err(path.error("write options as a table, such as {at: /tmp, size: 64Mi}"));
        }
        at if RUNTIME_DIRECTORIES.contains(&at) => at.to_owned(),
        at => container_path(at, kind).map_err(|why| path.error(why))?,
    };
    Ok(TmpfsMount {
        at,
        size: c.optional("size", size)?,
        mode: c.optional("mode", |c| files::mode(c, 0o7777))?,
        uid: c.optional("uid", |c| c.count(0, u32::MAX - 1))?,
        gid: c.optional("gid", |c| c.count(0, u32::MAX - 1))?,
        exec: flag(c, "exec")?,
    })
}

fn ulimits(table: &Cursor<'_>) -> Result<BTreeMap<String, UlimitRange>, SpecError> {
    let mut ulimits = BTreeMap::new();
    for entry in table.entries("a table such as {nofile: 65536}")? {
        let c = table.enter(entry);
        let range = ulimit(&c)?;
        if !ULIMIT_NAMES.contains(&&*entry.key) {
            let names = ULIMIT_NAMES.join(", ");
            return Err(c.error(format!("unknown limit; the limits are {names}")));
        }
        ulimits.insert(entry.key.to_string(), range);
    }
    Ok(ulimits)
}

fn ulimit(c: &Cursor<'_>) -> Result<UlimitRange, SpecError> {
    let (soft, hard) = if c.is_table() {
        c.check_fields("a table", &["soft", "hard"])?;
        (c.require("soft")?, c.require("hard")?)
    } else {
        (*c, *c)
    };
    let (soft, hard) = (soft.integer(-1, i64::MAX)?, hard.integer(-1, i64::MAX)?);
    if hard != -1 && (soft == -1 || soft > hard) {
        return Err(c.error(format!("soft ({soft}) must not exceed hard ({hard})")));
    }
    Ok(UlimitRange { soft, hard })
}

fn capability(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("a capability such as NET_RAW, or ALL", 64)?;
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    if name == "ALL" || CAPABILITIES.contains(&name) {
        return Ok(name.to_owned());
    }
    let hint = match nearest(name, CAPABILITIES.iter().copied()) {
        Some(near) => format!("did you mean {near}?"),
        None => "see `man 7 capabilities`".to_owned(),
    };
    Err(c.error(format!("unknown capability {}; {hint}", quoted(text))))
}
