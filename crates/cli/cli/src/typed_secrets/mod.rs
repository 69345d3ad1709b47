//! Keeps the secrets that were typed as arguments out of errors, hints and logs.
//!
//! Clap, parsers and the server all quote their input, so messages are masked where they are
//! printed, and not where they are written.

mod arguments;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::LazyLock;

/// Replaces a secret. A shell rejects it, so a pasted hint does not run with a wrong value.
pub const HIDDEN: &str = "<hidden>";
/// The characters of a secret that identify it in a message that has cut it short.
const TRUNCATED_MIN: usize = 12;
const QUOTES: [char; 3] = ['\'', '"', '`'];

static OF_PROCESS: LazyLock<TypedSecrets> = LazyLock::new(|| {
    let words = std::env::args_os().skip(1);
    let words = Vec::from_iter(words.map(|it| it.to_string_lossy().into_owned()));
    let mut secrets = arguments::secrets(&words);
    // These variables stand for flags, and errors quote them in the same way.
    for (name, value) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"PRISM_") {
            secrets.extend(arguments::embedded(&value.to_string_lossy()));
        }
    }
    TypedSecrets::new(secrets)
});

/// Masks the secrets of this process's command line.
pub fn hide_secrets(text: &str) -> Cow<'_, str> {
    OF_PROCESS.hide(text)
}

/// A value to mask, and where.
#[derive(Debug)]
struct Pattern {
    /// The text that must precede the value, and that stays visible, such as `NAME=`.
    label: String,
    value: String,
    /// Whether the value counts only between quotes, because it could also be a word of the message.
    needs_quotes: bool,
}

impl Pattern {
    /// If `text` starts with the pattern, returns the lengths of the label and of the whole match.
    fn match_start(&self, text: &str, previous: Option<char>) -> Option<(usize, usize)> {
        let starts_word = !previous.is_some_and(char::is_alphanumeric);
        let is_quoted = previous.is_some_and(|it| QUOTES.contains(&it));
        if self.needs_quotes && !is_quoted || !self.label.is_empty() && !starts_word {
            return None;
        }
        let (label, matched) = common_prefix(text, &self.label);
        if matched < self.label.chars().count() {
            return None;
        }
        let (length, matched) = common_prefix(&text[label..], &self.value);
        let next = text[label + length..].chars().next();
        let is_whole = matched == self.value.chars().count()
            && match self.needs_quotes {
                true => next.is_some_and(|it| QUOTES.contains(&it) || it == '\\'),
                false => self.label.is_empty() || !next.is_some_and(char::is_alphanumeric),
            };
        // A word that continues differently only starts like the secret, as another URL does.
        let is_truncated = matched >= TRUNCATED_MIN
            && (matched == self.value.chars().count() || !next.is_some_and(char::is_alphanumeric));
        (is_whole || is_truncated).then_some((label, label + length))
    }
}

/// Messages change the case of a word, join its lines, or turn it into a name with hyphens.
fn is_spelling_of(shown: char, typed: char) -> bool {
    shown.eq_ignore_ascii_case(&typed) || matches!(shown, '-' | ' ') && !typed.is_alphanumeric()
}

/// The length of the escape for `typed` at the start of `text`, in the style of a shell or of Rust.
fn escape_length(text: &str, typed: char) -> Option<usize> {
    const IN_SHELL: &str = r"'\''";
    if typed == '\'' && text.starts_with(IN_SHELL) {
        return Some(IN_SHELL.len());
    }
    let escape = text
        .starts_with('\\')
        .then(|| typed.escape_debug().to_string())?;
    text.starts_with(&escape).then_some(escape.len())
}

/// Compares the start of `text` with `typed`, and skips the escapes that quoting has added. Returns
/// the matching bytes of `text` and characters of `typed`.
fn common_prefix(text: &str, typed: &str) -> (usize, usize) {
    let (mut length, mut matched) = (0, 0);
    for wanted in typed.chars() {
        let rest = &text[length..];
        let shown = rest.chars().next().filter(|it| is_spelling_of(*it, wanted));
        match escape_length(rest, wanted).or(shown.map(char::len_utf8)) {
            Some(bytes) => length += bytes,
            // Some messages collapse white space.
            None if wanted.is_whitespace() && matched > 0 => {}
            None => break,
        }
        matched += 1;
    }
    (length, matched)
}

/// The secrets of one command line.
#[derive(Debug)]
struct TypedSecrets(Vec<Pattern>);

impl TypedSecrets {
    fn new(mut patterns: Vec<Pattern>) -> Self {
        patterns.retain(|it| !it.value.trim().is_empty());
        Self(patterns)
    }

    fn hide<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.0.is_empty() {
            return Cow::Borrowed(text);
        }
        let (mut masked, mut rest, mut previous) = (String::new(), text, None);
        while let Some(first) = rest.chars().next() {
            let matches = self
                .0
                .iter()
                .filter_map(|it| it.match_start(rest, previous));
            let length = match matches.max_by_key(|(_, length)| *length) {
                Some((label, length)) => {
                    masked.extend([&rest[..label], HIDDEN]);
                    length
                }
                None => {
                    masked.push(first);
                    first.len_utf8()
                }
            };
            previous = rest[..length].chars().next_back();
            rest = &rest[length..];
        }
        Cow::Owned(masked)
    }
}
