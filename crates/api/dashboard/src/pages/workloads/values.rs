//! Writes the values of a spec, and their changes, for people.

use prism_api::FieldChangeView;
use serde_json::Value;

use crate::format;

/// The entries of a list in a spec.
pub(super) fn entries<'a>(spec: &'a Value, field: &str) -> &'a [Value] {
    spec[field].as_array().map_or(&[], Vec::as_slice)
}

/// A text field, which is empty if it is absent.
pub(super) fn text<'a>(table: &'a Value, field: &str) -> &'a str {
    table[field].as_str().unwrap_or_default()
}

/// `host: a.example, port: 80`, without the punctuation of JSON.
pub(super) fn compact(value: &Value) -> String {
    match value {
        Value::String(text) => match text.strip_suffix("ms").map(str::parse) {
            Some(Ok(millis)) => format::duration(millis),
            _ => text.clone(),
        },
        Value::Array(items) if items.iter().any(Value::is_object) => {
            Vec::from_iter(items.iter().map(compact)).join("; ")
        }
        Value::Array(items) => format::join(items.iter().map(compact)),
        Value::Object(fields) => {
            let stated = fields.iter().filter(|(_, value)| !value.is_null());
            format::join(stated.map(|(name, value)| format!("{name}: {}", compact(value))))
        }
        other => other.to_string(),
    }
}

/// A command as a shell would read it.
pub(super) fn command(words: &[Value]) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+=/.,:@%".contains(c);
    let quote = |word: &str| match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    };
    Vec::from_iter(words.iter().filter_map(Value::as_str).map(quote)).join(" ")
}

/// The API identifies a secret's value by the time at which it was set.
fn is_secret_version(change: &FieldChangeView) -> bool {
    let mut sides = change.from.iter().chain(&change.to);
    change.field.starts_with("secrets.") && sides.any(|it| it.starts_with("version "))
}

/// The changes without the versions of attached and detached secrets, which `secrets` covers.
pub(super) fn shown(changes: &[FieldChangeView]) -> impl Iterator<Item = &FieldChangeView> {
    let is_replacement = |it: &FieldChangeView| it.from.is_some() && it.to.is_some();
    changes
        .iter()
        .filter(move |it| !is_secret_version(it) || is_replacement(it))
}

/// The old and the new value of a change. `None` means that the field is unset or hidden.
pub(super) fn sides(change: &FieldChangeView) -> [Option<String>; 2] {
    let (from, to) = (change.from.as_deref(), change.to.as_deref());
    if is_secret_version(change) {
        return ["earlier value", "new value"].map(|it| Some(it.to_owned()));
    }
    let is_list = ["publish", "routes", "secrets", "volumes"].contains(&change.field.as_str());
    let write = |side: &str| match serde_json::from_str(side) {
        Ok(list) if is_list => compact(&list),
        _ => side.to_owned(),
    };
    [from.map(write), to.map(write)]
}
