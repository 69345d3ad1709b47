//! Records who created each job, sandbox, workload, agent, token and join token. Older servers ignore these separate keys, so they can
//! still lead during an upgrade.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, Id, InstanceId, JobId, Rights, TokenId, UserId, WorkloadId};
use serde::{Deserialize, Serialize};

use crate::{
    AccessChange, Change, InstanceChange, JobChange, Role, State, TokenRecord, WorkloadRecordChange,
};

/// The token that created a resource, stored under `owners/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRecord {
    /// The token's ID.
    pub token: TokenId,
    /// The token's name, which remains available after the token is revoked.
    pub name: Arc<str>,
    /// The user for whom the token acted.
    #[serde(default, with = "prism_types::named::only")]
    pub user: Option<UserId>,
    /// `agent:NAME`, for the job of an agent that declares its rights.
    #[serde(default, with = "prism_types::named::only")]
    pub agent: Option<Arc<str>>,
}

impl OwnerRecord {
    /// The agent's name if there is one, and otherwise the token's.
    pub fn display_name(&self) -> String {
        self.agent.as_ref().unwrap_or(&self.name).to_string()
    }

    /// Whether `text` is the token's name or ID.
    pub fn matches(&self, text: &str) -> bool {
        *self.name == *text || self.agent.as_deref() == Some(text) || text.parse() == Ok(self.token)
    }
}

impl State {
    /// Returns a resource's creator. It is unknown for resources from older versions and for a server's own token.
    pub fn owner(&self, id: Id) -> Option<&OwnerRecord> {
        let cold = || self.cold_work(id)?.owner.as_ref();
        self.owners.get(&id).or_else(cold)
    }

    /// The rights that a token holds. A server's own token and tokens that predate rights have all.
    pub fn rights(&self, token: &TokenRecord) -> Rights {
        token.rights.or_all(token.plain || self.is_ownerless(token))
    }

    fn is_ownerless(&self, token: &TokenRecord) -> bool {
        token.user.is_none()
            && token.agent.is_none()
            && token.rights.is_empty()
            && self.owner(token.id.0).is_none()
    }

    /// Whether this is the unrestricted admin token that a server creates for the account that starts it.
    pub fn is_root_token(&self, token: &TokenRecord) -> bool {
        let is_unrestricted = token.role == Role::Admin && token.scope == Default::default();
        is_unrestricted && self.is_ownerless(token)
    }

    /// Returns the tokens and join tokens created by `creator`, directly or indirectly, except
    /// `excluded` and its descendants.
    pub fn descendant_tokens(
        &self,
        creator: TokenId,
        excluded: Option<TokenId>,
    ) -> BTreeSet<TokenId> {
        let mut all: Vec<TokenId> = self.tokens.keys().copied().collect();
        all.extend(self.join_tokens.keys());
        // A user's tokens outlive the logins that created them.
        let is_for_user = |by: &OwnerRecord| by.user == Some(UserId(creator.0));
        let mut found = BTreeSet::from([creator]);
        loop {
            let before = found.len();
            for id in all.iter().filter(|id| Some(**id) != excluded) {
                if self
                    .owner(id.0)
                    .is_some_and(|by| found.contains(&by.token) || is_for_user(by))
                {
                    found.insert(*id);
                }
            }
            if found.len() == before {
                found.remove(&creator);
                return found;
            }
        }
    }

    /// Returns changes that delete the owner records of missing resources. Older leaders leave such
    /// records behind, as do backups for tokens.
    pub(crate) fn orphaned_owners(&self) -> impl Iterator<Item = Change> {
        let versions = BTreeSet::from_iter(self.version_owner_keys());
        let exists = move |id: Id| {
            self.jobs.contains_key(&JobId(id))
                || self.instances.contains_key(&InstanceId(id))
                || self.workloads.contains_key(&WorkloadId(id))
                || self.agents.agent(AgentId(id)).is_some()
                || versions.contains(&id)
                || self.tokens.contains_key(&TokenId(id))
                || self.join_tokens.contains_key(&TokenId(id))
        };
        let orphaned = self.owners.keys().filter(move |id| !exists(**id));
        orphaned.map(|id| Change::Access(AccessChange::OwnerRemoved(*id)))
    }

    /// Returns the owner records to add or remove for the changes that `actor` requested.
    pub(crate) fn owner_changes(
        &self,
        actor: Option<&OwnerRecord>,
        changes: &[Change],
    ) -> Vec<Change> {
        let add_owner = |id: Id| Some(Change::Access(AccessChange::Owner(id, actor?.clone())));
        let remove_owner = |id: Id| {
            self.owner(id)
                .map(|_| Change::Access(AccessChange::OwnerRemoved(id)))
        };
        let owner_change = |change: &Change| match change {
            Change::Job(JobChange::Added(job, _)) => add_owner(job.id.0),
            Change::Instance(InstanceChange::Put(new)) if !self.instances.contains_key(&new.id) => {
                add_owner(new.id.0)
            }
            Change::Workload(WorkloadRecordChange::Put(new))
                if !self.workloads.contains_key(&new.id) =>
            {
                add_owner(new.id.0)
            }
            Change::Access(AccessChange::Token(new)) if !self.tokens.contains_key(&new.id) => {
                add_owner(new.id.0)
            }
            Change::Access(AccessChange::JoinToken(new))
                if !self.join_tokens.contains_key(&new.id) =>
            {
                add_owner(new.id.0)
            }
            Change::Job(JobChange::Removed(job)) => remove_owner(job.id.0),
            Change::Instance(InstanceChange::Removed(id)) => remove_owner(id.0),
            Change::Workload(WorkloadRecordChange::Removed(id)) => remove_owner(id.0),
            Change::Access(AccessChange::TokenRemoved(id))
            | Change::Access(AccessChange::JoinTokenRemoved(id)) => remove_owner(id.0),
            _ => None,
        };
        changes.iter().filter_map(owner_change).collect()
    }
}
