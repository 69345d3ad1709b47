//! The released postcard layouts of namespaces, tokens, secrets and webhooks.

use crate::codec::{VERSION_2, pack_as, pack_compatible, read, read_with, unpack_v1_or_v2};
use crate::{CorruptRecord, NamespaceRecord, Retention, TokenRecord};

/// Version byte of a token that may run unsandboxed tasks.
pub(crate) const VERSION_3: u8 = 3;

pub(crate) fn pack_token(token: &TokenRecord) -> Vec<u8> {
    let mut bytes = pack_as(if token.plain { VERSION_3 } else { VERSION_2 }, token);
    bytes.truncate(bytes.len() - usize::from(!token.plain));
    bytes
}

pub(crate) fn unpack_token(key: &[u8], value: &[u8]) -> Result<TokenRecord, CorruptRecord> {
    match value.split_first() {
        Some((&VERSION_3, body)) => read(key, body),
        Some((&VERSION_2, body)) => read_with(key, body, |deserializer| {
            prism_types::without_trailing_fields(deserializer, 1)
        }),
        _ => unpack_v1_or_v2(key, value),
    }
}

pub(crate) fn pack_namespace(r: &NamespaceRecord) -> Vec<u8> {
    let uses_new_fields =
        r.retention != Retention::default() || r.events_from > 0 || r.snapshots > 0;
    // One byte for each of the retention policy's fields, and one for each of the two counters.
    pack_compatible(r, 5, uses_new_fields)
}
