//! The overview's section on agents that need attention.

use prism_api::Overview;

use super::stats::Stat;
use crate::pages::agents::agent_path;
use crate::ui::{Cell, Column, Table, Tone};
use crate::{PageContext, format};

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
            href: cx.url_with("/ui/agents", &[("state", state)]),
            tone: Some(tone),
        })
        .collect()
}

pub(super) fn table(cx: &PageContext, overview: &Overview) -> Option<Table> {
    let agents = &overview.agents_needing_attention;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Namespace").secondary(),
        Column::wide("Message"),
    ];
    let mut table = Table::new(cx, "Agents that need attention", columns);
    for (index, agent) in agents.iter().enumerate() {
        let url = cx.url_in(&agent_path(&agent.name), agent.namespace.as_str());
        let row = vec![
            Cell::link(&agent.name, url),
            Cell::state(agent.state),
            Cell::text(&agent.namespace),
            Cell::text(&agent.message),
        ];
        table.row(index, row);
    }
    (!agents.is_empty()).then_some(table)
}
