//! Commands on namespaces, tokens, secrets and webhooks.

use prism_types::{Name, Outcome, Rejection, Rights, Scope, TimeMs, TokenId};

use super::audit::{AuditSubject, namespace_subject, sole_namespace, with_namespace};
use super::decide::{grants, login, namespace, secret, token, webhook};
use crate::area::AreaCommand;
use crate::cluster::decide::join;
use crate::decide::draft::ChangeBuilder;
use crate::{JoinTokenRecord, Quota, Reply, Role, State, Subject, TokenRecord};

/// A command on namespaces, tokens, secrets and webhooks.
#[derive(Clone, Debug)]
pub enum AccessCommand {
    /// A command on users and their identity provider.
    User(Box<crate::UserCommand>),
    /// Sets a secret.
    SetSecret(crate::SecretRecord),
    /// Records the result of reading a secret from Vault again.
    RefreshSecret {
        /// The record before the read. If it has changed since, the result is dropped.
        seen: Box<crate::SecretRecord>,
        /// The encrypted value, or why the read failed. An unchanged value keeps its ciphertext.
        result: Result<Vec<u8>, String>,
    },
    /// Removes a secret of a namespace.
    RemoveSecret(prism_types::Name, String),
    /// Creates or updates a webhook.
    SetWebhook(Box<crate::WebhookRecord>),
    /// Records a webhook's delivery progress.
    AdvanceWebhook(prism_types::Id, crate::WebhookProgress),
    /// Pauses the webhook with this namespace and ID.
    PauseWebhook(Name, prism_types::Id),
    /// Removes the webhook with this namespace and name.
    RemoveWebhook(prism_types::Name, prism_types::Name),
    /// Records how much of a namespace's quota its snapshots use.
    SetSnapshotBytes {
        /// The namespace.
        name: Name,
        /// Total size of the snapshots.
        bytes: u64,
    },
    /// Stores a token.
    CreateToken {
        /// Token ID.
        id: TokenId,
        /// Display name, 1 to 100 characters.
        name: String,
        /// Granted role.
        role: Role,
        /// Allowed namespaces, resource types and actions. Boxed to keep the enum small.
        scope: Box<Scope>,
        /// The creator's token, which cannot grant permissions that it lacks. `None` for the host's
        /// local administrator.
        by: Option<TokenId>,
        /// SHA-256 of the secret.
        hash: [u8; 32],
        /// Expiry time, if any.
        expires: Option<TimeMs>,
        /// Granted rights.
        rights: Rights,
    },
    /// Revokes a token and all tokens created from it, directly or indirectly, except the caller's own.
    RevokeTokenTree {
        /// Token ID.
        id: TokenId,
    },
    /// Revokes a token.
    RevokeToken {
        /// Token ID.
        id: TokenId,
    },
    /// Stores a dashboard session or login link.
    CreateLogin {
        /// The token whose permissions it has.
        token: TokenId,
        /// The session or link.
        login: Box<crate::LoginRecord>,
        /// The hash of a login link to consume.
        link: Option<[u8; 32]>,
    },
    /// Ends a token's dashboard sessions and login links.
    EndLogins {
        /// The token.
        token: TokenId,
        /// The hash of the only one to end.
        only: Option<[u8; 32]>,
    },
    /// Creates a namespace or updates its quota.
    PutNamespace {
        /// Namespace name.
        name: Name,
        /// The complete new quota.
        quota: Quota,
        /// Precondition: `true` requires that the namespace does not exist, and `false` that it does.
        new: Option<bool>,
        /// `None` keeps the current setting.
        require_microvm: Option<bool>,
    },
    /// Changes a namespace's host names and ports.
    UpdateGrants(Name, Box<crate::GrantUpdate>),
    /// Removes one batch of jobs from a namespace that has too many to remove in one commit.
    EmptyNamespace {
        /// Namespace name.
        name: Name,
    },
    /// Removes a namespace without active work, and all its retained data. Fails with `overloaded`
    /// if it must be emptied first.
    RemoveNamespace {
        /// Namespace name.
        name: Name,
    },
    /// Records an audit event for a change that is sent directly to a node.
    RecordAudit {
        /// The affected resource.
        subject: Subject,
        /// Whether the change was applied.
        outcome: Outcome,
    },
    /// Stores a new join token, which must expire within 30 days.
    CreateJoinToken(JoinTokenRecord),
    /// Revokes a join token.
    RevokeJoinToken {
        /// Token ID.
        id: TokenId,
    },
}

