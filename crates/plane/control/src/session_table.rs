//! The open worker sessions, and the scheduler's incrementally updated view of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use prism_scheduler::NodeView;
use prism_types::{JobId, NodeId};

use crate::session::Session;

/// Mutable access marks a node's view as stale. Sending to its outbox must use such access too.
#[derive(Default)]
pub(crate) struct SessionTable {
    sessions: BTreeMap<NodeId, Session>,
    stale: BTreeSet<NodeId>,
}

impl Deref for SessionTable {
    type Target = BTreeMap<NodeId, Session>;

    fn deref(&self) -> &Self::Target {
        &self.sessions
    }
}

impl SessionTable {
    pub(crate) fn get_mut(&mut self, node: &NodeId) -> Option<&mut Session> {
        let session = self.sessions.get_mut(node)?;
        self.stale.insert(*node);
        Some(session)
    }

    pub(crate) fn insert(&mut self, node: NodeId, session: Session) -> Option<Session> {
        self.stale.insert(node);
        self.sessions.insert(node, session)
    }

    pub(crate) fn remove(&mut self, node: &NodeId) -> Option<Session> {
        self.stale.insert(*node);
        self.sessions.remove(node)
    }

    /// Removes a job from all sessions, and returns the nodes that had its spec.
    pub(crate) fn forget_job(&mut self, job: JobId) -> Vec<NodeId> {
        self.sessions
            .iter_mut()
            .filter_map(|(node, s)| s.jobs.remove(&job).map(|_| *node))
            .collect()
    }

    /// Updates the stale entries of the leader's `views`. Returns whether any node is behind.
    pub(crate) fn refresh_views(&mut self, views: &mut BTreeMap<NodeId, NodeView>) -> bool {
        self.stale.retain(|node| {
            let Some(view) = self.sessions.get(node).map(Session::view) else {
                views.remove(node);
                return false;
            };
            views.insert(*node, view);
            // An outbox drains without notice, so this node stays stale.
            view.behind
        });
        !self.stale.is_empty()
    }
}
