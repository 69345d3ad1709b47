//! Record formats written by earlier versions.

use prism_types::{Scope, TimeMs, TokenId, without_trailing_fields};
use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};

use crate::{
    BeamRecord, EventRecord, MetaRecord, NodeRecord, Role, RotationRecord, SweepRecord, TokenRecord,
};

/// A record that is written in its second format and can still be read in its first.
pub(crate) trait LegacyRecord: Serialize + DeserializeOwned {
    /// Deserializes the first format.
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error>;
}

/// The first format predates the audit log.
impl LegacyRecord for MetaRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_trailing_fields(from, 1)
    }
}

/// The first format predates draining.
impl LegacyRecord for NodeRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_trailing_fields(from, 1)
    }
}

/// The first format predates finishing sweeps early.
impl LegacyRecord for SweepRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_trailing_fields(from, 2)
    }
}

/// The first format predates adaptive search.
impl LegacyRecord for BeamRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_trailing_fields(from, 2)
    }
}

/// The first format has no list of earlier roots.
impl LegacyRecord for RotationRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_trailing_fields(from, 1)
    }
}

/// The first format has no retention policy and identifies a namespace by name alone.
impl LegacyRecord for crate::NamespaceRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_trailing_fields(from, 3)
    }
}

/// The first format predates namespaces and the audit log.
impl LegacyRecord for EventRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        without_trailing_fields(from, 2)
    }
}

/// [`TokenRecord`] before `scope` was inserted among its fields. Such a token may do everything that its role allows.
#[derive(Deserialize)]
struct TokenRecordV1 {
    id: TokenId,
    name: String,
    role: Role,
    hash: [u8; 32],
    created: TimeMs,
    expires: Option<TimeMs>,
}

impl LegacyRecord for TokenRecord {
    fn deserialize_v1<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let old = TokenRecordV1::deserialize(from)?;
        Ok(Self {
            id: old.id,
            name: old.name,
            role: old.role,
            scope: Scope::default(),
            hash: old.hash,
            created: old.created,
            expires: old.expires,
            logins: Vec::new(),
            from_login: None,
            renewed_until: None,
            rights: prism_types::Rights::NONE,
            user: None,
            agent: None,
            browser: None,
            caller: None,
            plain: false,
        })
    }
}
