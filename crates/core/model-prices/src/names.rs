//! Matches the names under which a provider offers one model.

use regex::Regex;
use serde::{Deserialize, Deserializer};

/// A condition on a lowercase model name.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NamePattern {
    Equals(String),
    StartsWith(String),
    EndsWith(String),
    Contains(String),
    Regex(#[serde(deserialize_with = "compile")] Regex),
    Not(Box<NamePattern>),
    Or(Vec<NamePattern>),
    And(Vec<NamePattern>),
}

impl NamePattern {
    pub(crate) fn matches(&self, name: &str) -> bool {
        match self {
            Self::Equals(text) => name == text,
            Self::StartsWith(text) => name.starts_with(text),
            Self::EndsWith(text) => name.ends_with(text),
            Self::Contains(text) => name.contains(text),
            Self::Regex(regex) => regex.is_match(name),
            Self::Not(other) => !other.matches(name),
            Self::Or(all) => all.iter().any(|it| it.matches(name)),
            Self::And(all) => all.iter().all(|it| it.matches(name)),
        }
    }
}

fn compile<'de, D: Deserializer<'de>>(input: D) -> Result<Regex, D::Error> {
    // Unicode classes would take most of the time to compile.
    let text = String::deserialize(input)?.replace(r"\d", "[0-9]");
    Regex::new(&text).map_err(serde::de::Error::custom)
}
