//! Merges a pipeline's top-level fields into a stage. Every value keeps its position in the file.

use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::fields::{FieldScope, top_level};
use crate::tree::{Entry, Node, Value};

/// The fields of jobs and sweeps that cannot be defaults.
const OWN_FIELDS: [&str; 3] = ["job", "sweep", "schedule"];
/// The tables whose entries are merged. Any other value of a stage replaces the default.
const MERGED_TABLES: [&str; 3] = ["env", "labels", "resources"];

/// Refuses a top-level field that is neither the pipeline's own nor a default.
pub(super) fn check_fields(top: &Cursor<'_>) -> Result<(), SpecError> {
    top.reject_fields(&["job", "sweep"], "list jobs and sweeps under `stages`")?;
    top.reject_fields(&["schedule"], "a pipeline cannot have a schedule")?;
    let mut known = vec!["pipeline", "stages", "cache"];
    known.extend(top.request.then_some("git"));
    for field in top_level(&[FieldScope::Job, FieldScope::Sweep]) {
        if !OWN_FIELDS.contains(&field) && !known.contains(&field) {
            known.push(field);
        }
    }
    top.check_fields("a table with a top-level pipeline: key", &known)
}

/// Returns the stage as a job or sweep document, with the defaults that its kind accepts.
pub(super) fn merge<'a>(
    top: &Cursor<'a>,
    stage: &Cursor<'a>,
    noun: &str,
) -> Result<Node<'a>, SpecError> {
    let accepted = top_level(&[match noun {
        "sweep" => FieldScope::Sweep,
        _ => FieldScope::Job,
    }]);
    let defaults = top.entries("a pipeline")?.iter();
    let defaults = defaults.filter(|entry| accepted.contains(&&*entry.key));
    let own = stage.entries("a job or sweep")?.iter();
    let own = own.filter(|entry| entry.key != "cache");
    Ok(Node {
        value: Value::Table(overlay(defaults, own, &MERGED_TABLES)),
        at: stage.location().position,
    })
}

/// Adds the `defaults` that `own` lacks. A null entry removes its default.
fn overlay<'e, 'a: 'e>(
    defaults: impl Iterator<Item = &'e Entry<'a>>,
    own: impl Iterator<Item = &'e Entry<'a>>,
    merged_tables: &[&str],
) -> Vec<Entry<'a>> {
    let mut entries = Vec::from_iter(own.cloned());
    for default in defaults {
        let Some(index) = entries.iter().position(|it| it.key == default.key) else {
            entries.push(default.clone());
            continue;
        };
        match (&mut entries[index].node.value, &default.node.value) {
            (Value::Null, _) => drop(entries.remove(index)),
            (Value::Table(own), Value::Table(shared)) if merged_tables.contains(&&*default.key) => {
                *own = overlay_table(shared, own);
            }
            _ => {}
        }
    }
    entries
}

fn overlay_table<'a>(defaults: &[Entry<'a>], own: &[Entry<'a>]) -> Vec<Entry<'a>> {
    overlay(defaults.iter(), own.iter(), &[])
}
