//! The encoding of records and messages that can gain fields: MessagePack with field and variant
//! names.
//!
//! The encoding counts as human-readable for serde. Types use that flag to tell it apart from
//! postcard, whose released layouts never change; see [`only`].
//!
//! The bytes are those of `rmp-serde` with struct maps, and the tests compare the two. That crate
//! compiles every visitor method and several serializers for each type, which multiplies the build
//! time of the crates that store or send records.

mod de;
mod error;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use error::CodecError;
use reader::TokenReader;
use writer::TokenWriter;

/// Appends `value` to `out`.
pub fn append<T: Serialize + ?Sized>(value: &T, out: Vec<u8>) -> Result<Vec<u8>, CodecError> {
    let mut writer = TokenWriter(out.into());
    value.serialize(&mut writer)?;
    Ok(writer.0.into_vec())
}

/// Decodes a value that fills all of `bytes`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    let mut reader = TokenReader::new(bytes);
    let result = T::deserialize(&mut reader);
    reader.finish(result.is_ok())?;
    result
}

/// For a new field of a type that also has a released postcard layout:
/// `#[serde(default, with = "prism_types::named::only")]`. The field takes no bytes in postcard and
/// is read from there as its default.
pub mod only {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// Writes the field if the format has names.
    pub fn serialize<T: Serialize, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
        match to.is_human_readable() {
            true => value.serialize(to),
            false => to.serialize_unit(),
        }
    }

    /// Reads the field if the format has names.
    pub fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        match from.is_human_readable() {
            true => T::deserialize(from),
            false => <()>::deserialize(from).map(|()| T::default()),
        }
    }
}
