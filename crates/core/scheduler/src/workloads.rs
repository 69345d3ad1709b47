//! Decides the order in which pending workload instances are scheduled.
//!
//! The namespace with the lowest resource share places the next instance, from its highest-priority
//! workload. Workloads of equal priority are served round-robin. Each start queue of agents counts
//! as one workload.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use prism_state::Plan;
use prism_types::{Name, Resources};

use crate::Config;
use crate::claims::Claimant;
use crate::fair::dominant_share;
use crate::pool::CandidatePool;
use crate::quota::Quotas;
use crate::workload_share::Competition;

mod group;

use group::PendingGroup;

pub(crate) struct WorkloadQueue<'a> {
    config: Config,
    /// Groups of pending instances, keyed by normalised priority.
    waiting: BTreeMap<i32, Vec<PendingGroup<'a>>>,
    /// Groups above their fair share, which may only use the capacity that jobs leave free.
    over_share: Vec<PendingGroup<'a>>,
}

/// One namespace's state during a round-robin pass.
#[derive(Default)]
struct NamespaceTurns {
    /// Resources reserved for the namespace's instances in this pass.
    taken: Resources,
    /// The limits of those instances, which is what namespace usage counts.
    limits: Resources,
    /// Groups by priority, preemptors first, then by turns taken and by index.
    groups: BTreeSet<(Reverse<i32>, bool, u32, usize)>,
}

impl<'a> WorkloadQueue<'a> {
    pub fn new(pool: &CandidatePool<'a>, config: &Config) -> Self {
        let mut waiting: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for group in PendingGroup::all(pool, config) {
            waiting.entry(group.urgency).or_default().push(group);
        }
        Self {
            config: *config,
            waiting,
            over_share: Vec::new(),
        }
    }

    /// Plans the workloads with at least this normalised priority, up to their fair share.
    pub fn plan_down_to(
        &mut self,
        urgency: i32,
        pool: &mut CandidatePool<'a>,
        quotas: &Quotas<'_>,
        plan: &mut Plan,
    ) {
        let due = self.waiting.split_off(&urgency);
        for mut groups in due.into_values().rev() {
            let mut competitions = BTreeMap::new();
            let mut replacements = Vec::new();
            for group in &mut groups {
                let competition = competitions
                    .entry(group.namespace)
                    .or_insert_with(|| Competition::new(pool, quotas, group.namespace));
                group.share = competition.share(pool, &group.search.need, group.urgency);
                replacements.extend(group.split_replacements(pool, &self.config));
            }
            groups.retain(|group| !group.is_done());
            let mut groups: Vec<_> = replacements.into_iter().chain(groups).collect();
            take_turns(&mut groups, &self.config, pool, quotas, plan);
            self.over_share
                .extend(groups.into_iter().filter(|group| group.is_over_share));
        }
    }

    /// Gives the capacity that jobs neither took nor claimed to the workloads above their share.
    pub fn plan_over_share(
        &mut self,
        pool: &mut CandidatePool<'a>,
        quotas: &Quotas<'_>,
        plan: &mut Plan,
    ) {
        take_turns(&mut self.over_share, &self.config, pool, quotas, plan);
    }

    pub fn over_share(&self) -> BTreeSet<Claimant> {
        self.over_share
            .iter()
            .filter_map(|group| group.search.need.claimant)
            .collect()
    }
}

fn take_turns<'a>(
    groups: &mut [PendingGroup<'a>],
    config: &Config,
    pool: &mut CandidatePool<'a>,
    quotas: &Quotas<'_>,
    plan: &mut Plan,
) {
    if groups.is_empty() {
        return;
    }
    let state = pool.state;
    let mut namespaces: BTreeMap<&'a Name, NamespaceTurns> = BTreeMap::new();
    for (n, group) in groups.iter().enumerate() {
        let turns = namespaces.entry(group.namespace).or_default();
        turns
            .groups
            .insert((Reverse(group.priority), !group.preempts, 0, n));
    }
    // Ordering needs only the cluster's ratio of CPU to memory, so a sample is enough.
    let nodes = state.nodes().take(config.instance_sample);
    let capacity = nodes.fold(Resources::default(), |sum, node| {
        sum.plus(&node.record().capacity, 1)
    });
    let key = |name: &'a Name, turns: &NamespaceTurns| {
        let held = state.usage(name).resources.plus(&turns.limits, 1);
        (dominant_share(&held, &capacity), name)
    };
    let mut order: BTreeMap<_, _> = namespaces
        .into_iter()
        .map(|(name, turns)| (key(name, &turns), turns))
        .collect();
    let mut taken = Resources::default();
    while plan.instances.len() < config.instances_max as usize
        && let Some(((_, name), mut turns)) = order.pop_first()
    {
        let Some((priority, non_preempting, turn, n)) = turns.groups.pop_first() else {
            continue;
        };
        let group = &mut groups[n];
        let allowed = group.allowance(&turns.taken, &taken);
        if allowed == 0 {
            group.is_over_share = true;
        } else if let Some(count) = group.take_turn(allowed, pool, quotas, plan) {
            let need = &group.search.need;
            taken = taken.plus(need.resources, count);
            turns.taken = turns.taken.plus(need.resources, count);
            turns.limits = turns.limits.plus(&need.limit, count);
            if !group.is_done() {
                turns.groups.insert((priority, non_preempting, turn + 1, n));
            }
        }
        order.insert(key(name, &turns), turns);
    }
}
