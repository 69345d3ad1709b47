//! The leader's in-memory state and indexes. Only [`State::apply`] changes them, at a cost that depends only on the
//! size of the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_cold::{ColdCache, ColdKeys};
use prism_types::{Id, InstanceId, JobId, Name, NodeId, ScheduleId, TimeMs, TokenId, WorkloadId};

use crate::access::namespace::Namespaces;
use crate::{
    Change, DeniedRecord, DenyTarget, GossipRecord, InstanceRecord, Job, JoinTokenRecord,
    KeyRecord, MemberRecord, MetaRecord, Node, ServerRecord, TokenRecord,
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
    pub(crate) apps: BTreeMap<(Name, Name), crate::AppRecord>,
    pub(crate) kept_mounts: BTreeMap<(Name, Name), crate::KeptMountsRecord>,
    pub(crate) schedules: BTreeMap<ScheduleId, crate::ScheduleRecord>,
    pub(crate) scheduled_specs: BTreeMap<ScheduleId, Arc<prism_spec::JobSpec>>,
    pub(crate) pipelines: crate::pipelines::table::PipelineTable,
    pub(crate) agents: prism_agents::AgentTable,
    pub(crate) agent_programs: BTreeMap<prism_agents::Digest, crate::agents::index::StoredProgram>,
    pub(crate) agent_job_usage: BTreeMap<JobId, prism_agents::Usage>,
    pub(crate) tokens: BTreeMap<TokenId, TokenRecord>,
    pub(crate) users: crate::access::users::UserTable,
    pub(crate) namespaces: Namespaces,
    pub(crate) join_tokens: BTreeMap<TokenId, JoinTokenRecord>,
    pub(crate) members: BTreeMap<NodeId, MemberRecord>,
    pub(crate) servers: BTreeMap<NodeId, ServerRecord>,
    pub(crate) denied: BTreeMap<DenyTarget, DeniedRecord>,
    pub(crate) rotation: Option<crate::RotationRecord>,
    pub(crate) conditions: BTreeMap<prism_types::ConditionKey, crate::ConditionRecord>,
    pub(crate) gossip: Option<GossipRecord>,
    pub(crate) keys: BTreeMap<Arc<str>, KeyRecord>,
    pub(crate) owners: BTreeMap<Id, crate::OwnerRecord>,
    pub(crate) retention: Option<crate::RetentionRecord>,
    pub(crate) removed: BTreeMap<Id, crate::RemovedRecord>,
    pub(crate) history: crate::HistoryRecord,
    pub(crate) secrets: BTreeMap<(Name, String), crate::SecretRecord>,
    pub(crate) webhooks: BTreeMap<(Name, Name), crate::WebhookRecord>,
    pub(crate) images: BTreeMap<(Name, String), crate::ImageRecord>,
    pub(crate) templates: BTreeMap<(Name, Name), crate::TemplateRecord>,
    pub(crate) builds: BTreeMap<Id, crate::BuildRecord>,
    pub(crate) volumes: crate::volumes::VolumeTable,
    pub(crate) backups: crate::backups::BackupTable,
    pub(crate) ledger: crate::ledger::LedgerTable,
    pub(crate) allowances: crate::allowances::AllowanceTable,
    pub(crate) models: crate::models::ModelTable,
    pub(crate) pools: crate::pools::PoolTable,
    pub(crate) federation: crate::federation::FederationTable,
    /// The cold keys, except those of agents, which their table has.
    pub(crate) cold_keys: ColdKeys,
    pub(crate) cold_jobs: ColdCache<JobId, Arc<crate::jobs::cold::ColdJob>>,
    pub(crate) cold_work: ColdCache<Id, Arc<crate::ColdWork>>,
    pub(crate) index: Index,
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
    pub jobs: crate::jobs::index::JobIndex,
    pub workloads: crate::workloads::index::WorkloadIndex,
    pub access: crate::access::index::AccessIndex,
    pub cluster: crate::cluster::index::ClusterIndex,
    pub instances: crate::instances::index::InstanceIndex,
    /// Namespaces without built images are omitted.
    pub images: BTreeMap<Name, crate::images::quota::ImageUsage>,
    /// Agents that need a run and have no instance, in starting order.
    pub agent_backlog: BTreeMap<crate::StartQueue, BTreeSet<(TimeMs, prism_types::AgentId)>>,
    pub clock: LeaderClock,
}

impl State {
    /// Applies changes that `decide` produced for exactly this state, or that `load` read in order.
    pub fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            change.of_area().apply(self);
        }
    }

    /// Sets the time of the changes that follow. Only scheduling uses it; no decision or stored record depends on it.
    pub fn set_time(&mut self, now: TimeMs) {
        self.index.clock.now = now;
    }
}

pub(crate) fn remove_from<K: Ord, V: Ord>(map: &mut BTreeMap<K, BTreeSet<V>>, key: &K, id: &V) {
    if let Some(set) = map.get_mut(key) {
        set.remove(id);
        if set.is_empty() {
            map.remove(key);
        }
    }
}
