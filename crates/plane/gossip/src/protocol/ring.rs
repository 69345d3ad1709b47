//! The keyring. The primary key encrypts and any key decrypts, which allows online rotation.

use crate::protocol::key::{GossipKey, KeyId};

/// Most keys in a ring. Two are needed while a key is replaced.
pub const MAX_KEYS: usize = 8;

/// Why a ring was not changed. It is as it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RingError {
    /// There are as many keys as there may be.
    #[error("the keyring already holds {MAX_KEYS} keys: remove one first")]
    Full,
    /// There is no such key.
    #[error("key {0} is not in the keyring: install it first")]
    Unknown(KeyId),
    /// The key is the one that seals.
    #[error("key {0} is the primary encryption key: switch to another key first")]
    Primary(KeyId),
    /// Another key has the same id.
    #[error("the keyring has another key with ID {0}: generate a new one")]
    Clash(KeyId),
}

/// At least one key and at most [`MAX_KEYS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRing {
    /// The first is the primary.
    keys: Vec<GossipKey>,
}

impl KeyRing {
    /// A ring with one key, which seals.
    pub fn new(primary: GossipKey) -> Self {
        Self {
            keys: vec![primary],
        }
    }

    /// A ring as it was kept: the first key seals.
    ///
    /// # Errors
    /// When there are too many keys or two share an id.
    pub fn with(primary: GossipKey, others: &[GossipKey]) -> Result<Self, RingError> {
        let mut ring = Self::new(primary);
        for key in others {
            ring.install(key.clone())?;
        }
        Ok(ring)
    }

    /// The key that seals.
    pub fn primary(&self) -> &GossipKey {
        &self.keys[0]
    }

    /// The key with an id.
    pub fn find(&self, id: KeyId) -> Option<&GossipKey> {
        self.keys.iter().find(|k| k.id() == id)
    }

    /// All keys, the primary first: what is to be kept.
    pub fn keys(&self) -> &[GossipKey] {
        &self.keys
    }

    /// Ids of all keys, the primary's first.
    pub fn ids(&self) -> Vec<KeyId> {
        self.keys.iter().map(GossipKey::id).collect()
    }

    /// Adds a key that opens but does not seal yet. Whether anything changed.
    ///
    /// # Errors
    /// When the ring is full, or another key has the same id.
    pub fn install(&mut self, key: GossipKey) -> Result<bool, RingError> {
        match self.find(key.id()) {
            Some(there) if *there == key => Ok(false),
            Some(_) => Err(RingError::Clash(key.id())),
            None if self.keys.len() >= MAX_KEYS => Err(RingError::Full),
            None => {
                self.keys.push(key);
                Ok(true)
            }
        }
    }

    /// Makes a key the one that seals. Whether anything changed.
    ///
    /// # Errors
    /// When it is not in the ring.
    pub fn use_key(&mut self, id: KeyId) -> Result<bool, RingError> {
        let at = self.keys.iter().position(|k| k.id() == id);
        let at = at.ok_or(RingError::Unknown(id))?;
        self.keys.swap(0, at);
        Ok(at != 0)
    }

    /// Takes a key out. Whether anything changed: one that is not there is as good as removed.
    ///
    /// # Errors
    /// When it is the primary.
    pub fn remove(&mut self, id: KeyId) -> Result<bool, RingError> {
        if self.primary().id() == id {
            return Err(RingError::Primary(id));
        }
        let before = self.keys.len();
        self.keys.retain(|k| k.id() != id);
        Ok(self.keys.len() != before)
    }
}
