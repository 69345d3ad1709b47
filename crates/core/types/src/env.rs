//! Environment variables of a program.

use std::fmt::{self, Display, Write};
use std::ops::Range;

use serde::de::{DeserializeSeed, Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Lookups scan this many variables, so a typical environment needs no index.
const SCANNED: usize = 64;

/// Environment variables with unique names, in insertion order. Serialized as a list of pairs.
///
/// All variables share one buffer. A task has about thirty, and allocating two strings for each
/// would cost more than the rest of Prism's per-task work.
#[derive(Clone, Default)]
pub struct Env {
    text: String,
    /// Where each name and its value are in `text`.
    spans: Vec<[Range<u32>; 2]>,
    /// The positions in `spans` from `SCANNED` on, sorted by name.
    index: Vec<usize>,
}

impl Env {
    /// Creates an empty environment with capacity for a typical task.
    pub fn for_task() -> Self {
        Self {
            text: String::with_capacity(768),
            spans: Vec::with_capacity(32),
            index: Vec::new(),
        }
    }

    /// The value of a variable.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.position(name).map(|n| self.slice(&self.spans[n][1]))
    }

    /// Sets a variable.
    pub fn set(&mut self, name: &str, value: impl Display) {
        self.set_erased(name, &value);
    }

    // Not generic, so that it is compiled once, at this crate's optimisation level.
    fn set_erased(&mut self, name: &str, value: &dyn Display) {
        match self.position(name) {
            Some(n) => self.spans[n][1] = self.append(value),
            None => self.push(name, value),
        }
    }

    /// Sets a variable unless it is set.
    pub fn set_default(&mut self, name: &str, value: impl Display) {
        if self.position(name).is_none() {
            self.push(name, &value);
        }
    }

    /// Unsets a variable.
    pub fn remove(&mut self, name: &str) {
        if let Some(n) = self.position(name) {
            self.spans.remove(n);
            // Removing a scanned variable moves the first indexed one into the scanned range.
            let dropped = n.max(SCANNED);
            self.index.retain(|position| *position != dropped);
            for position in &mut self.index {
                *position -= usize::from(*position > n);
            }
        }
    }

    /// Names and values.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.spans
            .iter()
            .map(|[name, value]| (self.slice(name), self.slice(value)))
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.spans
            .iter()
            .take(SCANNED)
            .position(|[key, _]| key.len() == name.len() && self.slice(key) == name)
            .or_else(|| self.search_index(name).ok().map(|slot| self.index[slot]))
    }

    fn search_index(&self, name: &str) -> Result<usize, usize> {
        self.index
            .binary_search_by(|n| self.slice(&self.spans[*n][0]).cmp(name))
    }

    /// Adds a variable whose name is new.
    fn push_spans(&mut self, pair: [Range<u32>; 2]) {
        if self.spans.len() >= SCANNED
            && let Err(slot) = self.search_index(self.slice(&pair[0]))
        {
            self.index.insert(slot, self.spans.len());
        }
        self.spans.push(pair);
    }

    fn slice(&self, span: &Range<u32>) -> &str {
        &self.text[span.start as usize..span.end as usize]
    }

    fn end(&self) -> u32 {
        u32::try_from(self.text.len()).expect("specs and frames are bounded far below 4 GiB")
    }

    fn push(&mut self, name: &str, value: &dyn Display) {
        let start = self.end();
        self.text.push_str(name);
        let pair = [start..self.end(), self.append(value)];
        self.push_spans(pair);
    }

    fn append(&mut self, value: &dyn Display) -> Range<u32> {
        let start = self.end();
        write!(self.text, "{value}").expect("a string takes any text");
        start..self.end()
    }
}

impl<N: AsRef<str>, V: Display> Extend<(N, V)> for Env {
    fn extend<I: IntoIterator<Item = (N, V)>>(&mut self, pairs: I) {
        for (name, value) in pairs {
            self.set(name.as_ref(), value);
        }
    }
}

impl<N: AsRef<str>, V: Display> FromIterator<(N, V)> for Env {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let mut env = Self::default();
        env.extend(pairs);
        env
    }
}

impl PartialEq for Env {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Env {}

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl Serialize for Env {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for Env {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_seq(EnvVisitor)
    }
}

/// Decodes directly into the shared buffer, without allocating for each variable.
struct EnvVisitor;

impl<'de> Visitor<'de> for EnvVisitor {
    type Value = Env;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of variables")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut pairs: A) -> Result<Env, A::Error> {
        let mut env = Env::for_task();
        while pairs.next_element_seed(PairSeed(&mut env))?.is_some() {}
        Ok(env)
    }
}

/// Sets one variable.
struct PairSeed<'a>(&'a mut Env);

impl<'de> DeserializeSeed<'de> for PairSeed<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_tuple(2, self)
    }
}

impl<'de> Visitor<'de> for PairSeed<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name and a value")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<(), A::Error> {
        let env = self.0;
        let name = pair.next_element_seed(TextSeed(&mut *env))?;
        let name = name.ok_or_else(|| A::Error::missing_field("name"))?;
        let value = pair.next_element_seed(TextSeed(&mut *env))?;
        let value = value.ok_or_else(|| A::Error::missing_field("value"))?;
        match env.position(env.slice(&name)) {
            Some(n) => env.spans[n][1] = value,
            None => env.push_spans([name, value]),
        }
        Ok(())
    }
}

/// Appends a string to the buffer and returns its span.
struct TextSeed<'a>(&'a mut Env);

impl<'de> DeserializeSeed<'de> for TextSeed<'_> {
    type Value = Range<u32>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Range<u32>, D::Error> {
        from.deserialize_str(self)
    }
}

impl Visitor<'_> for TextSeed<'_> {
    type Value = Range<u32>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Range<u32>, E> {
        let start = self.0.end();
        self.0.text.push_str(text);
        Ok(start..self.0.end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_environment_finds_its_variables_after_removals() {
        let mut env = Env::from_iter((0..300).chain(0..300).map(|n| (format!("V{n}"), n)));
        let removed = [SCANNED, 0, 200, 299];
        for n in removed {
            env.remove(&format!("V{n}"));
        }
        assert_eq!(env.iter().len(), 296);
        for n in 0..300 {
            let expected = (!removed.contains(&n)).then(|| n.to_string());
            assert_eq!(env.get(&format!("V{n}")), expected.as_deref());
        }
    }

    #[test]
    fn overwriting_a_variable_keeps_its_position() {
        let mut env = Env::from_iter([("A", "1"), ("B", "ä"), ("C", ""), ("A", "22")]);
        env.set_default("C", 3);
        env.set_default("D", 4);
        env.remove("B");
        assert_eq!(
            Vec::from_iter(env.iter()),
            [("A", "22"), ("C", ""), ("D", "4")]
        );
        assert_eq!((env.get("A"), env.get("B")), (Some("22"), None));
    }

    #[test]
    fn decoding_keeps_the_last_value_of_a_repeated_name() {
        let pairs = [("A", "1"), ("B", ""), ("A", "ä")];
        let bytes = crate::named::append(pairs.as_slice(), Vec::new()).unwrap();
        let env: Env = crate::named::decode(&bytes).unwrap();
        assert_eq!(Vec::from_iter(env.iter()), [("A", "ä"), ("B", "")]);
    }
}
