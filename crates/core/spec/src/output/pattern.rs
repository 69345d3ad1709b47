//! Reads a metric from plain text with the regular expression in `objective.pattern`.

use regex::{Regex, RegexBuilder};
use serde_json::Value;

use super::{Object, TrailingObject};
use crate::values::{object, values};

/// Maximum size of a compiled pattern, in bytes.
const COMPILED_MAX: usize = 1 << 20;

/// Why a text is not a valid `objective.pattern`.
#[derive(Debug, thiserror::Error)]
pub enum PatternError {
    /// The regular expression does not compile.
    #[error("invalid regular expression: {0}")]
    Syntax(String),
    /// It does not have exactly one capture group.
    #[error(
        "expected one group around the number, as in 'accuracy: (\\S+)', but found {0}; write other groups as (?:…)"
    )]
    Groups(usize),
}

/// A regular expression whose only group captures a number.
#[derive(Clone, Debug)]
pub struct MetricPattern(Regex);

impl MetricPattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// Fails if the syntax is invalid, or the number of groups is not one.
    pub fn new(pattern: &str) -> Result<Self, PatternError> {
        let regex = RegexBuilder::new(pattern).size_limit(COMPILED_MAX).build();
        let regex = regex.map_err(|error| {
            // The preceding lines repeat the pattern.
            let text = error.to_string();
            let cause = text.lines().last().unwrap_or_default();
            PatternError::Syntax(cause.trim_start_matches("error: ").to_owned())
        })?;
        match regex.captures_len() - 1 {
            1 => Ok(Self(regex)),
            groups => Err(PatternError::Groups(groups)),
        }
    }

    /// The text that the last match captures. Progress bars separate their updates with `\r`.
    pub fn last_match(&self, output: &[u8]) -> Option<String> {
        let mut lines = output.rsplit(|byte| matches!(byte, b'\n' | b'\r'));
        lines.find_map(|line| {
            let line = without_styles(&String::from_utf8_lossy(line));
            let captured = self.0.captures_iter(&line).last()?.get(1)?;
            Some(captured.as_str().trim().to_owned())
        })
    }
}

/// Removes colours and backspaces, which would otherwise stick to the number.
fn without_styles(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| c.is_ascii_alphabetic());
        plain.push_str(end.map_or("", |end| &part[end + 1..]));
    }
    plain.replace('\x08', " ")
}

/// A captured text as JSON. NaN and infinities become null, as in printed objects. Other text stays
/// a string, so that the beam has no score instead of an earlier one.
pub(super) fn captured_json(captured: &str) -> String {
    match captured.parse::<f64>() {
        Ok(_) if captured.parse::<serde_json::Number>().is_ok() => captured.to_owned(),
        Ok(number) => Value::from(number).to_string(),
        Err(_) => Value::from(captured).to_string(),
    }
}

impl TrailingObject {
    /// Sets `metric` to a text that a [`MetricPattern`] captured, and keeps the object's other fields.
    pub fn with_captured(self, metric: &str, captured: &str) -> Self {
        let mut fields = match self {
            Self::Object(found) => values(&found.text),
            Self::Invalid(_) | Self::None => Vec::new(),
        };
        fields.retain(|(name, _)| name != metric);
        fields.push((metric.to_owned(), captured_json(captured)));
        Self::Object(Object {
            text: object(&fields),
            is_json: true,
            is_complete: true,
            skip_reason: None,
        })
    }
}
