//! Checks whether a job may use a pool, before and after its machines join.

use prism_spec::{Attachments, JobSpec};
use prism_types::{Name, Resources, TimeMs};

use crate::{NodeMisfit, NodeRecord, PoolRecord};

/// Why the pool's machines cannot run the job's tasks, as a phrase that follows the pool's name.
/// Images, devices and volumes are only known once a machine has joined.
pub fn pool_misfit(pool: &PoolRecord, job: &JobSpec) -> Option<String> {
    let spec = &pool.spec;
    if let Some(why) = forbidden(&spec.name, &spec.namespaces, &job.namespace, &job.attached) {
        return Some(why);
    }
    let (needs, has) = (job.reserves(), pool.offered());
    if !needs.fits(&has) {
        let (needs, has) = match needs {
            _ if needs.cpu > has.cpu => (format!("{} cpu", needs.cpu), has.cpu.to_string()),
            _ if needs.gpu > has.gpu => (format!("{} gpu", needs.gpu), has.gpu.to_string()),
            _ => (
                format!("{} of memory", needs.memory),
                has.memory.to_string(),
            ),
        };
        return Some(format!(
            "is too small: a task requests {needs}, and a machine has {has}"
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
    let constraints = job.attached.placement.constraints.iter();
    let mut known = constraints.filter(|constraint| constraint.key != "node.arch");
    let unmet = known.find(|c| !c.matches(spec.labels.get(&c.key).map(String::as_str)))?;
    Some(format!("does not meet the constraint {unmet}"))
}

/// Why work may not run on `node` because the node belongs to a pool.
pub(crate) fn borrowed_node_misfit(
    node: &NodeRecord,
    namespace: &Name,
    attached: &Attachments,
) -> Option<NodeMisfit> {
    let pool = node.pool.as_ref()?;
    let why = forbidden(pool, &node.pool_namespaces, namespace, attached)?;
    Some(NodeMisfit::other(format!(
        "belongs to pool {pool}, which {why}"
    )))
}

fn forbidden(
    pool: &Name,
    allowed: &[Name],
    namespace: &Name,
    attached: &Attachments,
) -> Option<String> {
    if !attached.offload.pools.matches(pool) {
        return Some("runs only jobs that list it in `pools`".to_owned());
    }
    if !allowed.is_empty() && !allowed.contains(namespace) {
        return Some(format!("does not accept work from namespace {namespace}"));
    }
    if attached.has_local_secrets() {
        return Some("receives secrets only with `export_secrets: true`".to_owned());
    }
    let is_connected = !attached.services.is_empty();
    is_connected.then(|| "is outside the service network (`services`)".to_owned())
}

impl PoolRecord {
    /// The capacity that a new machine is expected to have.
    pub fn offered(&self) -> Resources {
        with_any_disk(self.spec.machine)
    }
}

/// Whether a task that starts at `now` could still be within its timeout when `node` leaves.
pub fn outlasts(node: &NodeRecord, job: &JobSpec, now: TimeMs) -> bool {
    let limits = node.leaves.zip(job.timeout);
    limits.is_some_and(|(leaves, timeout)| now.after(timeout) > leaves)
}

/// A machine's shape as capacity. Its disk is unknown until it joins, and rules out no task.
pub fn with_any_disk(mut shape: Resources) -> Resources {
    shape.disk.0 = u64::MAX;
    shape
}
