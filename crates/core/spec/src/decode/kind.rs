//! Decodes a workload's `kind` and the fields that belong to that kind.

use std::collections::{BTreeMap, BTreeSet};

use super::{common, files};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::{CustomSpec, ImageRef, KindSpec, ProcessSpec, limits};

/// Kind names that are reserved for built-in drivers.
const UNSUPPORTED: &[&str] = &["container", "docker", "vm", "microvm"];

const PROCESS_FIELDS: &[&str] = &["image", "command", "workdir", "pids"];
const CUSTOM_FIELDS: &[&str] = &["config"];

/// Also refuses top-level fields that are neither in `shared_fields` nor used by the kind.
pub(super) fn kind(
    top: &Cursor<'_>,
    shared_fields: &[&str],
    custom_kinds: &BTreeSet<String>,
) -> Result<KindSpec, SpecError> {
    const TABLE: &str = "a table of workload fields";
    let name = match top.get("kind") {
        Some(c) => kind_name(&c, custom_kinds)?,
        None => ProcessSpec::KIND.to_owned(),
    };
    if name == ProcessSpec::KIND {
        top.only(TABLE, &[shared_fields, PROCESS_FIELDS].concat())?;
        return process(top).map(KindSpec::Process);
    }
    top.only(TABLE, &[shared_fields, CUSTOM_FIELDS].concat())?;
    Ok(KindSpec::Custom(CustomSpec {
        kind: name,
        config: config(top)?,
    }))
}

fn kind_name(c: &Cursor<'_>, custom_kinds: &BTreeSet<String>) -> Result<String, SpecError> {
    let name = c.text("a kind such as process", 64)?;
    if UNSUPPORTED.contains(&name) {
        let message = format!("{name} is not supported in this version; use kind: process");
        return Err(c.error(message));
    }
    if name != ProcessSpec::KIND && !custom_kinds.contains(name) {
        return Err(c.error(format!("unknown kind {}; use kind: process", quoted(name))));
    }
    Ok(name.to_owned())
}

fn process(top: &Cursor<'_>) -> Result<ProcessSpec, SpecError> {
    if common::image(top)? != ImageRef::Host {
        return Err(top.need("image")?.error(
            "workloads with an image are not supported in this version; remove `image` to run the command on the host's /usr",
        ));
    }
    Ok(ProcessSpec {
        command: files::command(&top.need("command")?)?,
        workdir: top.get("workdir").map(|c| workdir(&c)).transpose()?,
        pids: common::pids(top)?,
    })
}

fn workdir(c: &Cursor<'_>) -> Result<String, SpecError> {
    const PATH: &str = "an absolute path without `..`";
    let path = c.text(PATH, limits::PATH_MAX)?;
    if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
        return Err(c.error(format!("expected {PATH}, found {}", quoted(path))));
    }
    Ok(path.to_owned())
}

fn config(top: &Cursor<'_>) -> Result<BTreeMap<String, String>, SpecError> {
    const BYTES_MAX: usize = 64 << 10;
    let mut config = BTreeMap::new();
    let Some(table) = top.get("config") else {
        return Ok(config);
    };
    let mut bytes = 0;
    for entry in table.entries("a table of driver settings")? {
        let c = table.enter(entry);
        let value = c.scalar("a string or number", BYTES_MAX)?;
        bytes += entry.key.len() + value.len();
        if bytes > BYTES_MAX {
            return Err(table.error(format!("more than {BYTES_MAX} bytes of names and values")));
        }
        config.insert(entry.key.to_string(), value.to_owned());
    }
    Ok(config)
}
