//! Words, quotes and lists within one instruction.

use serde_json::Value;

use crate::error::{Result, invalid};

/// Splits at the first whitespace, ignoring quotes.
pub(crate) fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Splits at the first whitespace that is neither quoted nor escaped.
pub(super) fn quoted_word(text: &str, escape: char) -> (&str, &str) {
    let mut quote: Option<char> = None;
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        match quote {
            _ if escaped => escaped = false,
            None | Some('"') if c == escape => escaped = true,
            Some(open) if c == open => quote = None,
            None if matches!(c, '"' | '\'') => quote = Some(c),
            None if c.is_whitespace() => return (&text[..at], text[at..].trim_start()),
            _ => {}
        }
    }
    (text, "")
}

/// Splits text into words, which keep their quotes and escapes.
pub(crate) fn split_words(text: &str, escape: char) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (word, after) = quoted_word(rest, escape);
        words.push(word);
        rest = after;
    }
    words
}

/// Removes quotes and escapes without expanding variables.
pub(super) fn unquote(word: &str, escape: char) -> String {
    let mut text = String::new();
    let mut quote: Option<char> = None;
    let mut chars = word.chars();
    while let Some(c) = chars.next() {
        match quote {
            _ if c == escape => text.extend(chars.next()),
            Some(open) if c == open => quote = None,
            None if matches!(c, '"' | '\'') => quote = Some(c),
            _ => text.push(c),
        }
    }
    text
}

/// Reads the exec form. Text that is not a JSON array is in the shell form.
pub(crate) fn json_array(text: &str) -> Result<Option<Vec<String>>> {
    let Ok(items) = serde_json::from_str::<Vec<Value>>(text) else {
        return Ok(None);
    };
    let strings = items.into_iter().map(|item| match item {
        Value::String(text) if text.contains('\0') => {
            Err(invalid("an argument contains a NUL character"))
        }
        Value::String(text) => Ok(text),
        other => Err(invalid(format!(
            "the array can contain only strings; put {other} in double quotes"
        ))),
    });
    strings.collect::<Result<Vec<String>>>().map(Some)
}

/// Splits the value of `--mount` into lower-case keys and their values.
pub(crate) fn mount_options(text: &str) -> impl Iterator<Item = (String, &str)> {
    text.split(',').map(|option| {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        (key.to_ascii_lowercase(), value)
    })
}

/// Reads a switch, which is on if it has no value.
pub(crate) fn boolean(name: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "" | "true" | "t" | "1" => Ok(true),
        "false" | "f" | "0" => Ok(false),
        _ => Err(invalid(format!(
            "{name} must be true or false, not `{value}`"
        ))),
    }
}
