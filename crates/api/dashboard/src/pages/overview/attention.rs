//! The overview's section on work that needs attention.

use prism_api::{ATTENTION_LIMIT_MAX, AttentionItem, AttentionTotal, Overview, WorkType};
use prism_types::Name;

use super::stats::Stat;
use crate::pages::jobs::shorten;
use crate::pages::kind::ResourceKind;
use crate::ui::{Cell, Column, Table, Tone};
use crate::{PageContext, format};

pub(super) const LIMIT_PARAM: &str = "attention_limit";
const MESSAGE_CHARS: usize = 300;

/// Headline counts of agent problems, omitting those that are zero.
pub(super) fn stats(cx: &PageContext, overview: &Overview) -> Vec<Stat> {
    let counts = overview.agents.clone().unwrap_or_default();
    let all = [
        (
            "Blocked saves",
            counts.blocked_saves,
            "waiting for storage",
            "RUNNING",
            Tone::Bad,
        ),
        (
            "Parked agents",
            counts.parked,
            "waiting for a resume",
            "PARKED",
            Tone::Warning,
        ),
        (
            "Approvals",
            counts.pending_approvals,
            "waiting for an answer",
            "",
            Tone::Warning,
        ),
    ];
    all.into_iter()
        .filter(|(_, count, ..)| *count > 0)
        .map(|(label, count, note, state, tone)| Stat {
            label: label.to_owned(),
            value: format::count(count),
            note: note.to_owned(),
            href: Some(cx.url_with("/ui/agents", &[("state", state)])),
            tone: Some(tone),
        })
        .collect()
}

/// The list of what needs attention, with its totals.
pub(super) struct AttentionSection {
    pub totals: Vec<Cell>,
    pub table: Table,
    /// Leads to the longest list, while this one is shorter and incomplete.
    pub more_url: Option<String>,
}

pub(super) fn section(cx: &PageContext, overview: &Overview) -> Option<AttentionSection> {
    let items = overview.attention();
    let totals = overview.attention_totals.as_deref().unwrap_or_default();
    let total: u64 = totals.iter().map(|it| it.total).sum();
    let is_incomplete = total > items.len() as u64;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Namespace").secondary(),
        Column::wide("Cause"),
    ];
    let mut table = Table::new(cx, "Needs attention", columns);
    if is_incomplete {
        table = table.total(total);
    }
    for (index, item) in items.iter().enumerate() {
        table.row(index, row(cx, item));
    }
    let longest = ATTENTION_LIMIT_MAX.to_string();
    let can_grow = is_incomplete && cx.query(LIMIT_PARAM) != Some(&longest);
    (!items.is_empty()).then(|| AttentionSection {
        totals: totals.iter().map(|it| total_cell(cx, it)).collect(),
        table,
        more_url: can_grow.then(|| cx.here(&[(LIMIT_PARAM, &longest)])),
    })
}

fn row(cx: &PageContext, item: &AttentionItem) -> Vec<Cell> {
    let namespace = item.namespace.as_ref().map(Name::as_str);
    let name = match ResourceKind::named(&item.kind) {
        Some(kind) => {
            let url = kind.url(cx, &item.name, item.id.as_deref(), namespace);
            Cell::link(&item.name, url).note(kind.singular())
        }
        None => Cell::text(&item.name).note(&item.kind),
    };
    vec![
        name,
        Cell::state(&item.state),
        Cell::optional(namespace),
        Cell::text(shorten(&item.message, MESSAGE_CHARS)),
    ]
}

fn total_cell(cx: &PageContext, total: &AttentionTotal) -> Cell {
    let count = format::count(total.total);
    let Some(kind) = ResourceKind::named(&total.kind) else {
        let ending = if total.total == 1 { "" } else { "s" };
        return Cell::text(format!("{count} {}{ending}", total.kind));
    };
    let noun = match (kind, total.total) {
        // One agent can have several approvals.
        (ResourceKind::Work(WorkType::Agent), 1) => "agent problem",
        (ResourceKind::Work(WorkType::Agent), _) => "agent problems",
        (_, 1) => kind.singular(),
        _ => kind.plural(),
    };
    Cell::link(format!("{count} {noun}"), cx.url(&kind.list_path()))
}
