//! The expiry of tokens that users create. They last as long as requested, but only while the
//! provider keeps confirming the user.

use prism_types::{Millis, TimeMs};

use crate::{State, TokenRecord};

const UNLIMITED: TimeMs = TimeMs(u64::MAX);

impl TokenRecord {
    /// The expiry time that the token's creator asked for.
    pub(crate) fn requested_expiry(&self) -> Option<TimeMs> {
        self.renewed_until
            .or(self.expires)
            .filter(|at| *at != UNLIMITED)
    }

    /// Whether renewal can still extend the token.
    pub fn renews(&self) -> bool {
        self.renewed_until > self.expires
    }

    /// Moves the expiry to the user's. Small extensions are skipped to save writes.
    pub(super) fn renewed(&self, user_expires: TimeMs, lifetime: Millis) -> Option<Self> {
        let (old, end) = (self.expires?, self.renewed_until?);
        let new = user_expires.min(end);
        let is_small = new > old && new != end && new.0 - old.0 < lifetime.0 / 8;
        (new != old && !is_small).then(|| Self {
            expires: Some(new),
            ..self.clone()
        })
    }
}

impl State {
    /// The principal of a token's user, if the leader can renew it.
    fn renewable_principal(&self, token: &TokenRecord) -> Option<&TokenRecord> {
        let user = self
            .user(token.user?)
            .filter(|user| !user.sealed.is_empty())?;
        self.token(user.principal())
    }

    /// The latest expiry that `creator` may give to a new token.
    pub(crate) fn expiry_limit(&self, creator: &TokenRecord) -> Option<TimeMs> {
        match self.renewable_principal(creator) {
            Some(principal) if principal.id == self.principal(creator.id) => None,
            Some(_) => creator.requested_expiry(),
            None => creator.expires,
        }
    }

    /// Makes a new token depend on its user's renewal.
    pub(crate) fn with_renewal(&self, mut new: TokenRecord) -> TokenRecord {
        if let Some(user_expires) = self.renewable_principal(&new).and_then(|it| it.expires) {
            let end = new.expires.unwrap_or(UNLIMITED);
            new.renewed_until = Some(end);
            new.expires = Some(end.min(user_expires));
        }
        new
    }
}
