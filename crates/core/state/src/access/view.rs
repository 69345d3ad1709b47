//! Read-only queries on API tokens and join tokens.

use prism_types::{TimeMs, TokenId};

use crate::{JoinTokenRecord, State, TokenRecord};

impl State {
    /// Every token, oldest first.
    pub fn tokens(&self) -> impl DoubleEndedIterator<Item = &TokenRecord> {
        self.tokens.values()
    }

    /// A token by id.
    pub fn token(&self, id: TokenId) -> Option<&TokenRecord> {
        self.tokens.get(&id)
    }

    /// The token with this SHA-256 of its secret, if it is valid at `now`.
    pub fn token_by_hash(&self, hash: &[u8; 32], now: TimeMs) -> Option<&TokenRecord> {
        let token = self
            .tokens
            .get(self.index.access.token_by_hash.get(hash)?)?;
        let expired = token.expires.is_some_and(|at| at <= now);
        (!expired).then_some(token)
    }

    /// Every join token, oldest first.
    pub fn join_tokens(&self) -> impl DoubleEndedIterator<Item = &JoinTokenRecord> {
        self.join_tokens.values()
    }
}
