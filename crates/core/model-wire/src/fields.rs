//! Picks fields from a JSON object, and refuses an object that two parsers could read differently.

use std::fmt;

use serde::de::{Deserializer as _, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::RequestError;

/// Returns the unparsed values of `names`, including those that are `null`.
pub(crate) fn pick<'a, const N: usize>(
    object: &'a [u8],
    names: [&'static str; N],
) -> Result<[Option<&'a RawValue>; N], RequestError> {
    let mut parser = serde_json::Deserializer::from_slice(object);
    let picked = parser.deserialize_map(Picker(names));
    let picked = picked.and_then(|picked| parser.end().map(|()| picked));
    // The parser's own message may quote the body.
    let position = |e: serde_json::Error| format!("line {}, column {}", e.line(), e.column());
    picked.map_err(|e| RequestError::NotJson(position(e)))?
}

/// Treats `null` as absent.
pub(crate) fn given(value: Option<&RawValue>) -> Option<&RawValue> {
    value.filter(|it| it.get() != "null")
}

/// Gemini accepts each field in two spellings.
pub(crate) fn either<'a>(
    name: &'static str,
    spellings: [Option<&'a RawValue>; 2],
) -> Result<Option<&'a RawValue>, RequestError> {
    match spellings {
        [Some(_), Some(_)] => Err(RequestError::Ambiguous(name)),
        [one, other] => Ok(one.or(other)),
    }
}

struct Picker<const N: usize>([&'static str; N]);

impl<'de, const N: usize> Visitor<'de> for Picker<N> {
    type Value = Result<[Option<&'de RawValue>; N], RequestError>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (mut values, mut ambiguous) = ([None; N], None);
        while let Some(key) = map.next_key::<String>()? {
            if let Some(index) = self.0.iter().position(|name| *name == key) {
                if values[index].replace(map.next_value()?).is_some() {
                    ambiguous = Some(self.0[index]);
                }
            } else {
                let similar = self.0.iter().find(|name| folded(name).eq(folded(&key)));
                ambiguous = ambiguous.or(similar.copied());
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(ambiguous.map_or(Ok(values), |name| Err(RequestError::Ambiguous(name))))
    }
}

/// Go matches keys by Unicode case folding, Protocol Buffers ignore underscores, and C ends a
/// string at a NUL.
fn folded(key: &str) -> impl Iterator<Item = char> {
    let letters = key.chars().take_while(|c| *c != '\0');
    letters
        .filter(|c| !matches!(c, '_' | '-'))
        .map(|c| match c {
            '\u{17f}' => 's',
            '\u{212a}' => 'k',
            _ => c.to_ascii_lowercase(),
        })
}
