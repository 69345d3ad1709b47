//! Admits microVM work, and enforces namespaces that require it. The requirement can be set only
//! while no other work could start, so restarts and reschedules need no check of their own.

use prism_spec::{Attachments, InstanceSpec, IsolationSpec, JobSpec, check_guest};
use prism_types::{Name, Reason, Rejection, Resources};

use crate::{State, WorkloadRecord};

impl State {
    /// Checks that a namespace accepts work on the node's own kernel.
    ///
    /// # Errors
    /// `forbidden`, with a message that ends in `fix`.
    pub fn check_shared_kernel(&self, namespace: &Name, fix: &str) -> Result<(), Rejection> {
        match self
            .namespace(namespace)
            .is_some_and(|record| record.require_microvm)
        {
            true => Err(Rejection::new(
                Reason::Forbidden,
                format!("namespace {namespace} requires microVMs; {fix}"),
            )),
            false => Ok(()),
        }
    }
}

pub(crate) fn admit_job(state: &State, spec: &JobSpec) -> Result<(), Rejection> {
    match spec.isolation {
        IsolationSpec::MicroVm => admit_guest(state, &spec.resources, &spec.attached),
        IsolationSpec::Sandbox | IsolationSpec::None => state.check_shared_kernel(
            &spec.namespace,
            "submit the job with --isolation microvm (`isolation: microvm`)",
        ),
    }
}

pub(crate) fn admit_instance(state: &State, spec: &InstanceSpec) -> Result<(), Rejection> {
    if spec.is_guest() {
        return admit_guest(state, &spec.resources, &spec.attached);
    }
    let fix = match spec.is_sandbox() {
        true => "create the sandbox with --isolation microvm (`isolation: microvm`)",
        false => "apply a workload with `kind: microvm` or `kind: vm`",
    };
    state.check_shared_kernel(&spec.namespace, fix)
}

/// Repeats the parser's check, because a retry can change limits and a snapshot can set isolation.
fn admit_guest(
    state: &State,
    resources: &Resources,
    attached: &Attachments,
) -> Result<(), Rejection> {
    state.require_named_format("microVMs")?;
    check_guest(resources, attached)
        .map_err(|(field, why)| Rejection::new(Reason::Invalid, format!("{field}: {why}")))
}

/// Checks that a namespace can start to require microVMs.
pub(crate) fn may_require(state: &State, name: &Name) -> Result<(), Rejection> {
    state.require_named_format("microVMs")?;
    match shared_kernel_work(state, name) {
        Some(work) => Err(Rejection::new(
            Reason::WrongState,
            format!(
                "namespace {name} cannot require microVMs, because {work} does not use one; remove or replace it first"
            ),
        )),
        None => Ok(()),
    }
}

/// Names work that runs on a node's kernel, or could do so without another request.
fn shared_kernel_work(state: &State, name: &Name) -> Option<String> {
    let job_shares = |spec: &JobSpec| spec.namespace == *name && !spec.isolation.is_guest();
    let shares = |spec: &InstanceSpec| spec.namespace == *name && !spec.is_guest();
    // A failed rollout returns to the stable revision.
    let workload_shares = |workload: &&WorkloadRecord| {
        let numbers = workload
            .stable_revision
            .into_iter()
            .chain([workload.revision]);
        numbers
            .filter_map(|number| state.revision(workload.id, number))
            .any(|revision| shares(&revision.spec))
    };
    if let Some(workload) = state.workloads().find(workload_shares) {
        return Some(format!("workload {}", workload.name));
    }
    if let Some(agent) = state.agent_using(shares) {
        return Some(format!("agent {}", agent.name));
    }
    if let Some(version) = state.agent_type_using(false, shares) {
        return Some(version);
    }
    if let Some((kind, name, _)) = state.deferred_specs().find(|(_, _, it)| job_shares(it)) {
        return Some(format!("{kind} {name}"));
    }
    if let Some(job) = state.active_jobs().find(|job| job_shares(&job.spec)) {
        return Some(format!("job {}", job.id()));
    }
    let instance = state
        .instances()
        .find(|it| !it.state.is_final() && shares(&it.spec))?;
    Some(match instance.is_sandbox() {
        true => format!("sandbox {}", instance.id),
        false => format!("instance {}", instance.id),
    })
}
