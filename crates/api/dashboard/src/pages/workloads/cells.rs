//! Table cells and formatting shared by the dashboard's workload, stack, schedule and sandbox pages.

use prism_api::WorkloadView;
use prism_types::{Labels, NodeId, Resources};

use crate::ui::{Badge, Cell, Tone};
use crate::{PageContext, format};

/// Maximum number of characters of a message or value in a table.
const EXCERPT_MAX: usize = 300;

pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

pub(crate) fn message(text: Option<&str>) -> Cell {
    Cell::optional(text.map(excerpt))
}

pub(crate) fn state(workload: &WorkloadView) -> Badge {
    match workload.asleep {
        true => Badge::new("Asleep", Tone::Muted),
        false => Badge::state(workload.status),
    }
}

/// Ready replicas, with those of older revisions in another colour.
pub(crate) fn readiness(workload: &WorkloadView) -> Cell {
    let outdated = workload.ready.saturating_sub(workload.up_to_date);
    Cell::progress(
        &[
            (Tone::Good, u64::from(workload.up_to_date)),
            (Tone::Warning, u64::from(outdated)),
        ],
        u64::from(workload.replicas.max(workload.ready)),
        format!("{} / {}", workload.ready, workload.replicas),
    )
}

/// Why a workload needs attention. Its state alone does not reveal an automatic rollback.
pub(crate) fn problem(workload: &WorkloadView) -> Cell {
    match &workload.rollout.failure {
        Some(failure) if workload.message.is_none() => {
            let text = format!("Revision {} failed: {}", failure.revision, failure.message);
            Cell::text(excerpt(&text)).tone(Tone::Bad)
        }
        _ => message(workload.message.as_deref().or(workload.waiting.as_deref())),
    }
}

pub(crate) fn node(cx: &PageContext, id: Option<NodeId>, name: Option<&str>) -> Cell {
    match id.zip(name) {
        Some((id, name)) => Cell::link(name, cx.url(&format!("/ui/nodes/{id}"))).checked(cx),
        None => Cell::optional(id),
    }
}

pub(crate) fn resources(resources: &Resources) -> String {
    let mut parts = vec![
        format!("{} CPU", format::cpus(u64::from(resources.cpu.0))),
        format!("{} memory", format::bytes(resources.memory.0)),
    ];
    if resources.disk.0 > 0 {
        parts.push(format!("{} disk", format::bytes(resources.disk.0)));
    }
    if !resources.gpu.is_none() {
        parts.push(format!("{} GPU", resources.gpu));
    }
    parts.join(", ")
}

pub(crate) fn labels(labels: &Labels) -> String {
    format::join(labels.iter().map(|(key, value)| format!("{key}={value}")))
}

/// Shortens a commit's ID, and keeps the mark of uncommitted changes.
pub(crate) fn commit(commit: &str) -> String {
    let id = commit.trim_end_matches("-dirty");
    format!("{id:.12}{}", &commit[id.len()..])
}

/// An image reference without its digest.
pub(crate) fn image_name(reference: &str) -> &str {
    reference
        .split_once('@')
        .map_or(reference, |(name, _)| name)
}
