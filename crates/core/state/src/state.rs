//! The leader's in-memory state and indexes. Changed only by `apply`, rebuilt by `load` and read through `view`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{
    Id, InstanceId, JobId, Name, NodeId, NodeNo, Resources, ScheduleId, TimeMs, TokenId, WorkloadId,
};

use crate::namespace::Namespaces;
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
    pub(crate) revisions: BTreeMap<crate::workload::RevisionKey, crate::RevisionRecord>,
    pub(crate) stacks: BTreeMap<(Name, Name), crate::StackRecord>,
    pub(crate) removed_stacks: BTreeMap<(Name, Name), crate::StackRecord>,
    pub(crate) kept_mounts: BTreeMap<(Name, Name), crate::KeptMountsRecord>,
    pub(crate) schedules: BTreeMap<ScheduleId, crate::ScheduleRecord>,
    pub(crate) scheduled_specs: BTreeMap<ScheduleId, Arc<prism_spec::JobSpec>>,
    pub(crate) agents: prism_agents::AgentTable,
    pub(crate) agent_programs: BTreeMap<prism_agents::Digest, crate::agent_index::StoredProgram>,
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
    pub(crate) volumes: crate::volume::VolumeTable,
    pub(crate) pools: crate::pool::PoolTable,
    pub(crate) federation: crate::federation::FederationTable,
    pub(crate) index: Index,
}

/// A job's place in the queue: highest priority first, then oldest.
pub type QueueKey = (Reverse<i32>, JobId);

/// What each task of a job asks of a node: jobs with the same fit the same nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskShape {
    /// Nobody stands in line behind another namespace's jobs.
    namespace: Name,
    resources: Resources,
    image: prism_spec::ImageRef,
    isolation: prism_spec::IsolationSpec,
    single: bool,
    sees_host: bool,
    is_staged: bool,
    constraints: Vec<prism_spec::Constraint>,
    preempt: bool,
    needs_current_node: bool,
    uses_bucket: bool,
    pools: prism_spec::NameFilter,
    has_local_secrets: bool,
    uses_services: bool,
    verify: bool,
    /// Only borrowed nodes have a limited life.
    timeout_on_pools: Option<prism_types::Millis>,
    /// One whose last task needs another amount, or that names volumes, ports or devices, is like no other.
    alone: Option<JobId>,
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
            single: spec.single_instance,
            sees_host: !spec.volumes.is_empty(),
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
            alone: (spec.aggregate_resources.is_some()
                || spec.uses_args_no_hyphens()
                || !spec.attached.volumes.is_empty()
                || !spec.attached.publish.is_empty()
                || !spec.attached.devices.is_empty())
            .then(|| job.id()),
        }
    }
}

/// What a leader tells the order and age of things by; see [`crate::JobStats`].
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderClock {
    /// How often a job came into the queue or gave up its last lane, since it began.
    pub turns: u64,
    /// By namespace, the last turn at which one of its jobs gave up its last lane.
    pub rested: BTreeMap<Name, u64>,
    /// The time of its round.
    pub now: TimeMs,
}

impl PartialEq for LeaderClock {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

/// What follows from the rest and is never stored.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Index {
    pub node_by_no: BTreeMap<NodeNo, NodeId>,
    pub node_by_name: BTreeMap<Name, NodeId>,
    /// Nodes that are being emptied.
    pub draining: BTreeSet<NodeId>,
    /// By name, then by namespace.
    pub jobs_by_name: BTreeMap<Name, BTreeMap<Name, BTreeSet<JobId>>>,
    /// By namespace and group.
    pub jobs_by_group: BTreeMap<(Name, Name), BTreeSet<JobId>>,
    /// Jobs that wait for the key.
    pub dependents: BTreeMap<JobId, BTreeSet<JobId>>,
    /// Jobs that are not over.
    pub unfinished: u32,
    /// Open jobs with tasks that are ready, or wait on a node and might run elsewhere: highest priority first, then oldest.
    pub queue: BTreeSet<QueueKey>,
    /// The same by what each task asks for.
    pub queued_alike: BTreeMap<TaskShape, BTreeSet<QueueKey>>,
    /// Retrying tasks by when they are due.
    pub due: BTreeSet<(TimeMs, JobId, u32)>,
    /// Sweeps by when their budget is used up.
    pub budgets: BTreeSet<(TimeMs, JobId)>,
    pub instances: crate::instance_index::InstanceIndex,
    /// Agents that need a run and have no instance, in starting order.
    pub agent_backlog: BTreeMap<crate::StartQueue, BTreeSet<(TimeMs, prism_types::AgentId)>>,
    /// By name, then by namespace.
    pub workload_by_name: BTreeMap<Name, BTreeMap<Name, WorkloadId>>,
    /// The addresses of workloads and their instances.
    pub addresses: BTreeSet<core::net::Ipv4Addr>,
    /// The published ports of workloads that are not being deleted.
    pub service_ports: crate::ports::PortTable,
    /// The revisions whose `depends_on` lists a workload, by its namespace and name.
    pub dependent_revisions: BTreeMap<(Name, Name), BTreeSet<(WorkloadId, u64)>>,
    pub workloads_being_deleted: BTreeSet<WorkloadId>,
    /// Workloads by namespace and `colocate` group.
    pub colocated: BTreeMap<(Name, Name), BTreeSet<WorkloadId>>,
    /// What is in use by namespace, where anything is.
    pub usage: BTreeMap<Name, Usage>,
    pub token_by_hash: BTreeMap<[u8; 32], TokenId>,
    /// When join tokens expire.
    pub join_token_timer: BTreeSet<(TimeMs, TokenId)>,
    pub member_by_name: BTreeMap<Name, NodeId>,
    pub key_timer: BTreeSet<(TimeMs, Arc<str>)>,
    pub clock: LeaderClock,
    /// The same keys by whose they are.
    pub keys_by_caller: BTreeMap<Arc<str>, BTreeSet<(TimeMs, Arc<str>)>>,
    pub footprints: crate::retention::Footprints,
    /// What is remembered as removed, by namespace.
    pub removed: BTreeMap<Name, BTreeSet<(TimeMs, Id)>>,
    pub events: crate::history::EventRings,
}
