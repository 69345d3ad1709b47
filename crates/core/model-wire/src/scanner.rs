//! A push scanner for JSON, in constant memory.
//!
//! Parsers hold each string whole, and one string can be an image of many megabytes. The scanner
//! keeps only the start of a value. It does not validate, so invalid JSON yields arbitrary values.

use std::borrow::Cow;

use memchr::memchr2;

/// The bytes that are kept of a key or value.
const TOKEN_BYTES_MAX: usize = 256;
const KEY_BYTES_MAX: usize = 40;
/// Deeper values are skipped.
const DEPTH_MAX: usize = 16;

/// Receives values with their paths, such as `/choices[]/delta/content`.
pub(crate) trait JsonVisitor {
    /// A string, number or literal.
    fn value(&mut self, path: &str, value: Scalar<'_>);
    /// The end of an object or array.
    fn close(&mut self, path: &str);
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scalar<'a> {
    /// The first bytes, without quotes but with escapes.
    start: &'a [u8],
    pub len: u64,
    pub is_string: bool,
}

impl<'a> Scalar<'a> {
    /// The decoded text, unless it is long.
    pub(crate) fn text(self) -> Option<Cow<'a, str>> {
        let text = str::from_utf8(self.start).ok();
        let text = text.filter(|it| it.len() as u64 == self.len)?;
        if !text.contains('\\') {
            return Some(text.into());
        }
        let decoded = serde_json::from_str::<String>(&format!("\"{text}\""));
        decoded.ok().map(Cow::Owned)
    }

    /// Accepts `12`, and also `12.0` and `"12"`, which some compatible servers send.
    pub(crate) fn count(self) -> Option<u64> {
        let text = self.text()?;
        text.strip_suffix(".0").unwrap_or(&text).parse().ok()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Outside,
    InString,
    AfterBackslash,
}

#[derive(Debug, Default)]
pub(crate) struct Scanner {
    position: Position,
    /// The latest string or literal. The next delimiter tells whether it is a key or a value.
    token: Vec<u8>,
    token_len: u64,
    is_string: bool,
    path: String,
    /// The length of each open container's path.
    containers: Vec<usize>,
    /// The open containers beyond [`DEPTH_MAX`].
    skipped_depth: u64,
}

impl Scanner {
    pub(crate) fn feed(&mut self, mut bytes: &[u8], visitor: &mut dyn JsonVisitor) {
        while let [first, rest @ ..] = bytes {
            bytes = match self.position {
                Position::Outside => {
                    self.outside(*first, visitor);
                    rest
                }
                Position::InString => self.in_string(bytes),
                Position::AfterBackslash => {
                    self.keep(&[b'\\', *first]);
                    self.position = Position::InString;
                    rest
                }
            };
        }
    }

    /// Forgets an unfinished document.
    pub(crate) fn reset(&mut self) {
        (self.position, self.skipped_depth) = (Position::Outside, 0);
        self.path.clear();
        self.containers.clear();
        self.clear_token();
    }

    fn in_string<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let Some(end) = memchr2(b'"', b'\\', bytes) else {
            self.keep(bytes);
            return &[];
        };
        self.keep(&bytes[..end]);
        self.position = match bytes[end] {
            b'"' => Position::Outside,
            _ => Position::AfterBackslash,
        };
        &bytes[end + 1..]
    }

    fn outside(&mut self, byte: u8, visitor: &mut dyn JsonVisitor) {
        match byte {
            b' ' | b'\t' | b'\r' | b'\n' => {}
            b'"' => {
                self.clear_token();
                (self.position, self.is_string) = (Position::InString, true);
            }
            b'{' => self.open(""),
            b'[' => self.open("[]"),
            b':' => self.end_key(),
            b',' => self.end_value(visitor),
            b'}' | b']' => {
                self.end_value(visitor);
                self.close(visitor);
            }
            _ => self.keep(&[byte]),
        }
    }

    fn open(&mut self, suffix: &str) {
        self.clear_token();
        if self.containers.len() == DEPTH_MAX {
            self.skipped_depth += 1;
        } else {
            self.containers.push(self.path.len());
            self.path.push_str(suffix);
        }
    }

    fn close(&mut self, visitor: &mut dyn JsonVisitor) {
        if self.skipped_depth > 0 {
            self.skipped_depth -= 1;
        } else if let Some(len) = self.containers.pop() {
            self.path.truncate(len);
            visitor.close(&self.path);
        }
    }

    fn end_key(&mut self) {
        if let (0, Some(len)) = (self.skipped_depth, self.containers.last()) {
            let token = Scalar {
                start: &self.token,
                len: self.token_len,
                is_string: self.is_string,
            };
            // A key must not be able to imitate a path.
            let is_plain = |key: &&str| key.len() <= KEY_BYTES_MAX && !key.contains(['/', '[']);
            let key = token.text();
            self.path.truncate(*len);
            self.path.push('/');
            self.path
                .push_str(key.as_deref().filter(is_plain).unwrap_or("?"));
        }
        self.clear_token();
    }

    fn end_value(&mut self, visitor: &mut dyn JsonVisitor) {
        if self.skipped_depth == 0 && (self.is_string || self.token_len > 0) {
            let value = Scalar {
                start: &self.token,
                len: self.token_len,
                is_string: self.is_string,
            };
            visitor.value(&self.path, value);
        }
        self.clear_token();
    }

    fn keep(&mut self, bytes: &[u8]) {
        self.token_len += bytes.len() as u64;
        let free = TOKEN_BYTES_MAX - self.token.len();
        if free > 0 {
            self.token
                .extend_from_slice(&bytes[..bytes.len().min(free)]);
        }
    }

    fn clear_token(&mut self) {
        self.token.clear();
        (self.token_len, self.is_string) = (0, false);
    }
}
