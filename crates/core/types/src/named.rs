//! The encoding of records and messages that can gain fields: MessagePack with field and variant
//! names.
//!
//! The encoding counts as human-readable for serde. Types use that flag to tell it apart from
//! postcard, whose released layouts never change; see [`only`].

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use rmp_serde::decode::Error as DecodeError;

/// Bounds the recursion that skips unknown fields in damaged input.
const MAX_DEPTH: usize = 128;

/// Appends `value` to `out`.
pub fn append<T: Serialize + ?Sized>(
    value: &T,
    mut out: Vec<u8>,
) -> Result<Vec<u8>, rmp_serde::encode::Error> {
    let mut serializer = rmp_serde::Serializer::new(&mut out)
        .with_struct_map()
        .with_human_readable();
    value.serialize(&mut serializer)?;
    Ok(out)
}

/// Decodes a value that fills all of `bytes`.
pub fn decode<T: DeserializeOwned>(mut bytes: &[u8]) -> Result<T, DecodeError> {
    let mut deserializer = rmp_serde::Deserializer::new(&mut bytes).with_human_readable();
    deserializer.set_max_depth(MAX_DEPTH);
    let value = T::deserialize(&mut deserializer)?;
    match bytes.len() {
        0 => Ok(value),
        rest => Err(DecodeError::Syntax(format!(
            "{rest} unexpected trailing bytes"
        ))),
    }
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

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before {
        count: u32,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct After {
        #[serde(default, with = "only")]
        added: u32,
        count: u32,
    }

    #[test]
    fn a_missing_field_takes_its_default() {
        let bytes = append(&Before { count: 7 }, Vec::new()).unwrap();
        let after: After = decode(&bytes).unwrap();
        assert_eq!(after, After { added: 0, count: 7 });
    }

    #[test]
    fn an_unknown_field_is_skipped() {
        let bytes = append(&After { added: 1, count: 7 }, Vec::new()).unwrap();
        assert_eq!(decode::<Before>(&bytes).unwrap(), Before { count: 7 });
    }

    #[test]
    fn trailing_bytes_are_an_error() {
        assert!(decode::<u32>(&[1, 2]).is_err());
    }

    #[test]
    fn deep_nesting_is_an_error() {
        let arrays = vec![0x91; 100_000];
        let error = decode::<serde::de::IgnoredAny>(&arrays).unwrap_err();
        assert!(matches!(error, DecodeError::DepthLimitExceeded));
    }
}
