//! Tells the fields of a form that the user has changed from those that only passed through the browser.
//!
//! Browsers rewrite every line ending, so a field is compared with a digest of its first value in
//! which line endings do not count. A value that the user left alone is never sent to the API.

use sha2::{Digest, Sha256};

use crate::FormData;

/// The prefix of the hidden field that holds another field's digest.
const ORIGINAL: &str = "was.";

pub(super) struct Draft(FormData);

/// A field that starts with a current value.
pub(super) struct TrackedField {
    pub name: String,
    pub value: String,
    pub digest_name: String,
    pub digest: String,
}

fn with_unix_newlines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

pub(super) fn digest(text: &str) -> String {
    hex::encode(&Sha256::digest(with_unix_newlines(text))[..16])
}

impl Draft {
    pub(super) fn new(form: FormData) -> Self {
        Self(form)
    }

    /// A one-line field, without surrounding spaces.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).trim()
    }

    /// A field whose spaces and lines matter.
    pub(super) fn value(&self, name: &str) -> String {
        with_unix_newlines(self.0.get(name))
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        !self.text(name).is_empty()
    }

    /// Whether the form has been submitted, instead of opened.
    pub(super) fn is_submitted(&self) -> bool {
        self.is_set("version")
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.fields()
    }

    /// The rest of the name, and the value, of each field whose name has this prefix.
    pub(super) fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let rest =
            move |(name, value): (&'a str, &'a str)| Some((name.strip_prefix(prefix)?, value));
        self.fields().filter_map(rest)
    }

    /// The new value of a tracked field, if the user has changed it.
    pub(super) fn changed(&self, name: &str) -> Option<String> {
        let (original, value) = (self.0.get(&format!("{ORIGINAL}{name}")), self.value(name));
        (!original.is_empty() && original != digest(&value)).then_some(value)
    }

    pub(super) fn track(&self, name: &str, current: &str) -> TrackedField {
        TrackedField {
            name: name.to_owned(),
            value: self.changed(name).unwrap_or_else(|| current.to_owned()),
            digest_name: format!("{ORIGINAL}{name}"),
            digest: digest(current),
        }
    }
}

impl TrackedField {
    /// The height of a text area that shows the value.
    pub(super) fn rows(&self) -> usize {
        (self.value.split('\n').count() + self.value.len() / 80).min(8)
    }
}
