//! Finds out whether work can call a model server without its meter, so that no limit could hold.

use prism_spec::ModelSpecError;
use prism_types::{Id, InstanceId, JobId};

use crate::{Parent, State};

impl State {
    /// Reads the current specs, because a sandbox's rules and a server's routes can change.
    pub(super) fn direct_model_access(&self, owner: Id) -> Option<ModelSpecError> {
        let (attached, namespace, is_workload) = match self.instance(InstanceId(owner)) {
            Some(instance) => {
                let is_workload = matches!(instance.parent, Parent::Workload { .. });
                let spec = &instance.spec;
                (&spec.attached, &spec.namespace, is_workload)
            }
            None => {
                let spec = self.job(JobId(owner))?.spec();
                (&*spec.attached, &spec.namespace, false)
            }
        };
        let server = |grant: &str| {
            let (name, namespace) = grant.split_once('.').unwrap_or((grant, namespace.as_str()));
            self.workload_named(&namespace.parse().ok()?, &name.parse().ok()?)
        };
        let is_published = |grant: &str| server(grant).is_some_and(|it| it.policy.is_exposed());
        let checked = attached.check_meter_is_unavoidable(is_workload, &is_published);
        checked.err()
    }
}
