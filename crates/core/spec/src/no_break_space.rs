//! Names the no-break space behind an error. Text copied from a web page often has one, and it
//! looks like a normal space.

use crate::error::{SpecError, TextPosition};
use crate::tree::Language;

pub(crate) fn add_hint(mut error: SpecError, text: &str, language: Language) -> SpecError {
    let (line, place) = match language {
        Language::Yaml => (after_yaml_key(text, error.position), "after a key"),
        Language::Toml | Language::Json => {
            (outside_strings(text, error.position), "outside quotes")
        }
    };
    if let Some(line) = line {
        error.message +=
            &format!(" (line {line} has a no-break space, U+00A0, {place}; use a normal space)");
    }
    error
}

/// The number of the line with a no-break space after a key. YAML reads that character as text,
/// so the error at `at` can be on the next line with content.
fn after_yaml_key(text: &str, at: TextPosition) -> Option<u32> {
    let ends_with_key = |before: &str| {
        let rest = before.trim_end_matches(|c: char| c.is_alphanumeric() || "_-./".contains(c));
        rest.trim_end().is_empty() || rest.trim_end().ends_with(['{', ',', '-'])
    };
    let is_affected = |line: &str| {
        let mut splits = [":\u{a0}", "\u{a0}:"]
            .into_iter()
            .filter_map(|s| line.split_once(s));
        splits.any(|(before, _)| ends_with_key(before))
    };
    let mut nearest = [(0, ""); 2];
    for (number, line) in (1..=at.line).zip(text.lines()) {
        if !line.trim().is_empty() && !line.trim().starts_with('#') {
            nearest = [(number, line), nearest[0]];
        }
    }
    let (number, _) = nearest.into_iter().find(|(_, line)| is_affected(line))?;
    Some(number)
}

/// The first line up to `at` with a no-break space outside strings and comments, which is always
/// an error in TOML and JSON.
fn outside_strings(text: &str, at: TextPosition) -> Option<u32> {
    let mut rest = text;
    loop {
        rest = &rest[rest.find(['\u{a0}', '"', '\'', '#'])?..];
        let mut openers = ["\"\"\"", "'''", "\"", "'", "#"].into_iter();
        rest = match openers.find(|opener| rest.starts_with(opener)) {
            Some("#") => rest.split_once('\n')?.1,
            Some(quote) => after_string(&rest[quote.len()..], quote)?,
            None => break,
        };
    }
    Some(TextPosition::at_offset(text, text.len() - rest.len()).line)
        .filter(|line| *line <= at.line)
}

/// The text after the closing `quote`.
fn after_string<'a>(text: &'a str, quote: &str) -> Option<&'a str> {
    let mut chars = text.chars();
    while !chars.as_str().starts_with(quote) {
        if chars.next()? == '\\' && quote.starts_with('"') {
            chars.next();
        }
    }
    // The content of a multi-line string can end with quotes.
    Some(chars.as_str().trim_start_matches(&quote[..1]))
}
