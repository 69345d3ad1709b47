//! Finds nodes for the instances of one spec. Each instance adds a sample of nodes to the candidates, and no node is
//! sampled twice, so one instance costs the same in any cluster and a burst reads the cluster at most once.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use prism_spec::WorkloadPolicy;
use prism_state::{Node, NodeAffinity, node_value};
use prism_types::{Id, NodeId, NodeNo, WorkloadId};

use crate::Config;
use crate::pool::{CandidatePool, PlacementNeeds};

/// How instances are distributed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spread<'a> {
    /// By score alone.
    Off,
    /// Prefer the sampled nodes with fewer replicas.
    Default,
    /// Evenly over all nodes.
    Nodes,
    /// Evenly over the values of a label.
    Label(&'a str),
}

impl<'a> Spread<'a> {
    pub fn of(policy: &'a WorkloadPolicy) -> Self {
        match policy.spread.as_deref() {
            _ if policy.per_node => Self::Nodes,
            None => Self::Default,
            Some("node" | "node.name" | "node.id") => Self::Nodes,
            Some(key) => Self::Label(key),
        }
    }

    fn value_of(self, node: &'a Node) -> Option<Cow<'a, str>> {
        match self {
            Self::Label(key) => node_value(node.record(), key),
            _ => None,
        }
    }
}

/// A candidate node. The best sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NodeRank {
    is_borrowed: bool,
    /// The part of `replicas` that matters more than pressure.
    crowding: u32,
    is_busy: bool,
    /// Whether the instance would use the CPU or memory beside free GPUs.
    crowds_gpus: bool,
    replicas: u32,
    score: i64,
    node: NodeId,
    slot: usize,
}

/// The nodes that share a value of the spread label.
#[derive(Default)]
struct SpreadDomain {
    replicas: u32,
    candidates: BTreeSet<NodeRank>,
}

pub(crate) struct NodeSearch<'a> {
    pub need: PlacementNeeds<'a>,
    spread: Spread<'a>,
    /// The workload whose existing replicas count.
    workload: Option<WorkloadId>,
    sample: usize,
    unseen: Box<dyn Iterator<Item = NodeId> + 'a>,
    domains: BTreeMap<Option<Cow<'a, str>>, SpreadDomain>,
    /// Replicas placed by this search, by slot.
    placed: BTreeMap<usize, u32>,
}

impl<'a> NodeSearch<'a> {
    pub fn new(
        pool: &CandidatePool<'a>,
        config: &Config,
        need: PlacementNeeds<'a>,
        spread: Spread<'a>,
        workload: Option<WorkloadId>,
        seed: Id,
    ) -> Self {
        let state = pool.state;
        let mut sample = config.instance_sample.max(1);
        let mut domains: BTreeMap<_, SpreadDomain> = BTreeMap::new();
        if matches!(spread, Spread::Label(_)) {
            // Only sampling discovers a value that has no replica yet.
            sample = sample.saturating_mul(2);
            for (node, replicas) in workload
                .into_iter()
                .flat_map(|id| state.replicas_by_node(id))
            {
                let value = state.node(node).and_then(|node| spread.value_of(node));
                domains.entry(value).or_default().replicas += replicas;
            }
        }
        Self {
            need,
            spread,
            workload,
            sample,
            unseen: visit_order(pool, sample, seed),
            domains,
            placed: BTreeMap::new(),
        }
    }

    /// The slot for the next instance. Without a required node, `None` means that every node was loaded and refused.
    pub fn find(
        &mut self,
        pool: &mut CandidatePool<'a>,
        affinity: Option<NodeAffinity>,
    ) -> Option<usize> {
        if let Some(NodeAffinity::Required(node) | NodeAffinity::Preferred(node)) = affinity {
            let slot = pool
                .load(node)
                .filter(|slot| pool.fits_now(*slot, &self.need));
            if slot.is_some() || required_node(affinity).is_some() {
                return slot;
            }
        }
        loop {
            let has_more = self.add_sample(pool);
            let best = self.best(pool);
            // A borrowed node, or the capacity beside free GPUs, is used only after every node was compared.
            let is_final = |slot: usize| {
                !pool.nodes[slot].is_borrowed()
                    && !pool.crowds_gpus(slot, self.need.resources)
                    && self.is_even(pool, slot)
            };
            if !has_more || best.is_some_and(is_final) {
                return best;
            }
        }
    }

    /// Allocates one instance on a slot.
    pub fn place(&mut self, pool: &mut CandidatePool<'a>, slot: usize) -> NodeId {
        let node = pool.nodes[slot].node;
        pool.nodes[slot].allocate(&self.need, 1);
        *self.placed.entry(slot).or_default() += 1;
        self.domains
            .entry(self.spread.value_of(node))
            .or_default()
            .replicas += 1;
        node.record().id
    }

    /// Why `find` chose a slot. Call it before `place`.
    pub fn note(
        &self,
        pool: &CandidatePool<'a>,
        slot: usize,
        affinity: Option<NodeAffinity>,
    ) -> String {
        let rank = self.rank(pool, slot);
        let value = self.spread.value_of(pool.nodes[slot].node);
        let mut note = match (affinity, self.spread, value) {
            (Some(NodeAffinity::Required(_)), ..) => {
                "the instance is pinned to this node".to_owned()
            }
            (Some(NodeAffinity::Preferred(node)), ..) if node == rank.node => {
                "its preferred node had capacity".to_owned()
            }
            _ if rank.is_borrowed => "the cluster's own nodes could not run it".to_owned(),
            (_, Spread::Label(key), Some(value)) => {
                format!("{key}={value} had capacity and the fewest replicas")
            }
            (_, Spread::Label(key), None) => format!("no node with the label {key} could run it"),
            (_, Spread::Off, _) => "best-ranked node".to_owned(),
            _ if rank.replicas == 0 => "best-ranked node without a replica".to_owned(),
            _ => "best-ranked node; every candidate had a replica".to_owned(),
        };
        if rank.is_busy {
            note.push_str("; the node was over 80% utilized");
        }
        note
    }

