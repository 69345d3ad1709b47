//! The table of a workload's revisions.

use prism_api::{FieldChangeView, RevisionView};
use prism_types::RevisionCause;

use super::context::ManagedWorkload;
use super::{cells, values};
use crate::PageContext;
use crate::ui::{Badge, Cell, Column, Table, Tone};

/// Maximum number of changed fields shown for one revision.
const CHANGES_MAX: usize = 8;

pub(super) fn table(
    cx: &PageContext,
    workload: &ManagedWorkload,
    revisions: &[RevisionView],
) -> Table {
    let columns = vec![
        Column::number("Revision"),
        Column::text("Result"),
        Column::text("Created").secondary(),
        Column::text("Author").secondary(),
        Column::wide("Changes"),
        Column::text(""),
    ];
    let mut table = Table::new(cx, "History", columns);
    for revision in revisions {
        let number = revision.revision;
        let rollback = workload.rollback(cx, number).when(!revision.current);
        let row = vec![
            Cell::text(number),
            Cell::badge(result(revision)),
            Cell::time(cx, revision.created),
            Cell::optional(revision.author.as_deref()),
            Cell::text(match &revision.commit {
                Some(commit) => format!("Commit {}. {}", cells::commit(commit), summary(revision)),
                None => summary(revision),
            }),
            Cell::action(rollback),
        ];
        table.row(number, row);
    }
    table
}

fn result(revision: &RevisionView) -> Badge {
    match (revision.current, revision.failure.is_some()) {
        (true, true) => Badge::new("Current, failed", Tone::Bad),
        (true, false) => Badge::new("Current", Tone::Good),
        (false, true) => Badge::new("Failed", Tone::Bad),
        (false, false) if revision.completed => Badge::new("Replaced", Tone::Muted),
        (false, false) => Badge::new("Interrupted", Tone::Muted),
    }
}

fn summary(revision: &RevisionView) -> String {
    let mut parts: Vec<String> = revision
        .changes
        .iter()
        .take(CHANGES_MAX)
        .map(describe)
        .collect();
    if revision.changes.len() > CHANGES_MAX {
        parts.push(format!("{} more", revision.changes.len() - CHANGES_MAX));
    }
    if revision.cause == RevisionCause::Restart {
        parts.insert(0, "Restarted".to_owned());
    } else if revision.revision == 1 {
        parts.push("Created".to_owned());
    }
    if let Some(failure) = &revision.failure {
        parts.push(format!("failed: {}", cells::excerpt(&failure.message)));
    }
    parts.join("; ")
}

/// The API hides both values from viewers.
fn describe(change: &FieldChangeView) -> String {
    let value = |text: Option<&str>| cells::excerpt(text.unwrap_or("unset"));
    let [from, to] = values::sides(change);
    match (from.as_deref(), to.as_deref()) {
        (None, None) => change.field.clone(),
        (from, to) => format!("{}: {} → {}", change.field, value(from), value(to)),
    }
}
