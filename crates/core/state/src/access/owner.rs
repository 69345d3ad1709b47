//! Records who created each job, sandbox, workload, agent, token and join token. Older servers ignore these separate keys, so they can
//! still lead during an upgrade.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, Id, InstanceId, JobId, TokenId, WorkloadId};
use serde::{Deserialize, Serialize};

use crate::{
    AccessChange, Change, InstanceChange, JobChange, Role, State, TokenRecord, WorkloadRecordChange,
};

/// `owners/ID`: the token with which it was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRecord {
    /// Its public half.
    pub token: TokenId,
    /// Its name, which outlasts it.
    pub name: Arc<str>,
}

impl OwnerRecord {
    /// Whether a text is the name or the id of its token.
    pub fn is(&self, text: &str) -> bool {
        *self.name == *text || text.parse() == Ok(self.token)
    }
}

impl State {
    /// Unknown of what an earlier version made, and of the token that a server makes for itself.
    pub fn owner(&self, id: Id) -> Option<&OwnerRecord> {
        self.owners.get(&id)
    }

    /// Whether a token may run what reaches a machine itself. No role has that right: a server's own token has it, those that were given
    /// it, and those from before there was such a right.
    pub fn may_run_plain(&self, token: &TokenRecord) -> bool {
        token.plain || self.owner(token.id.0).is_none()
    }

    /// Whether it is a token as servers make for the account that starts them.
    pub fn is_root_token(&self, token: &TokenRecord) -> bool {
        let may_all = token.role == Role::Admin && token.scope == Default::default();
        may_all && self.owner(token.id.0).is_none()
    }

    /// The tokens and join tokens that were made with one, or with those; not `spared` and what comes from that.
    pub(crate) fn made_with(&self, maker: TokenId, spared: Option<TokenId>) -> BTreeSet<TokenId> {
        let mut all: Vec<TokenId> = self.tokens.keys().copied().collect();
        all.extend(self.join_tokens.keys());
        let mut found = BTreeSet::from([maker]);
        loop {
            let before = found.len();
            for id in all.iter().filter(|id| Some(**id) != spared) {
                if self.owner(id.0).is_some_and(|by| found.contains(&by.token)) {
                    found.insert(*id);
                }
            }
            if found.len() == before {
                found.remove(&maker);
                return found;
            }
        }
    }

    /// Owners of what is gone: a leader of an earlier version leaves them behind, and a backup those of tokens.
    pub(crate) fn stray_owners(&self) -> impl Iterator<Item = Change> {
        let is_there = |id: Id| {
            self.jobs.contains_key(&JobId(id))
                || self.instances.contains_key(&InstanceId(id))
                || self.workloads.contains_key(&WorkloadId(id))
                || self.agents.agent(AgentId(id)).is_some()
                || self.tokens.contains_key(&TokenId(id))
                || self.join_tokens.contains_key(&TokenId(id))
        };
        let stray = self.owners.keys().filter(move |id| !is_there(**id));
        stray.map(|id| Change::Access(AccessChange::OwnerRemoved(*id)))
    }

    /// What follows for owners from the changes that `actor` asked for.
    pub(crate) fn owner_changes(
        &self,
        actor: Option<&OwnerRecord>,
        changes: &[Change],
    ) -> Vec<Change> {
        let made = |id: Id| Some(Change::Access(AccessChange::Owner(id, actor?.clone())));
        let gone = |id: Id| {
            self.owner(id)
                .map(|_| Change::Access(AccessChange::OwnerRemoved(id)))
        };
        let follows = |change: &Change| match change {
            Change::Job(JobChange::Added(job, _)) => made(job.id.0),
            Change::Instance(InstanceChange::Put(new)) if !self.instances.contains_key(&new.id) => {
                made(new.id.0)
            }
            Change::Workload(WorkloadRecordChange::Put(new))
                if !self.workloads.contains_key(&new.id) =>
            {
                made(new.id.0)
            }
            Change::Access(AccessChange::Token(new)) if !self.tokens.contains_key(&new.id) => {
                made(new.id.0)
            }
            Change::Access(AccessChange::JoinToken(new))
                if !self.join_tokens.contains_key(&new.id) =>
            {
                made(new.id.0)
            }
            Change::Job(JobChange::Removed(job)) => gone(job.id.0),
            Change::Instance(InstanceChange::Removed(id)) => gone(id.0),
            Change::Workload(WorkloadRecordChange::Removed(id)) => gone(id.0),
            Change::Access(AccessChange::TokenRemoved(id))
            | Change::Access(AccessChange::JoinTokenRemoved(id)) => gone(id.0),
            _ => None,
        };
        changes.iter().filter_map(follows).collect()
    }
}
