//! Places the pending instances of one revision and role or of one start queue, or claims capacity for them.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use prism_state::{InstanceRecord, NodeAffinity, Parent, Plan, WorkloadRecord};
use prism_types::{InstanceRole, Name, Resources, RolloutPhase, TimeMs};

use crate::Config;
use crate::claims::{Claimant, InstanceClaim, claim_for_instances};
use crate::colocation::group_node;
use crate::node_search::{NodeSearch, Spread, required_node};
use crate::pool::{CandidatePool, PlacementNeeds};
use crate::preemption::{Preemptor, preempt};
use crate::quota::Quotas;
use crate::workload_share::WorkloadShare;

/// Pending instances that share a spec.
pub(super) struct PendingGroup<'a> {
    /// `None` for agents.
    workload: Option<&'a WorkloadRecord>,
    pub namespace: &'a Name,
    pub priority: i32,
    /// The normalised priority.
    pub urgency: i32,
    pub preempts: bool,
    pub search: NodeSearch<'a>,
    pub share: Option<WorkloadShare>,
    pub is_over_share: bool,
    /// Whether the revision has no replica yet. Its first instance is exempt from the fair share.
    is_first: bool,
    /// Instances with a required node come first, then those with a preferred one. Agents keep their order.
    instances: VecDeque<&'a InstanceRecord>,
}

impl<'a> PendingGroup<'a> {
    pub fn all(pool: &CandidatePool<'a>, config: &Config) -> Vec<Self> {
        let mut groups = Vec::new();
        let allowances = prism_state::AllowanceCheck::new(pool.state);
        for revision in pool.state.pending_groups() {
            let mut pending: Vec<_> = revision.take_while(|i| !i.is_sandbox()).collect();
            pending.retain(|i| !allowances.holds_instance(i));
            pending.sort_by_key(|i| {
                (
                    i.role as u8,
                    required_node(i.affinity).is_none(),
                    i.affinity.is_none() && !i.is_agent(),
                )
            });
            let roles = pending.chunk_by(|a, b| a.role == b.role);
            groups.extend(roles.filter_map(|instances| Self::new(pool, config, instances)));
        }
        groups
    }

