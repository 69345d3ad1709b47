//! Decides what to offer the user, so that no button leads to a refusal. The API checks again.

use prism_api::{Op, Role, Route, RouteScope};
use prism_types::Right;

use crate::{PageContext, PageError, PageResult};

impl PageContext {
    /// Whether to offer an operation in the selected namespace or, without one, in any.
    pub(crate) fn can(&self, op: Op) -> bool {
        self.allows(op, self.query("namespace"))
    }

    /// Whether to offer an operation on a resource of a namespace that the user can see.
    pub(crate) fn can_in(&self, op: Op, namespace: &str) -> bool {
        self.allows(op, Some(namespace))
    }

    /// Refuses to show a form that the API would refuse in the namespace of new work.
    pub(crate) fn require(&self, op: Op) -> PageResult<()> {
        match self.can_in(op, self.submission_namespace()) {
            true => Ok(()),
            false => Err(PageError::forbidden(
                "your role or your token's scope does not allow this change",
            )),
        }
    }

    /// Whether the token has the `required_rights` of a workload or sandbox.
    pub(crate) fn has_rights(&self, required: Option<&[Right]>) -> bool {
        let pair = required.zip(self.caller().allow.as_ref());
        pair.is_none_or(|(required, held)| required.iter().all(|right| held.contains(right)))
    }

    /// Whether the user may do what only the owner of an agent or type and operators may.
    pub(crate) fn acts_as_owner(&self, owner: Option<&str>) -> bool {
        let caller = self.caller();
        caller.role >= Role::Operator || owner.is_none_or(|name| name == caller.name)
    }

    fn allows(&self, op: Op, namespace: Option<&str>) -> bool {
        let is_allowed = |op: Op| {
            let route = Route::of(op);
            let is_local = route.scope == RouteScope::Namespaced && !route.is_self_service();
            match namespace.filter(|_| is_local) {
                Some(namespace) => self.caller().may_in(op, namespace),
                None => self.caller().may(op),
            }
        };
        let others = also_needs_one_of(op);
        is_allowed(op) && (others.is_empty() || others.iter().copied().any(is_allowed))
    }
}

/// The operations that a handler requires beyond its own route.
fn also_needs_one_of(op: Op) -> &'static [Op] {
    match op {
        Op::SandboxFork => &[Op::SnapshotCreate],
        Op::AgentFork => &[Op::AgentUpgrade],
        Op::ScheduleRun | Op::ScheduleResume => &[Op::JobSubmit, Op::SweepSubmit],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use prism_api::{CallerView, Described, GroupMapping};
    use prism_types::{Noun, Verb};

    use super::*;

    fn submitter(uri: &str, change: impl FnOnce(&mut CallerView)) -> PageContext {
        let cx = PageContext::for_test(uri).with_role(Role::Submitter);
        cx.with_caller(change)
    }

    #[test]
    fn a_user_in_two_groups_has_the_role_of_the_namespace() {
        let group = |role, namespace: &str| GroupMapping {
            role,
            namespaces: Some(vec![namespace.parse().unwrap()]),
            ..GroupMapping::sample()
        };
        let cx = submitter("/ui/jobs?namespace=prod", |caller| {
            caller.groups = Some(vec![
                group(Role::Submitter, "lab"),
                group(Role::Viewer, "prod"),
            ]);
        });
        assert!(cx.can(Op::JobList) && cx.can(Op::NodeList));
        assert!(!cx.can(Op::JobSubmit));
        assert!(cx.can_in(Op::JobCancel, "lab"));
    }

    #[test]
    fn an_operation_is_not_offered_without_the_others_that_it_needs() {
        let cx = submitter("/", |it| it.resources = Some(vec![Noun::Schedules]));
        assert!(cx.can(Op::SchedulePause) && !cx.can(Op::ScheduleRun));
        let cx = submitter("/", |it| it.verbs = Some(vec![Verb::Read, Verb::Create]));
        assert!(cx.can(Op::SandboxCreate) && !cx.can(Op::SandboxFork));
    }

    #[test]
    fn every_required_right_must_be_held() {
        let cx = submitter("/", |it| it.allow = Some(vec![Right::Docker]));
        assert!(cx.has_rights(None) && cx.has_rights(Some(&[Right::Docker])));
        assert!(!cx.has_rights(Some(&[Right::Docker, Right::HostPaths])));
    }
}
