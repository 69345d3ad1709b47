//! The leader's in-memory state and indexes. Changed only by `apply`, rebuilt by `load` and read through `view`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{
    Id, InstanceId, JobId, Name, NodeId, NodeNo, Resources, ScheduleId, TimeMs, TokenId, WorkloadId,
};

use crate::access::namespace::Namespaces;
use crate::{
    DeniedRecord, DenyTarget, GossipRecord, InstanceRecord, Job, JoinTokenRecord, KeyRecord,
    MemberRecord, MetaRecord, Node, ServerRecord, TokenRecord, Usage,
};

/// The replicated state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    pub(crate) meta: MetaRecord,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) jobs: BTreeMap<JobId, Job>,
    pub(crate) instances: BTreeMap<InstanceId, InstanceRecord>,
    pub(crate) workloads: BTreeMap<WorkloadId, crate::WorkloadRecord>,
    pub(crate) revisions: BTreeMap<crate::workloads::record::RevisionKey, crate::RevisionRecord>,
    pub(crate) stacks: BTreeMap<(Name, Name), crate::StackRecord>,
    pub(crate) removed_stacks: BTreeMap<(Name, Name), crate::StackRecord>,
    pub(crate) kept_mounts: BTreeMap<(Name, Name), crate::KeptMountsRecord>,
    pub(crate) schedules: BTreeMap<ScheduleId, crate::ScheduleRecord>,
    pub(crate) scheduled_specs: BTreeMap<ScheduleId, Arc<prism_spec::JobSpec>>,
    pub(crate) agents: prism_agents::AgentTable,
    pub(crate) agent_programs: BTreeMap<prism_agents::Digest, crate::agents::index::StoredProgram>,
    pub(crate) agent_job_usage: BTreeMap<JobId, prism_agents::Usage>,
    pub(crate) tokens: BTreeMap<TokenId, TokenRecord>,
    pub(crate) namespaces: Namespaces,
    pub(crate) join_tokens: BTreeMap<TokenId, JoinTokenRecord>,
    pub(crate) members: BTreeMap<NodeId, MemberRecord>,
    pub(crate) servers: BTreeMap<NodeId, ServerRecord>,
    pub(crate) denied: BTreeMap<DenyTarget, DeniedRecord>,
    pub(crate) rotation: Option<crate::RotationRecord>,
    pub(crate) gossip: Option<GossipRecord>,
    pub(crate) keys: BTreeMap<Arc<str>, KeyRecord>,
    pub(crate) owners: BTreeMap<Id, crate::OwnerRecord>,
    pub(crate) retention: Option<crate::RetentionRecord>,
    pub(crate) removed: BTreeMap<Id, crate::RemovedRecord>,
    pub(crate) history: crate::HistoryRecord,
    pub(crate) secrets: BTreeMap<(Name, String), crate::SecretRecord>,
    pub(crate) webhooks: BTreeMap<(Name, Name), crate::WebhookRecord>,
    pub(crate) templates: BTreeMap<(Name, Name), crate::TemplateRecord>,
    pub(crate) volumes: crate::volumes::VolumeTable,
    pub(crate) pools: crate::pools::PoolTable,
    pub(crate) federation: crate::federation::FederationTable,
    pub(crate) index: Index,
}

/// A job's sort key in the queue: highest priority first, then oldest.
pub type QueueKey = (Reverse<i32>, JobId);

/// The node requirements of a job's tasks. Jobs with the same shape fit the same nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskShape {
    /// Included so that a job never queues behind another namespace's jobs.
    namespace: Name,
    resources: Resources,
    image: prism_spec::ImageRef,
    isolation: prism_spec::IsolationSpec,
    single_instance: bool,
    mounts_host_dirs: bool,
    is_staged: bool,
    constraints: Vec<prism_spec::Constraint>,
    preempt: bool,
    needs_current_node: bool,
    uses_bucket: bool,
    pools: prism_spec::NameFilter,
    has_local_secrets: bool,
    uses_services: bool,
    verify: bool,
    /// The timeout affects scheduling only on pool nodes, which have a limited lifetime.
    timeout_on_pools: Option<prism_types::Millis>,
    /// Makes the shape unique to one job, for example if it has separate aggregate resources or
    /// uses volumes, ports or devices.
    unique_job: Option<JobId>,
}