    fn new(
        pool: &CandidatePool<'a>,
        config: &Config,
        instances: &[&'a InstanceRecord],
    ) -> Option<Self> {
        let (state, first) = (pool.state, *instances.first()?);
        let namespace = &first.spec.namespace;
        let (workload, priority, is_first) = match first.parent {
            Parent::Sandbox | Parent::Build { .. } => return None,
            Parent::Agent { queue, .. } => (None, queue.priority, !state.has_placed_runs(queue)),
            Parent::Workload { id, .. } => {
                let workload = state.workload(id)?;
                let is_first = state.replicas_by_node(id).next().is_none();
                (Some(workload), workload.policy.priority, is_first)
            }
        };
        let need = PlacementNeeds::of_instance(state, &first.spec, Some(Claimant::of(first)));
        let spread = match (workload, first.role) {
            (None, _) => Spread::Off,
            (Some(workload), InstanceRole::Replica) => Spread::of(&workload.policy),
            (Some(_), InstanceRole::Hook | InstanceRole::Prefetch) => Spread::Default,
        };
        Some(Self {
            workload,
            namespace,
            priority,
            urgency: pool.urgency.of_workload(namespace, priority),
            preempts: first.spec.attached.placement.preempt,
            search: NodeSearch::new(
                pool,
                config,
                need,
                spread,
                first.parent.workload(),
                first.id.0,
            ),
            share: None,
            is_over_share: false,
            is_first,
            instances: instances.iter().copied().collect(),
        })
    }

    /// Moves the replicas that replace ones at least as large to a group without a share limit. Otherwise a rollout
    /// would lose the capacity of each stopped replica to the waiting jobs.
    pub fn split_replacements(
        &mut self,
        pool: &CandidatePool<'a>,
        config: &Config,
    ) -> Option<Self> {
        let workload = self.workload?;
        let rollout = &workload.rollout;
        if self.share.is_none() || !rollout.is_active() {
            return None;
        }
        let slot_of = |i: &InstanceRecord| {
            i.parent
                .replica()
                .filter(|_| i.role == InstanceRole::Replica)
                .map(|replica| replica.slot)
        };
        let is_rollback = rollout.phase == RolloutPhase::RollingBack;
        let held: BTreeSet<u32> = pool
            .state
            .instances_of(workload.id)
            .filter(|old| old.node.is_some())
            .filter(|old| is_rollback || self.search.need.resources.fits(&old.spec.reserves()))
            .filter_map(slot_of)
            .collect();
        let (replacements, added): (Vec<&'a InstanceRecord>, Vec<_>) = self
            .instances
            .drain(..)
            .partition(|i| slot_of(i).is_some_and(|slot| held.contains(&slot)));
        self.instances = added.into();
        self.is_first &= replacements.is_empty();
        Self::new(pool, config, &replacements)
    }

    pub fn is_done(&self) -> bool {
        self.instances.is_empty()
    }

    /// How many more instances the group may place; see [`WorkloadShare::allows`].
    pub fn allowance(&self, own: &Resources, all: &Resources) -> u32 {
        match &self.share {
            Some(share) if !self.is_over_share => share
                .allows(self.search.need.resources, own, all)
                .max(u32::from(self.is_first)),
            _ => u32::MAX,
        }
    }

    /// Places the next instance, or claims capacity for up to `allowed`. Returns how many instances got either, or
    /// `None` if the group cannot continue.
    pub fn take_turn(
        &mut self,
        allowed: u32,
        pool: &mut CandidatePool<'a>,
        quotas: &Quotas<'_>,
        plan: &mut Plan,
    ) -> Option<u32> {
        let instance = self.instances.pop_front()?;
        self.search.need.workload_slot = instance.workload_slot();
        let mut affinity = instance.affinity;
        if !quotas.admits(pool, instance, &self.search.need) {
            // A GPU quota may still allow the next instance: a replacement, or another user's agent.
            return (instance.spec.resources.gpu.0 > 0).then_some(0);
        }
        if required_node(affinity).is_none()
            && let Some(group) = self.workload.and_then(|w| w.colocation_group())
        {
            affinity = Some(NodeAffinity::Required(group_node(
                pool,
                self.namespace,
                group,
            )?));
        }
        let count = if let Some(slot) = self.search.find(pool, affinity) {
            plan.instance_notes
                .insert(instance.id, self.search.note(pool, slot, affinity));
            plan.instances
                .push((instance.id, self.search.place(pool, slot)));
            quotas.take_instance(instance);
            1
        } else if let Some(node) = required_node(affinity) {
            let slots = pool.load(node).map_or(0..0, |slot| slot..slot + 1);
            self.claim(pool, slots, 1, instance.created, plan)
        } else {
            // No remaining instance is pinned, so none of them fits either.
            let waiting = u32::try_from(self.instances.len() + 1).unwrap_or(u32::MAX);
            self.instances.clear();
            let count = quotas.instances(instance, waiting.min(allowed));
            let slots = 0..pool.nodes.len();
            self.claim(pool, slots, count, instance.created, plan)
        };
        self.is_first &= count == 0;
        Some(count)
    }

    fn claim(
        &self,
        pool: &mut CandidatePool<'a>,
        slots: Range<usize>,
        count: u32,
        since: TimeMs,
        plan: &mut Plan,
    ) -> u32 {
        if self.is_over_share {
            return 0;
        }
        let (need, urgency) = (self.search.need, self.urgency);
        let preemptor = Preemptor {
            need,
            namespace: self.namespace,
            priority: self.priority,
            urgency,
        };
        let freeing = match self.preempts {
            true => preempt(pool, &preemptor, slots.clone(), count),
            false => 0,
        };
        let claim = InstanceClaim {
            need,
            since,
            priority: urgency,
            count: count - freeing,
            one_per_node: self.workload.is_some_and(|w| w.policy.spread.is_some()),
        };
        freeing + claim_for_instances(pool, &claim, slots, plan)
    }
}
