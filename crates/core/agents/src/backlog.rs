//! Backpressure for work that can wake any number of agents: broadcasts and the timers of cold agents.
//!
//! A woken agent stays in memory until it has run. That work therefore waits while its namespace has a
//! backlog of agents without a process. Running agents do not count: the nodes' capacity bounds their
//! number, and they may never stop.

use std::sync::Arc;

use prism_types::Name;

use crate::limits::{BACKLOG_BYTES, BACKLOG_MAX, BACKLOG_MIN};
use crate::table::NamespaceEntry;
use crate::{AgentRecord, AgentTable, AgentType};

impl AgentRecord {
    pub(crate) fn awaits_process(&self) -> bool {
        self.needs_run() && (self.run.is_none() || self.is_starting())
    }
}

impl NamespaceEntry {
    fn is_backlogged(&self) -> bool {
        self.backlog >= BACKLOG_MAX || (self.backlog >= BACKLOG_MIN && self.bytes >= BACKLOG_BYTES)
    }
}

impl AgentTable {
    pub(crate) fn is_backlogged(&self, namespace: &Name) -> bool {
        (self.namespaces.get(namespace)).is_some_and(NamespaceEntry::is_backlogged)
    }

    pub(crate) fn has_backlog(&self) -> bool {
        self.active.len() >= BACKLOG_MIN
            && self.namespaces.values().any(NamespaceEntry::is_backlogged)
    }

    /// The types whose broadcast is under way and may continue.
    pub(crate) fn ready_broadcasts(&self) -> impl Iterator<Item = &Arc<AgentType>> {
        let types = self
            .broadcasting
            .iter()
            .filter_map(|id| self.type_by_id(*id));
        types.filter(|record| !self.is_backlogged(&record.namespace))
    }
}
