//! Decodes older records that lack trailing fields by using their defaults, so no separate legacy type is needed.

use serde::de::{Deserialize, Deserializer, Visitor};

/// Deserialises a struct that was stored in a positional format before its last `missing` fields
/// were added. Those fields need `#[serde(default)]`.
pub fn without_trailing_fields<'de, T, D>(inner: D, missing: usize) -> Result<T, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    T::deserialize(LegacyDecoder { inner, missing })
}

struct LegacyDecoder<D> {
    inner: D,
    missing: usize,
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for LegacyDecoder<D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let written = fields.len().saturating_sub(self.missing);
        self.inner
            .deserialize_struct(name, &fields[..written], visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq
        tuple tuple_struct map enum identifier ignored_any
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}
