//! Changes to the records of namespaces, tokens, secrets and webhooks, and their encoding.

use prism_types::{Id, Name, TokenId};

use super::codec::{pack_namespace, pack_token};
use super::key;
use crate::area::AreaChange;
use crate::codec::format::{DataFormat, encode_named};
use crate::codec::{delete, pack, put};
use crate::{JoinTokenRecord, KeyValue, NamespaceRecord, State, TokenRecord};

/// A change to the records of namespaces, tokens, secrets and webhooks.
#[derive(Clone, Debug, PartialEq)]
pub enum AccessChange {
    /// A secret is set.
    Secret(crate::SecretRecord),
    /// A secret is removed.
    SecretRemoved(prism_types::Name, String),
    /// A webhook was set, or its delivery progressed.
    Webhook(Box<crate::WebhookRecord>),
    /// A webhook is removed.
    WebhookRemoved(prism_types::Name, prism_types::Name),
    /// `tokens/ID`.
    Token(TokenRecord),
    /// `tokens/ID` removed.
    TokenRemoved(TokenId),
    /// `namespaces/NAME`.
    Namespace(NamespaceRecord),
    /// `namespaces/NAME` removed.
    NamespaceRemoved(Name),
    /// `joins/ID`.
    JoinToken(JoinTokenRecord),
    /// `joins/ID` removed.
    JoinTokenRemoved(TokenId),
    /// `owners/ID`.
    Owner(Id, crate::OwnerRecord),
    /// `owners/ID` removed.
    OwnerRemoved(Id),
    /// `users/ID`.
    User(Box<crate::UserRecord>),
    /// `oidc/provider`, set or removed.
    IdentityProvider(Option<Box<crate::IdentityProviderRecord>>),
}

impl AreaChange for AccessChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::User(r) => drop(state.users.by_id.insert(r.id, (**r).clone())),
            Self::IdentityProvider(r) => state.users.provider = r.as_deref().cloned(),
            Self::Token(record) => state.put_token(record),
            Self::TokenRemoved(id) => state.take_token(*id),
            Self::Namespace(record) => {
                let name = record.name.clone();
                state.namespaces.0.insert(name, record.clone());
            }
            Self::NamespaceRemoved(name) => {
                state.namespaces.0.remove(name);
                state.index.clock.last_release_turn.remove(name);
                state.index.cluster.footprints.by_namespace.remove(name);
            }
            Self::JoinToken(record) => state.put_join_token(record),
            Self::JoinTokenRemoved(id) => {
                if let Some(old) = state.join_tokens.remove(id) {
                    state
                        .index
                        .access
                        .join_token_timer
                        .remove(&(old.expires, *id));
                }
            }
            Self::Owner(id, owner) => {
                state.owners.insert(*id, owner.clone());
            }
            Self::OwnerRemoved(id) => {
                state.owners.remove(id);
            }
            Self::Webhook(r) => drop(
                state
                    .webhooks
                    .insert((r.namespace.clone(), r.name.clone()), (**r).clone()),
            ),
            Self::WebhookRemoved(namespace, name) => {
                drop(state.webhooks.remove(&(namespace.clone(), name.clone())))
            }
            Self::Secret(r) => drop(
                state
                    .secrets
                    .insert((r.namespace.clone(), r.name.clone()), r.clone()),
            ),
            Self::SecretRemoved(namespace, name) => {
                drop(state.secrets.remove(&(namespace.clone(), name.clone())))
            }
        }
    }

    fn encode(&self, format: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::User(r) => put(key::user(r.id), encode_named(r)),
            Self::IdentityProvider(Some(r)) => put(key::identity_provider(), encode_named(r)),
            Self::IdentityProvider(None) => delete(key::identity_provider()),
            Self::Token(r) => put(key::token(r.id), format.encode(r, pack_token)),
            Self::TokenRemoved(id) => delete(key::token(*id)),
            Self::Namespace(r) => put(key::namespace(&r.name), format.encode(r, pack_namespace)),
            Self::NamespaceRemoved(name) => delete(key::namespace(name)),
            Self::JoinToken(r) => put(key::join_token(r.id), format.encode(r, pack)),
            Self::JoinTokenRemoved(id) => delete(key::join_token(*id)),
            Self::Owner(id, r) => put(key::owner(*id), format.encode(r, pack)),
            Self::OwnerRemoved(id) => delete(key::owner(*id)),
            Self::Webhook(r) => put(key::webhook(&r.namespace, &r.name), format.encode(r, pack)),
            Self::WebhookRemoved(namespace, name) => delete(key::webhook(namespace, name)),
            Self::Secret(r) => put(key::secret(&r.namespace, &r.name), format.encode(r, pack)),
            Self::SecretRemoved(namespace, name) => delete(key::secret(namespace, name)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
