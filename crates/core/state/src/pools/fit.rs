//! Checks whether a job or workload may run on the machines of an autoscaled pool, both before and after they join the cluster.

use prism_spec::{Attachments, InstanceSpec, JobSpec};
use prism_types::{Name, Resources, TimeMs};

use crate::{NodeMismatch, NodeRecord, PoolRecord, State};

/// Why the pool's machines cannot run the job's tasks, as a phrase that follows the pool's name.
/// Images, devices and volumes are only known once a machine has joined.
pub fn pool_mismatch(pool: &PoolRecord, job: &JobSpec) -> Option<String> {
    let spec = &pool.spec;
    if let Some(why) = policy_violation(&spec.name, &spec.namespaces, &job.namespace, &job.attached)
    {
        return Some(why);
    }
    let (requested, available) = (job.reserves(), pool.expected_capacity());
    if !requested.fits(&available) {
        let (requested, available) = match requested {
            _ if requested.cpu > available.cpu => {
                (format!("{} cpu", requested.cpu), available.cpu.to_string())
            }
            _ if requested.gpu > available.gpu => {
                (format!("{} gpu", requested.gpu), available.gpu.to_string())
            }
            _ => (
                format!("{} of memory", requested.memory),
                available.memory.to_string(),
            ),
        };
        return Some(format!(
            "is too small: a task requests {requested}, and a machine has {available}"
        ));
    }
    if let Some(timeout) = job
        .timeout
        .filter(|timeout| *timeout >= spec.usable_lifetime())
    {
        return Some(format!(
            "can use a machine for at most {}, and a task's timeout is {timeout}",
            spec.usable_lifetime()
        ));
    }
    if let Some(volume) = job.attached.volumes.iter().find(|v| v.managed.is_some()) {
        return Some(format!("lacks the managed volume {}", volume.name));
    }
    unmet_constraint(pool, &job.attached)
}

/// Applies only to revisions that an earlier version accepted.
pub(crate) const NO_WRITABLE_APPS: &str =
    "runs an app only with `read_only: true`, because a machine's files are deleted with it";

/// Like [`pool_mismatch`], for the instances of a workload.
pub fn pool_instance_mismatch(pool: &PoolRecord, instance: &InstanceSpec) -> Option<String> {
    let (spec, attached) = (&pool.spec, &instance.attached);
    let capacity = pool.expected_capacity();
    policy_violation(&spec.name, &spec.namespaces, &instance.namespace, attached)
        .or_else(|| {
            instance
                .may_have_app_database()
                .then(|| NO_WRITABLE_APPS.to_owned())
        })
        .or_else(|| {
            let fits = instance.reserves().fits(&capacity) && instance.charged().fits(&capacity);
            (!fits).then(|| "has machines that are too small for one replica".to_owned())
        })
        .or_else(|| unmet_constraint(pool, attached))
}

impl State {
    /// The pools whose machines could run an instance.
    pub fn pools_for<'a>(&'a self, spec: &'a InstanceSpec) -> impl Iterator<Item = &'a PoolRecord> {
        self.pools()
            .filter(|pool| !pool.deleting && pool_instance_mismatch(pool, spec).is_none())
    }

    /// Whether a machine for an instance is starting, or could be requested now.
    pub fn can_borrow_for(&self, spec: &InstanceSpec, now: TimeMs) -> bool {
        self.pools_for(spec).any(|pool| {
            let name = &pool.spec.name;
            (pool.can_grow(now) && self.machine_count(name) < pool.spec.max)
                || self.machines(name).any(|it| it.phase.is_provisioning())
        })
    }
}

fn unmet_constraint(pool: &PoolRecord, attached: &Attachments) -> Option<String> {
    let (spec, constraints) = (&pool.spec, attached.placement.constraints.iter());
    // The architecture and the kind of GPU are known only once a machine has joined.
    let has_gpus = !spec.machine.gpu.is_none();
    let mut checkable =
        constraints.filter(|it| !(it.key == "node.arch" || has_gpus && it.is_for_gpus()));
    let unmet = checkable.find(|c| !c.matches(spec.labels.get(&c.key).map(String::as_str)))?;
    Some(format!("does not meet the constraint {unmet}"))
}

/// Why work may not run on `node` because the node belongs to a pool.
pub(crate) fn pool_node_mismatch(
    node: &NodeRecord,
    namespace: &Name,
    attached: &Attachments,
) -> Option<NodeMismatch> {
    let pool = node.pool.as_ref()?;
    let why = policy_violation(pool, &node.pool_namespaces, namespace, attached)?;
    Some(NodeMismatch::other(format!(
        "belongs to pool {pool}, which {why}"
    )))
}

fn policy_violation(
    pool: &Name,
    allowed: &[Name],
    namespace: &Name,
    attached: &Attachments,
) -> Option<String> {
    if !attached.offload.pools.matches(pool) {
        return Some("runs only work that lists it in `pools`".to_owned());
    }
    if !allowed.is_empty() && !allowed.contains(namespace) {
        return Some(format!("does not accept work from namespace {namespace}"));
    }
    attached
        .has_local_secrets()
        .then(|| "receives secrets only with `export_secrets: true`".to_owned())
}

impl PoolRecord {
    /// The capacity that a new machine is expected to have.
    pub fn expected_capacity(&self) -> Resources {
        with_unlimited_disk(self.spec.machine)
    }
}

/// Whether a task that starts at `now` could still be within its timeout when `node` leaves.
pub fn may_outlive_node(node: &NodeRecord, job: &JobSpec, now: TimeMs) -> bool {
    let limits = node.leaves.zip(job.timeout);
    limits.is_some_and(|(leaves_at, timeout)| now.after(timeout) > leaves_at)
}

/// Converts a machine's size to a capacity with unlimited disk. The real disk size is unknown until
/// the machine joins, so it must not exclude any task.
pub fn with_unlimited_disk(mut shape: Resources) -> Resources {
    shape.disk.0 = u64::MAX;
    shape
}
