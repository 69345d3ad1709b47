//! Decodes the fields that send a job to pools and other clusters, and `verify`.

use super::attachments::one_or_many;
use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::{NameFilter, OffloadRules, OverflowRule};

pub(super) fn rules(top: &Cursor<'_>) -> Result<OffloadRules, SpecError> {
    let rules = OffloadRules {
        pools: names(top, "pools")?,
        cluster: top.optional("cluster", |c| c.name())?,
        overflow: top.optional("overflow", overflow)?,
        rerun_after: top.optional("rerun_after", |c| c.duration())?,
        export_secrets: top.optional("export_secrets", |c| c.boolean())? == Some(true),
    };
    if rules.rerun_after.is_some() && top.get("single_instance").is_some_and(|c| c.is_true()) {
        let why = "cannot be combined with `single_instance`, because the silent cluster may still run the job";
        return Err(top.require("rerun_after")?.error(why));
    }
    Ok(rules)
}

fn overflow(c: &Cursor<'_>) -> Result<OverflowRule, SpecError> {
    c.check_fields(
        "a table of clusters and after",
        &["clusters", "after", "prefer"],
    )?;
    let clusters = names(c, "clusters")?;
    if clusters.is_empty() {
        return Err(c.error("expected `clusters`, with at least one name or \"*\""));
    }
    let after = c.optional("after", |c| c.duration())?;
    Ok(OverflowRule {
        clusters,
        after: after.unwrap_or(OverflowRule::DEFAULT_AFTER),
        by_latency: c.optional("prefer", prefers_latency)? == Some(true),
    })
}

fn prefers_latency(c: &Cursor<'_>) -> Result<bool, SpecError> {
    match c.as_text() {
        Some("latency") => Ok(true),
        Some("order") => Ok(false),
        _ => Err(c.error("expected order or latency")),
    }
}

fn names(owner: &Cursor<'_>, field: &str) -> Result<NameFilter, SpecError> {
    let entries = one_or_many(owner, field, |c| match c.as_text() {
        Some(NameFilter::ANY) => Ok(NameFilter::ANY.to_owned()),
        _ => Ok(c.name()?.to_string()),
    })?;
    Ok(NameFilter(entries))
}

/// Whether each task runs on two nodes.
pub(super) fn verify(top: &Cursor<'_>) -> Result<bool, SpecError> {
    Ok(top.optional("verify", |c| c.count(1, 2))? == Some(2))
}
