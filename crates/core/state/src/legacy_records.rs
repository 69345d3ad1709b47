//! Record formats written by earlier versions.

use prism_types::{Scope, TimeMs, TokenId, without_last};
use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};

use crate::{
    BeamRecord, EventRecord, MetaRecord, NodeRecord, Role, RotationRecord, SweepRecord, TokenRecord,
};

/// A record whose second form is written now, and whose first is still read.
pub(crate) trait LegacyRecord: Serialize + DeserializeOwned {
    /// Reads its first form.
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error>;
}

/// Before audit.
impl LegacyRecord for MetaRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_last(from, 1)
    }
}

/// Before draining.
impl LegacyRecord for NodeRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_last(from, 1)
    }
}

/// Before sweeps could finish early.
impl LegacyRecord for SweepRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_last(from, 2)
    }
}

/// Before searches that learn.
impl LegacyRecord for BeamRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_last(from, 2)
    }
}

/// Before earlier roots were kept.
impl LegacyRecord for RotationRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_last(from, 1)
    }
}

/// Before it had a rule for keeping, and an identity beside its name.
impl LegacyRecord for crate::NamespaceRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_last(from, 3)
    }
}

/// Before namespaces and audit.
impl LegacyRecord for EventRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_last(from, 2)
    }
}

/// [`TokenRecord`] before scopes, which are not its last field: good for everything that its role may do.
#[derive(Deserialize)]
struct FirstToken {
    id: TokenId,
    name: String,
    role: Role,
    hash: [u8; 32],
    created: TimeMs,
    expires: Option<TimeMs>,
}

impl LegacyRecord for TokenRecord {
    fn read_first<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let old = FirstToken::deserialize(from)?;
        Ok(Self {
            id: old.id,
            name: old.name,
            role: old.role,
            scope: Scope::default(),
            hash: old.hash,
            created: old.created,
            expires: old.expires,
            logins: Vec::new(),
            plain: false,
        })
    }
}
