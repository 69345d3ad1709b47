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
    for (index, revision) in revisions.iter().enumerate() {
        let number = revision.revision;
        let rollback = workload.rollback(cx, number).when(!revision.current);
        let row = vec![
            Cell::text(number),
            Cell::badge(result(revision)),
            Cell::time(cx, revision.created),
            Cell::optional(revision.author.as_deref()),
            Cell::text(summary(revision, revisions.get(index + 1))),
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

fn summary(revision: &RevisionView, previous: Option<&RevisionView>) -> String {
    let commit = revision.commit.as_deref();
    let commit = commit.filter(|_| previous.is_none_or(|it| it.commit != revision.commit));
    // A new commit says more than the digests of its image.
    let is_image = |it: &FieldChangeView| matches!(it.field.as_str(), "image" | "image.digest");
    let changes = values::shown(&revision.changes).filter(|it| commit.is_none() || !is_image(it));
    let mut parts = Vec::from_iter(changes.map(describe));
    if parts.len() > CHANGES_MAX {
        let more = parts.drain(CHANGES_MAX..).count();
        parts.push(format!("{more} more"));
    }
    if let Some(commit) = commit {
        parts.insert(0, format!("Commit {}", cells::commit(commit)));
    }
    if revision.cause == RevisionCause::Restart {
        parts.insert(0, "Restarted".to_owned());
    } else if revision.revision == 1 {
        parts.insert(0, "Created".to_owned());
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
