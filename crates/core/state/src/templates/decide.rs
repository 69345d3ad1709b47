//! Writes and removes sandbox templates with compare-and-swap.

use prism_types::{Bytes, Id, Name, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{Reply, TemplateChange, TemplateRecord, Visibility};

const TEMPLATES_MAX: usize = 10_000;
const SNAPSHOTS_MAX: usize = 256;
const DOCUMENT_MAX: Bytes = Bytes(512 << 10);
/// Total size of a namespace's documents, which every server holds in memory.
const NAMESPACE_MAX: Bytes = Bytes(64 << 20);

pub(crate) fn set(d: &mut ChangeBuilder<'_>, new: &TemplateRecord) -> Result<Reply, Rejection> {
    let TemplateRecord {
        namespace, name, ..
    } = new;
    d.state.require_named_format("templates")?;
    if !new.sealed.is_empty() {
        d.state.require_format_4("encrypted templates")?;
    }
    d.state
        .find_namespace(namespace.as_str(), &Visibility::everything())?;
    let current = d
        .state
        .template(namespace, name)
        .map_or(0, |old| old.version);
    check_version(name, current, new.version)?;
    let others = d
        .state
        .templates(namespace)
        .filter(|other| other.name != *name);
    check_limits(new, others).map_err(|message| Rejection::new(Reason::Invalid, message))?;
    // Using the clock keeps a recreated template from repeating its old versions.
    let version = d.now.0.max(current + 1);
    d.push(TemplateChange::Put(Box::new(TemplateRecord {
        version,
        ..new.clone()
    })));
    Ok(Reply::Ok)
}

pub(crate) fn remove(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    name: &Name,
    version: Option<u64>,
) -> Result<Reply, Rejection> {
    let Some(old) = d.state.template(namespace, name) else {
        return Err(Rejection::new(
            Reason::NotFound,
            format!("there is no template {name} in namespace {namespace}"),
        ));
    };
    check_version(name, old.version, version.unwrap_or(old.version))?;
    d.push(TemplateChange::Removed(namespace.clone(), name.clone()));
    Ok(Reply::Ok)
}

fn check_version(name: &Name, current: u64, expected: u64) -> Result<(), Rejection> {
    if current == expected {
        return Ok(());
    }
    let message = format!("template {name} has version {current}, not {expected}; read it again");
    Err(Rejection::new(Reason::Conflict, message))
}

fn check_limits<'a>(
    new: &TemplateRecord,
    others: impl Iterator<Item = &'a TemplateRecord>,
) -> Result<(), String> {
    if new.snapshots.len() > SNAPSHOTS_MAX
        || new.snapshots.iter().any(|id| id.parse::<Id>().is_err())
    {
        return Err(format!(
            "snapshots: expected at most {SNAPSHOTS_MAX} snapshot IDs"
        ));
    }
    let size = new.document_bytes();
    if size > DOCUMENT_MAX.0 {
        return Err(format!(
            "the template's document has {size} bytes; the limit is {DOCUMENT_MAX}"
        ));
    }
    let (count, total) = others.fold((1, size), |(count, total), other| {
        (count + 1, total + other.document_bytes())
    });
    if count > TEMPLATES_MAX || total > NAMESPACE_MAX.0 {
        return Err(format!(
            "namespace {} has reached the limit of {TEMPLATES_MAX} templates or {NAMESPACE_MAX} of template documents; delete unused templates",
            new.namespace
        ));
    }
    Ok(())
}
