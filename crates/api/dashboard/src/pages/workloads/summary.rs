//! The panel at the top of a workload's or stack's page: its addresses and its last deploy.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::RevisionView;
use prism_types::{RevisionCause, RolloutPhase};

use super::context::ManagedWorkload;
use super::{address, cells};
use crate::PageContext;
use crate::ui::{Action, Badge, Cell, Facts, Tone};

#[derive(Template)]
#[template(path = "workloads/summary.html")]
pub(crate) struct Summary {
    pub(crate) addresses: Vec<Cell>,
    pub(crate) facts: Facts,
    pub(crate) rollback: Option<Action>,
}

impl HtmlSafe for Summary {}

impl Summary {
    /// `revisions` has the newest first.
    pub(super) fn of_workload(
        cx: &PageContext,
        workload: &ManagedWorkload,
        revisions: &[RevisionView],
    ) -> Self {
        let view = &workload.view;
        let mut facts = Facts::new().cell("Ready", cells::readiness(view));
        if let Some(last) = revisions.first() {
            let kind = match last.cause {
                RevisionCause::Restart => "a restart",
                _ => "",
            };
            facts = facts
                .cell("Last deploy", Cell::badge(result(workload, last)))
                .cell("Revision", Cell::text(last.revision).note(kind))
                .cell("When", Cell::ago(cx, last.created))
                .text("By", last.author.as_deref().unwrap_or_default());
            if let Some((label, code)) = code(last) {
                facts = facts.cell(label, Cell::code(code));
            }
        }
        if let Some(current) = revisions.iter().skip(1).find(|it| it.current) {
            let code = code(current).map(|it| it.1).unwrap_or_default();
            let text = format!("Revision {}", current.revision);
            facts = facts.cell("Running now", Cell::text(text).note(code));
        }
        Self {
            addresses: address::summary(cx, &[view]),
            facts,
            rollback: workload.default_rollback(cx),
        }
    }
}

fn result(workload: &ManagedWorkload, last: &RevisionView) -> Badge {
    match workload.view.rollout.phase {
        _ if !last.current && last.failure.is_some() => Badge::new("Failed", Tone::Bad),
        _ if !last.current => Badge::new("Rolled back", Tone::Warning),
        RolloutPhase::Failed => Badge::new("Failed", Tone::Bad),
        RolloutPhase::Complete | RolloutPhase::RolledBack => Badge::new("Succeeded", Tone::Good),
        _ if workload.view.stopped => Badge::new("Waiting for a start", Tone::Muted),
        _ => Badge::new("In progress", Tone::Active),
    }
}

/// What a revision runs, with its label.
fn code(revision: &RevisionView) -> Option<(&'static str, String)> {
    match (&revision.commit, &revision.image) {
        (Some(commit), _) => Some(("Commit", cells::commit(commit))),
        (None, Some(image)) => Some(("Image", cells::image_name(image).to_owned())),
        (None, None) => None,
    }
}
