//! The indexes of namespaces, tokens, secrets and webhooks, and the code that keeps them current.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Name, TimeMs, TokenId};

use crate::state::Index;
use crate::{State, TokenRecord, Usage};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AccessIndex {
    /// Usage by namespace. Namespaces with no usage are omitted.
    pub usage: BTreeMap<Name, Usage>,
    pub token_by_hash: BTreeMap<[u8; 32], TokenId>,
    /// When join tokens expire.
    pub join_token_timer: BTreeSet<(TimeMs, TokenId)>,
}

impl State {
    #[inline(never)]
    pub(super) fn put_join_token(&mut self, record: &crate::JoinTokenRecord) {
        if let Some(old) = self.join_tokens.insert(record.id, record.clone()) {
            self.index
                .access
                .join_token_timer
                .remove(&(old.expires, old.id));
        }
        self.index
            .access
            .join_token_timer
            .insert((record.expires, record.id));
    }

    #[inline(never)]
    pub(super) fn put_token(&mut self, record: &TokenRecord) {
        self.index
            .access
            .token_by_hash
            .insert(record.hash, record.id);
        self.tokens.insert(record.id, record.clone());
    }

    #[inline(never)]
    pub(super) fn take_token(&mut self, id: TokenId) {
        if let Some(token) = self.tokens.remove(&id) {
            self.index.access.token_by_hash.remove(&token.hash);
        }
    }
}

impl Index {
    /// Updates a namespace's usage, and removes the entry if it drops to zero.
    pub(crate) fn update_usage(&mut self, namespace: &Name, change: impl FnOnce(&mut Usage)) {
        let usage = match self.access.usage.get_mut(namespace) {
            Some(usage) => usage,
            None => self.access.usage.entry(namespace.clone()).or_default(),
        };
        change(usage);
        if *usage == Usage::default() {
            self.access.usage.remove(namespace);
        }
    }
}