impl AreaCommand for AccessCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::SetSnapshotBytes { name, bytes } => {
                Ok(namespace::set_snapshot_bytes(d, name, *bytes))
            }
            Self::User(command) => command.decide(d),
            Self::EmptyNamespace { name } => namespace::empty(d, name),
            Self::RevokeTokenTree { id } => token::revoke_tree(d, *id),
            Self::PauseWebhook(_, id) => webhook::pause(d, *id),
            Self::SetWebhook(new) => webhook::set(d, new),
            Self::AdvanceWebhook(id, progress) => Ok(webhook::advance(d, *id, progress)),
            Self::RemoveWebhook(namespace, name) => webhook::remove(d, namespace, name),
            Self::SetSecret(new) => secret::set(d, new),
            Self::RemoveSecret(namespace, name) => secret::remove(d, namespace, name),
            Self::RefreshSecret { seen, result } => Ok(secret::refresh(d, seen, result)),
            Self::CreateToken {
                id,
                name,
                role,
                scope,
                by,
                hash,
                expires,
                rights,
            } => {
                let creator = by.and_then(|by| d.state.token(by));
                let new = TokenRecord {
                    id: *id,
                    name: name.clone(),
                    role: *role,
                    scope: (**scope).clone(),
                    hash: *hash,
                    created: d.now,
                    expires: *expires,
                    logins: Vec::new(),
                    from_login: None,
                    renewed_until: None,
                    rights: if rights.is_all() {
                        Rights::NONE
                    } else {
                        *rights
                    },
                    user: creator.and_then(|it| it.user),
                    agent: creator.and_then(|it| it.agent),
                    browser: creator.and_then(|it| it.browser),
                    caller: creator.and_then(|it| it.caller.clone()),
                    plain: rights.is_all(),
                };
                token::create(d, new, *by)
            }
            Self::RevokeToken { id } => token::revoke(d, *id),
            Self::CreateLogin { token, login, link } => login::create(d, *token, login, *link),
            Self::EndLogins { token, only } => login::end(d, *token, *only),
            Self::PutNamespace {
                name,
                quota,
                new,
                require_microvm,
            } => namespace::put(d, name, quota, *new, *require_microvm),
            Self::UpdateGrants(name, change) => grants::update(d, name, change),
            Self::RemoveNamespace { name } => namespace::remove(d, name),
            // The command's only effect is its audit event.
            Self::RecordAudit { .. } => Ok(Reply::Ok),
            Self::CreateJoinToken(new) => join::create_token(d, new),
            Self::RevokeJoinToken { id } => join::revoke_token(d, *id),
        }
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        match self {
            Self::PutNamespace { name, .. }
            | Self::UpdateGrants(name, _)
            | Self::RemoveSecret(name, _)
            | Self::RemoveWebhook(name, _)
            | Self::PauseWebhook(name, _)
            | Self::EmptyNamespace { name }
            | Self::RemoveNamespace { name } => namespace_subject(name),
            Self::User(command) => (command.subject(), None),
            Self::SetSecret(new) => namespace_subject(&new.namespace),
            Self::SetWebhook(new) => namespace_subject(&new.namespace),
            Self::RecordAudit { subject, .. } => with_namespace(state, subject.clone()),
            Self::CreateToken { id, scope, .. } => (Subject::Token(*id), sole_namespace(scope)),
            Self::RevokeToken { id }
            | Self::RevokeTokenTree { id }
            | Self::CreateLogin { token: id, .. }
            | Self::EndLogins { token: id, .. } => {
                let scope = state.token(*id).map(|token| &token.scope);
                (Subject::Token(*id), scope.and_then(sole_namespace))
            }
            Self::RevokeJoinToken { id } => (Subject::Token(*id), None),
            Self::CreateJoinToken(new) => (Subject::Token(new.id), None),
            Self::RefreshSecret { .. }
            | Self::AdvanceWebhook(..)
            | Self::SetSnapshotBytes { .. } => (Subject::Cluster, None),
        }
    }
}