    pub fn replicas_on(&self, pool: &CandidatePool<'_>, slot: usize) -> u32 {
        if self.spread == Spread::Off {
            return 0;
        }
        let node = pool.nodes[slot].node.record().id;
        let existing = self
            .workload
            .map_or(0, |id| pool.state.replicas_on(id, node));
        existing + self.placed.get(&slot).copied().unwrap_or(0)
    }

    /// Returns false once every node has been sampled.
    fn add_sample(&mut self, pool: &mut CandidatePool<'a>) -> bool {
        for _ in 0..self.sample {
            let Some(node) = self.unseen.next() else {
                return false;
            };
            if let Some(slot) = pool
                .load(node)
                .filter(|slot| pool.fits_now(*slot, &self.need))
            {
                let rank = self.rank(pool, slot);
                let value = self.spread.value_of(pool.nodes[slot].node);
                self.domains
                    .entry(value)
                    .or_default()
                    .candidates
                    .insert(rank);
            }
        }
        true
    }

    /// Placements make stored ranks stale, so the first candidate is ranked again before it is used.
    fn best(&mut self, pool: &CandidatePool<'a>) -> Option<usize> {
        loop {
            let firsts = self.domains.iter().filter_map(|(value, domain)| {
                let first = *domain.candidates.first()?;
                Some((first.is_borrowed, value.is_none(), domain.replicas, first))
            });
            let (.., stored) = firsts.min()?;
            let slot = stored.slot;
            let fresh = pool
                .fits_now(slot, &self.need)
                .then(|| self.rank(pool, slot));
            if fresh == Some(stored) {
                return Some(slot);
            }
            let domain = self
                .domains
                .get_mut(&self.spread.value_of(pool.nodes[slot].node))?;
            domain.candidates.remove(&stored);
            domain.candidates.extend(fresh);
        }
    }

    /// Whether a slot satisfies `spread` as well as an unsampled node is known to.
    fn is_even(&self, pool: &CandidatePool<'a>, slot: usize) -> bool {
        match self.spread {
            Spread::Off | Spread::Default => true,
            Spread::Nodes => self.replicas_on(pool, slot) == 0,
            Spread::Label(_) => {
                let value = self.spread.value_of(pool.nodes[slot].node);
                let labelled = self.domains.iter().filter(|(value, _)| value.is_some());
                let fewest = labelled.map(|(_, domain)| domain.replicas).min();
                value.is_some() && self.domains.get(&value).map(|d| d.replicas) == fewest
            }
        }
    }

    fn rank(&self, pool: &CandidatePool<'_>, slot: usize) -> NodeRank {
        let (candidate, replicas) = (&pool.nodes[slot], self.replicas_on(pool, slot));
        let rank = NodeRank {
            is_borrowed: candidate.is_borrowed(),
            crowding: match self.spread {
                Spread::Nodes => replicas,
                _ => replicas.min(1),
            },
            is_busy: self.need.is_workload && candidate.view.utilization.is_busy(),
            crowds_gpus: pool.crowds_gpus(slot, self.need.resources),
            replicas,
            score: (pool.score(slot, self.need.resources).total() * 1e9) as i64,
            node: candidate.node.record().id,
            slot,
        };
        if !rank.is_borrowed || self.spread != Spread::Default {
            return rank;
        }
        // The fullest machine comes first, so that the others can become idle.
        NodeRank {
            crowding: 0,
            crowds_gpus: false,
            replicas: 0,
            score: i64::try_from(candidate.free.memory.0).unwrap_or(i64::MAX),
            ..rank
        }
    }
}

pub(crate) fn required_node(affinity: Option<NodeAffinity>) -> Option<NodeId> {
    match affinity? {
        NodeAffinity::Required(node) => Some(node),
        NodeAffinity::Preferred(_) => None,
    }
}

/// Every connected node once. The first sample is scattered, because nodes that joined together tend to be alike.
pub(crate) fn visit_order<'a>(
    pool: &CandidatePool<'a>,
    sample: usize,
    seed: Id,
) -> Box<dyn Iterator<Item = NodeId> + 'a> {
    /// 2^64 divided by the golden ratio. Its multiples cover a range evenly.
    const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
    let (state, views) = (pool.state, pool.views);
    if views.len() <= sample {
        return Box::new(views.keys().copied());
    }
    let start = ((seed.0 as u64) ^ ((seed.0 >> 64) as u64)).wrapping_mul(STEP);
    let probe = |n: u64| {
        let fraction = start.wrapping_add(n).wrapping_mul(STEP) >> 32;
        let no = (fraction * u64::from(state.meta().next_node)) >> 32;
        state.node_id(NodeNo(no as u32))
    };
    let mut probes: Vec<NodeId> = (0..sample as u64).filter_map(probe).collect();
    let from = probes.first().copied().unwrap_or(NodeId::new(0, 0));
    probes.sort_unstable();
    probes.dedup();
    let first = probes.clone().into_iter();
    let rest = views
        .range(from..)
        .chain(views.range(..from))
        .map(|(id, _)| *id);
    Box::new(first.chain(rest.filter(move |id| probes.binary_search(id).is_err())))
}
