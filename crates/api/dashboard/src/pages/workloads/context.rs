//! A workload together with what the user may do to it.

use prism_api::{Op, WorkloadSource, WorkloadState, WorkloadView, routes};

use super::workload_url;
use crate::api::PageRequest;
use crate::ui::Action;
use crate::{PageContext, PageResult};

pub(crate) struct ManagedWorkload {
    pub(crate) view: WorkloadView,
    pub(crate) source: WorkloadSource,
}

impl ManagedWorkload {
    /// The workload in the page's path.
    pub(super) async fn fetch(cx: &PageContext) -> PageResult<Self> {
        Self::of(cx, routes::WorkloadGet.at(cx.param("name")).call(cx).await?).await
    }

    pub(crate) async fn of(cx: &PageContext, view: WorkloadView) -> PageResult<Self> {
        let source = match view.cluster {
            Some(_) => WorkloadSource::default(),
            None => {
                let request = routes::WorkloadSourceGet.at(view.id.to_string());
                request.optional(cx).await?.unwrap_or_default()
            }
        };
        Ok(Self { view, source })
    }

    /// Whether the user's role and rights, and the workload's state, allow an operation.
    pub(crate) fn allows(&self, cx: &PageContext, op: Op) -> bool {
        let (view, source) = (&self.view, &self.source);
        let (is_local, has_rights) = (view.cluster.is_none(), source.rights_refusal.is_none());
        let applies = match op {
            Op::WorkloadDelete => view.stack.is_none(),
            Op::WorkloadStop => is_local && !view.stopped,
            Op::WorkloadStart => is_local && has_rights && view.stopped,
            Op::WorkloadRestart => is_local && has_rights && !view.stopped,
            // A stack's next deploy keeps only a count that an edit has set.
            Op::WorkloadScale => is_local && !view.per_node && view.stack.is_none(),
            Op::WorkloadEdit => is_local && has_rights && source.edit_refusal.is_none(),
            _ => is_local && has_rights,
        };
        applies && view.status != WorkloadState::Deleting && cx.can_in(op, &view.namespace)
    }

    /// A button that posts to `suffix`, if the operation is allowed.
    pub(super) fn action(&self, cx: &PageContext, op: Op, label: &str, suffix: &str) -> Action {
        Action::new(cx, op, label, workload_url(cx, &self.view, suffix))
            .within(cx, &self.view.namespace)
            .when(self.allows(cx, op))
    }

    /// A button that is refused if the workload has changed since the page was rendered.
    pub(super) fn rollback(&self, cx: &PageContext, revision: u64) -> Action {
        let question = format!(
            "Return {} to revision {revision}? Its data stays as it is.",
            self.view.name
        );
        self.action(cx, Op::WorkloadRollback, "Roll back", "/rollback")
            .hidden("revision", revision)
            .hidden("etag", self.view.tag())
            .confirm(question)
    }

    /// Returns to the last revision that worked, unless an automatic rollback has done that already.
    pub(crate) fn default_rollback(&self, cx: &PageContext) -> Option<Action> {
        let failure = self.view.rollout.failure.as_ref();
        let has_returned = failure.is_some_and(|it| it.revision != self.view.revision);
        let target = self.source.previous_revision.filter(|_| !has_returned)?;
        Some(self.rollback(cx, target))
    }

    /// Identifies this version, also against a later workload of the same name.
    pub(super) fn version(&self) -> String {
        format!("{} {}", self.view.id, self.view.tag())
    }
}