impl TaskShape {
    pub(crate) fn of(job: &Job) -> Self {
        let spec = &job.spec;
        let uses_pools = !spec.attached.offload.pools.is_empty();
        Self {
            namespace: spec.namespace.clone(),
            resources: spec.resources,
            image: spec.image.clone(),
            isolation: spec.isolation,
            single_instance: spec.single_instance,
            mounts_host_dirs: !spec.volumes.is_empty(),
            is_staged: spec.needs_staging(),
            constraints: spec.attached.placement.constraints.clone(),
            preempt: spec.attached.placement.preempt,
            uses_bucket: !spec.attached.inputs.is_empty(),
            pools: spec.attached.offload.pools.clone(),
            has_local_secrets: uses_pools && spec.attached.has_local_secrets(),
            uses_services: uses_pools && !spec.attached.services.is_empty(),
            verify: spec.attached.verify,
            timeout_on_pools: spec.timeout.filter(|_| uses_pools),
            needs_current_node: spec.attached.needs_current_node(),
            unique_job: (spec.aggregate_resources.is_some()
                || spec.uses_args_no_hyphens()
                || !spec.attached.volumes.is_empty()
                || !spec.attached.publish.is_empty()
                || !spec.attached.devices.is_empty())
            .then(|| job.id()),
        }
    }
}

/// The leader's logical and wall clocks, used to order jobs and measure their age; see [`crate::JobStats`].
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderClock {
    /// Logical clock. Advances whenever a job enters the queue or releases its last slot.
    pub turns: u64,
    /// For each namespace, the latest turn at which one of its jobs released its last slot.
    pub last_release_turn: BTreeMap<Name, u64>,
    /// Wall-clock time of the leader's current round.
    pub now: TimeMs,
}

impl PartialEq for LeaderClock {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

/// Indexes that are derived from the records and never stored.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Index {
    pub node_by_no: BTreeMap<NodeNo, NodeId>,
    pub node_by_name: BTreeMap<Name, NodeId>,
    /// Nodes that are draining.
    pub draining: BTreeSet<NodeId>,
    /// By name, then by namespace.
    pub jobs_by_name: BTreeMap<Name, BTreeMap<Name, BTreeSet<JobId>>>,
    /// By namespace and group.
    pub jobs_by_group: BTreeMap<(Name, Name), BTreeSet<JobId>>,
    /// For each job, the jobs that wait for it.
    pub dependents: BTreeMap<JobId, BTreeSet<JobId>>,
    /// The number of active jobs.
    pub unfinished: u32,
    /// Schedulable jobs with ready tasks, or with tasks that wait on one node and could run on
    /// another. Highest priority first, then oldest.
    pub queue: BTreeSet<QueueKey>,
    /// The entries of `queue`, grouped by task shape.
    pub queue_by_shape: BTreeMap<TaskShape, BTreeSet<QueueKey>>,
    /// Retrying tasks by when they are due.
    pub retry_timers: BTreeSet<(TimeMs, JobId, u32)>,
    /// Sweeps by budget deadline.
    pub budgets: BTreeSet<(TimeMs, JobId)>,
    pub instances: crate::instances::index::InstanceIndex,
    /// Agents that need a run and have no instance, in starting order.
    pub agent_backlog: BTreeMap<crate::StartQueue, BTreeSet<(TimeMs, prism_types::AgentId)>>,
    /// By name, then by namespace.
    pub workload_by_name: BTreeMap<Name, BTreeMap<Name, WorkloadId>>,
    /// The addresses of workloads and their instances.
    pub addresses: BTreeSet<core::net::Ipv4Addr>,
    /// The published ports of workloads that are not being deleted.
    pub service_ports: crate::cluster::ports::PortTable,
    /// The revisions whose `depends_on` lists a workload, by its namespace and name.
    pub dependent_revisions: BTreeMap<(Name, Name), BTreeSet<(WorkloadId, u64)>>,
    pub workloads_being_deleted: BTreeSet<WorkloadId>,
    /// Workloads by namespace and `colocate` group.
    pub colocated: BTreeMap<(Name, Name), BTreeSet<WorkloadId>>,
    /// Usage by namespace. Namespaces with no usage are omitted.
    pub usage: BTreeMap<Name, Usage>,
    pub token_by_hash: BTreeMap<[u8; 32], TokenId>,
    /// When join tokens expire.
    pub join_token_timer: BTreeSet<(TimeMs, TokenId)>,
    pub member_by_name: BTreeMap<Name, NodeId>,
    pub key_timer: BTreeSet<(TimeMs, Arc<str>)>,
    pub clock: LeaderClock,
    /// The idempotency keys of `key_timer`, grouped by caller.
    pub keys_by_caller: BTreeMap<Arc<str>, BTreeSet<(TimeMs, Arc<str>)>>,
    pub footprints: crate::cluster::retention::Footprints,
    /// Tombstones of removed objects, by namespace.
    pub removed: BTreeMap<Name, BTreeSet<(TimeMs, Id)>>,
    pub events: crate::cluster::history::EventRings,
}
