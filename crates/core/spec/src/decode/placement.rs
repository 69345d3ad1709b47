//! Decodes `constraints` and `preempt`.

use std::collections::BTreeSet;

use prism_types::Bytes;

use super::common;
use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::fields::{Field, fields, nested};
use crate::{Constraint, PlacementRules, limits};

pub(super) const FIELDS: &[Field] = fields! {
    /// Stops running tasks of a lower priority when no node has capacity. They are queued again without using up a retry. Instances and sandboxes are
    /// never preempted.
    "preempt" in [Job, Sweep, Workload] { type: "boolean", default: "`false`", schema: boolean() }
    /// Up to 64 conditions that a node must meet, such as `{disk: ssd}`. A key is a node label, `node.name`, `node.id` or `node.arch`.
    /// `node.gpu.model` and `node.gpu.min_memory` select GPUs.
    "constraints" in [Job, Sweep, Sandbox, Workload, AgentProcess] { type: "map", default: "none", schema: short_map(any(), limits::LABELS_MAX) }
    /// The required value, or a list of up to 64 allowed values.
    "constraints.NAME" in [Job, Sweep, Sandbox, Workload, Agent] { type: "value, list or object", default: "none", schema: value_or_object() }
    /// Excluded values. A node without the label meets the condition.
    "constraints.NAME.not" in [Job, Sweep, Sandbox, Workload, Agent] { type: "value or list", default: "required", schema: not_object() }
};

pub(super) fn rules(top: &Cursor<'_>) -> Result<PlacementRules, SpecError> {
    Ok(PlacementRules {
        constraints: top
            .optional("constraints", constraints)?
            .unwrap_or_default(),
        preempt: top.optional("preempt", |c| c.boolean())?.unwrap_or(false),
    })
}

/// Sorted, so that the order in the file does not affect a job's identity.
fn constraints(table: &Cursor<'_>) -> Result<Vec<Constraint>, SpecError> {
    let entries = table.entries("a table of node labels such as {disk: ssd}")?;
    if entries.len() > limits::LABELS_MAX {
        let most = limits::LABELS_MAX;
        return Err(table.error(format!(
            "{} constraints; the limit is {most}",
            entries.len()
        )));
    }
    let mut constraints = Vec::new();
    for entry in entries {
        let c = table.enter(entry);
        if entry.key.starts_with(Constraint::GPU_PREFIX) {
            check_gpu_constraint(&c, &entry.key)?;
        }
        let key = common::label_key(&c, &entry.key)?;
        let negated = c.is_table();
        let values = if negated {
            c.check_fields("a table", nested("constraints.NAME"))?;
            values(&c.require("not")?)?
        } else {
            values(&c)?
        };
        constraints.push(Constraint {
            key,
            values,
            negated,
        });
    }
    constraints.sort();
    Ok(constraints)
}

fn check_gpu_constraint(c: &Cursor<'_>, key: &str) -> Result<(), SpecError> {
    const SIZE: &str = "expected one size with a unit, such as 40G";
    let (model, memory) = (Constraint::GPU_MODEL, Constraint::GPU_MIN_MEMORY);
    if key == memory {
        if c.is_table() {
            return Err(c.error(SIZE));
        }
        return match values(c)?.as_slice() {
            [size] if size.parse().is_ok_and(|size: Bytes| size >= Bytes::mib(1)) => Ok(()),
            _ => Err(c.error(SIZE)),
        };
    }
    if key != model {
        return Err(c.error(format!(
            "unknown GPU constraint: expected {model} or {memory}"
        )));
    }
    let names = match c.is_table() {
        true => c.optional("not", values)?.unwrap_or_default(),
        false => values(c)?,
    };
    let is_blank = |name: &String| crate::gpu_constraints::model_words(name).next().is_none();
    match names.iter().any(is_blank) {
        true => Err(c.error("expected words of a product name, such as A100")),
        false => Ok(()),
    }
}

fn values(c: &Cursor<'_>) -> Result<Vec<String>, SpecError> {
    if !c.is_list() {
        return Ok(vec![common::label_value(c)?]);
    }
    let mut values = BTreeSet::new();
    for item in c.items("a list of label values", limits::CONSTRAINT_VALUES_MAX)? {
        values.insert(common::label_value(&item)?);
    }
    if values.is_empty() {
        return Err(c.error("the list is empty: expected at least one value"));
    }
    Ok(values.into_iter().collect())
}
