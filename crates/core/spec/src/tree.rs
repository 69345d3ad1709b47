//! A format-independent document tree with source positions, limited in size and depth.

mod json;
mod toml;
mod yaml;

use std::borrow::Cow;

use crate::error::{SpecError, TextPosition};
use crate::limits;

pub(crate) use json::{LazyList, LongString};

/// A value and where it starts.
#[derive(Clone, Debug)]
pub(crate) struct Node<'a> {
    pub(crate) value: Value<'a>,
    pub(crate) at: TextPosition,
}

/// The value of a document node.
#[derive(Clone, Debug)]
pub(crate) enum Value<'a> {
    Null,
    /// A boolean with its source spelling.
    Bool(bool, &'static str),
    /// A number as source text, so that no precision is lost before the target type is known.
    Number(Cow<'a, str>),
    Text(Cow<'a, str>),
    /// A long JSON string with escapes, decoded on demand.
    Long(LongString<'a>),
    List(Vec<Node<'a>>),
    /// A long JSON list that was validated but not stored, and is parsed again on demand.
    LazyList(LazyList<'a>),
    Table(Vec<Entry<'a>>),
}

/// One field of a table.
#[derive(Clone, Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) key: Cow<'a, str>,
    pub(crate) key_at: TextPosition,
    pub(crate) node: Node<'a>,
}

/// The syntax of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Language {
    Yaml,
    Json,
    Toml,
}

impl Language {
    /// Detects the syntax from the file extension, or else from the start of the text.
    pub(crate) fn detect(name: &str, text: &str) -> Self {
        let extension = name.rsplit_once('.').map(|(_, e)| e.to_ascii_lowercase());
        match extension.as_deref() {
            Some("json") => return Self::Json,
            Some("toml") => return Self::Toml,
            Some("yaml" | "yml") => return Self::Yaml,
            _ => {}
        }
        let first = text
            .lines()
            .map(str::trim_start)
            .find(|l| !l.is_empty() && !l.starts_with('#'))
            .unwrap_or("");
        let word = first.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        if first.starts_with('{') {
            Self::Json
        } else if word.len() < first.len() && word.trim_start().starts_with('=') {
            Self::Toml
        } else {
            Self::Yaml
        }
    }
}

/// Limits a document's values and text, so that a small input cannot expand into a large tree.
#[derive(Debug)]
pub(crate) struct Budget {
    values: usize,
    bytes: usize,
    values_max: usize,
    /// Number of values held in memory. Counted only by parsers that can stream lists.
    buffered: usize,
}

impl Budget {
    pub(crate) fn new(values_max: usize) -> Self {
        Self {
            values: 0,
            bytes: 0,
            values_max,
            buffered: 0,
        }
    }

    /// Charges `values` values and `bytes` bytes of text to the budget.
    fn charge(&mut self, values: usize, bytes: usize) -> Result<(), String> {
        self.values = self.values.saturating_add(values);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.values > self.values_max {
            return Err(format!("more than {} values", self.values_max));
        }
        if self.bytes > limits::TEXT_MAX {
            return Err(format!("more than {} MiB of text", limits::TEXT_MAX >> 20));
        }
        Ok(())
    }
}

impl Budget {
    /// Charges values that stay in memory.
    fn charge_buffered(&mut self, values: usize) -> Result<(), String> {
        self.buffered += values;
        match self.buffered > limits::BUFFERED_VALUES_MAX {
            true => Err(format!(
                "more than {} values, not counting long lists",
                limits::BUFFERED_VALUES_MAX
            )),
            false => Ok(()),
        }
    }
}

fn too_deep() -> String {
    format!("nested deeper than {} levels", limits::DEPTH_MAX)
}

/// Checks that the bytes are UTF-8 without NUL, and strips a byte order mark.
pub(crate) fn text_of<'a>(name: &str, bytes: &'a [u8]) -> Result<&'a str, SpecError> {
    let fail = |text: &str, byte, message: &str| {
        Err(SpecError::new(
            name,
            TextPosition::at_offset(text, byte),
            String::new(),
            message,
        ))
    };
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(e) => {
            let valid = std::str::from_utf8(&bytes[..e.valid_up_to()]).unwrap_or("");
            return fail(valid, valid.len(), "not UTF-8: expected text");
        }
    };
    if let Some(at) = text.find('\0') {
        return fail(text, at, "expected text, found a NUL byte");
    }
    Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
}

/// Parses a text into a tree.
pub(crate) fn read<'a>(
    name: &str,
    text: &'a str,
    language: Language,
    values_max: usize,
) -> Result<Node<'a>, SpecError> {
    let mut budget = Budget::new(values_max);
    match language {
        Language::Json => json::read(text, &mut budget),
        Language::Yaml => yaml::read(text, &mut budget),
        Language::Toml => toml::read(text, &mut budget),
    }
    .map_err(|(at, message)| SpecError::new(name, at, String::new(), message))
}

/// The position and description of a syntax error.
type SyntaxError = (TextPosition, String);

/// Rejects duplicate keys. Sorts only references, so it is fast for large tables.
fn check_unique_keys(entries: &[Entry<'_>]) -> Result<(), SyntaxError> {
    let mut order: Vec<&Entry<'_>> = entries.iter().collect();
    order.sort_by(|a, b| a.key.cmp(&b.key).then(a.key_at.cmp(&b.key_at)));
    match order.windows(2).find(|pair| pair[0].key == pair[1].key) {
        None => Ok(()),
        Some(pair) => Err((
            pair[1].key_at,
            format!(
                "{} is given twice (first on line {})",
                crate::error::quoted(&pair[0].key),
                pair[0].key_at.line
            ),
        )),
    }
}
