//! A serde adapter that stores byte arrays and vectors as MessagePack binary instead of as lists
//! of numbers. It does not change their postcard layout.

use std::fmt;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) fn serialize<T, S>(value: &T, to: S) -> Result<S::Ok, S::Error>
where
    T: AsRef<[u8]> + Serialize,
    S: Serializer,
{
    match to.is_human_readable() {
        true => to.serialize_bytes(value.as_ref()),
        false => value.serialize(to),
    }
}

pub(crate) fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
where
    T: TryFrom<Vec<u8>> + Deserialize<'de>,
    D: Deserializer<'de>,
{
    if !from.is_human_readable() {
        return T::deserialize(from);
    }
    let bytes = from.deserialize_bytes(BytesVisitor)?;
    let length = bytes.len();
    T::try_from(bytes).map_err(|_| Error::invalid_length(length, &"a digest"))
}

struct BytesVisitor;

impl Visitor<'_> for BytesVisitor {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a byte string")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }
}
