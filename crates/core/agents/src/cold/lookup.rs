//! Reads the records of cold agents by ID, and caches them until the next round.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use prism_cold::{ColdCache, ColdKeys};
use prism_types::{AgentId, Millis, Name, TimeMs};

use super::key::COLD_RECORD_PREFIX;
use crate::{AgentRecord, AgentState, AgentTable, Budget, ColdAgent, Digest, NewAgent};

/// The cold keys, and the values that have been decoded since they last changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ColdPart {
    pub(super) keys: ColdKeys,
    agents: ColdCache<AgentId, Arc<ColdAgent>>,
    /// The earliest deadline in a namespace, or in all.
    pub(super) next_deadline: ColdCache<Option<Name>, TimeMs>,
    pub(super) states: ColdCache<(), BTreeMap<AgentState, usize>>,
    pub(super) namespaces: ColdCache<(), BTreeMap<Name, usize>>,
    pub(super) directory_bytes: ColdCache<Name, u64>,
}

/// Stands in for an agent that could not be read, in a decision that is then rejected.
static UNREADABLE: LazyLock<Arc<AgentRecord>> = LazyLock::new(|| {
    let name = Name::derived_from("unreadable");
    let new = NewAgent {
        id: AgentId::default(),
        namespace: name.clone(),
        name: name.into(),
        request: Digest::default(),
        program: Digest::default(),
        external: false,
        grace: Millis(0),
        input: None,
        methods: None,
        budget: Budget::default(),
    };
    Arc::new(AgentRecord::created_from(&new, TimeMs(0)))
});

impl AgentTable {
    /// The keys of the cold agents.
    pub fn cold_keys(&self) -> &ColdKeys {
        &self.cold.keys
    }

    /// Drops every cached value, because the caller may change any key.
    pub fn cold_keys_mut(&mut self) -> &mut ColdKeys {
        self.release_cold();
        self.cold.next_deadline.clear();
        self.cold.states.clear();
        self.cold.namespaces.clear();
        self.cold.directory_bytes.clear();
        &mut self.cold.keys
    }

    /// Drops the decoded agents.
    pub fn release_cold(&mut self) {
        self.cold.agents.clear();
    }

    /// The agents that are in memory, by ID.
    pub fn resident(
        &self,
    ) -> impl DoubleEndedIterator<Item = &Arc<AgentRecord>> + ExactSizeIterator {
        self.agents.values()
    }

    /// An agent by ID, if it is in memory.
    pub fn resident_agent(&self, id: AgentId) -> Option<&Arc<AgentRecord>> {
        self.agents.get(&id)
    }

    /// Whether an agent is in memory.
    pub fn is_resident(&self, id: AgentId) -> bool {
        self.agents.contains_key(&id)
    }

    /// An agent's records, if the agent is cold.
    pub fn cold_agent(&self, id: AgentId) -> Option<&Arc<ColdAgent>> {
        let keys = &self.cold.keys;
        if keys.is_unused() || self.is_resident(id) {
            return None;
        }
        self.cold.agents.get_or_load(&id, || {
            let key = format!("{COLD_RECORD_PREFIX}{id}");
            let decoded = ColdAgent::decode(&keys.get(&key)?).map_err(|error| error.message);
            keys.or_fault(&key, decoded).map(Arc::new)
        })
    }

    /// The table whose maps have an agent's records.
    pub(crate) fn home(&self, id: AgentId) -> &Self {
        self.cold_agent(id).map_or(self, |cold| cold.table())
    }

    /// An agent that an index or another record names. Its absence is a fault.
    pub(crate) fn indexed(&self, id: AgentId) -> Option<&Arc<AgentRecord>> {
        self.agent(id).or_else(|| {
            let missing = Err("another key refers to this agent, but its record is missing");
            (self.cold.keys).or_fault(&format!("{COLD_RECORD_PREFIX}{id}"), missing)
        })
    }

    /// Like [`Self::indexed`], for a decision, which fails at its end if there was a fault.
    pub(crate) fn existing(&self, id: AgentId) -> &Arc<AgentRecord> {
        self.indexed(id).unwrap_or_else(|| &UNREADABLE)
    }
}
