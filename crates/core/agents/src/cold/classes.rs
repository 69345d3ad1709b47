//! Groups cold agents into classes, so that a list or a search by program reads only its matches.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Bound;
use std::sync::Arc;

use prism_cold::ScanOrder;
use prism_types::{AgentId, Name};
use serde::{Deserialize, Serialize};

use super::indexes::{ALL_IDS, IdRange};
use super::key;
use crate::{AgentName, AgentReason, AgentRecord, AgentState, AgentTable, Digest};

/// The classes that one list reads. Each costs a seek.
const CLASSES_MAX: usize = 4_096;

/// An agent as an index lists it.
pub type NamedAgent = (AgentId, AgentName);
/// A sequence of agents that ascends by ID.
pub type AgentSource<'a> = Box<dyn DoubleEndedIterator<Item = NamedAgent> + 'a>;

/// The properties by which cold agents are grouped. Its JSON is part of their keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentClass {
    /// The digest of the program.
    #[serde(rename = "p")]
    pub program: Digest,
    /// The namespace.
    #[serde(rename = "n")]
    pub namespace: Name,
    /// The state.
    #[serde(rename = "s")]
    pub state: AgentState,
    /// The reason of [`AgentRecord::cause`].
    #[serde(rename = "r")]
    pub reason: Option<AgentReason>,
    /// The ID of the agent's type, and its version.
    #[serde(rename = "v")]
    pub version: Option<(AgentId, u32)>,
    /// See [`AgentRecord::can_continue`].
    #[serde(rename = "c")]
    pub can_continue: bool,
}

impl AgentRecord {
    /// The class in which the agent is while it is cold.
    pub fn class(&self) -> AgentClass {
        AgentClass {
            program: self.program,
            namespace: self.namespace.clone(),
            state: self.state(),
            reason: self.cause().map(|cause| cause.reason),
            version: self.membership.as_ref().map(|it| (it.of, it.version)),
            can_continue: self.can_continue(),
        }
    }
}

impl AgentTable {
    /// The classes of the cold agents, each with its number of agents.
    pub fn cold_classes(&self) -> impl Iterator<Item = (AgentClass, usize)> {
        self.cold.json_totals(key::CLASSES.to_owned())
    }

    /// Like [`Self::cold_classes`], for one program.
    pub fn cold_classes_of<'a>(
        &'a self,
        program: &Digest,
    ) -> impl Iterator<Item = (AgentClass, usize)> + use<'a> {
        self.cold.json_totals(key::classes(program))
    }

    /// The cold agents of a class, by ID.
    pub fn cold_members<'a>(
        &'a self,
        class: &AgentClass,
    ) -> impl DoubleEndedIterator<Item = (AgentId, AgentName)> + use<'a> {
        self.members_within(class, ALL_IDS)
    }

    /// The agents of the wanted classes by ID, starting after `after`.
    ///
    /// If the cluster has very many classes, all agents are returned. The caller must therefore check
    /// each record, and limit how many it takes.
    pub fn candidates(
        &self,
        after: Option<AgentId>,
        order: ScanOrder,
        wanted: impl Fn(&AgentClass) -> bool,
    ) -> impl Iterator<Item = (AgentId, AgentName)> {
        let cursor = after.map_or(Bound::Unbounded, Bound::Excluded);
        let range = match order {
            ScanOrder::Ascending => (cursor, Bound::Unbounded),
            ScanOrder::Descending => (Bound::Unbounded, cursor),
        };
        let classes = Vec::from_iter(self.cold_classes().take(CLASSES_MAX + 1));
        let mut sources = Vec::<AgentSource<'_>>::new();
        if classes.len() > CLASSES_MAX {
            sources.push(Box::new(self.agents_within(range).map(named)));
        } else {
            for (class, _) in classes.iter().filter(|it| wanted(&it.0)) {
                sources.push(Box::new(self.members_within(class, range)));
            }
            let resident = self.agents.range(range).map(|(_, agent)| agent);
            let resident = resident.filter(|it| wanted(&it.class())).map(named);
            sources.push(Box::new(Vec::from_iter(resident).into_iter()));
        }
        merge_agents(sources, order)
    }

    fn members_within<'a>(
        &'a self,
        class: &AgentClass,
        range: IdRange,
    ) -> impl DoubleEndedIterator<Item = NamedAgent> + use<'a> {
        let entries = self.cold.by_id(key::class_members(class), range);
        entries.filter_map(|(id, name)| Some((id, self.cold_keys().decode(key::MEMBERS, &name)?)))
    }
}

fn named(agent: &Arc<AgentRecord>) -> NamedAgent {
    (agent.id, agent.name.clone())
}

/// Merges sequences of agents, and yields them in `order`.
pub fn merge_agents(
    mut sources: Vec<AgentSource<'_>>,
    order: ScanOrder,
) -> impl Iterator<Item = NamedAgent> {
    let count = sources.len();
    let mut head_of = move |source: usize| {
        let (rank, agent) = match order {
            ScanOrder::Ascending => sources[source].next().map(|it| (it.0.0.0, it))?,
            ScanOrder::Descending => sources[source].next_back().map(|it| (!it.0.0.0, it))?,
        };
        Some(Reverse((rank, source, agent)))
    };
    let mut heads = BinaryHeap::from_iter((0..count).filter_map(&mut head_of));
    std::iter::from_fn(move || {
        let Reverse((_, source, agent)) = heads.pop()?;
        heads.extend(head_of(source));
        Some(agent)
    })
}
