//! Strict JSON (RFC 8259) parser with source positions, unique keys and a depth limit. Input is untrusted, so cost must
//! stay proportional to its size.

use std::borrow::Cow;

use super::{Budget, Entry, Node, SyntaxError, TextPosition, Value, too_deep};
use crate::error::quoted;
use crate::limits::{BUFFERED_LIST_MAX, DEPTH_MAX};

pub(super) fn read<'a>(text: &'a str, budget: &mut Budget) -> Result<Node<'a>, SyntaxError> {
    let mut reader = Reader {
        text,
        at: 0,
        line: 1,
        line_start: 0,
        budget,
    };
    reader.skip_whitespace();
    if reader.at == text.len() {
        return reader.fail("empty: expected a JSON object");
    }
    let node = reader.value(0)?;
    reader.skip_whitespace();
    if reader.at < text.len() {
        return reader.fail("unexpected text after the end of the JSON value");
    }
    Ok(node)
}

/// Strings with escapes that decode to more than this many bytes are decoded lazily. Only file
/// contents may be this long.
const LAZY_STRING_BYTES: usize = 256 << 10;

/// A long string with escapes, validated but not decoded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LongString<'a> {
    raw: &'a str,
    length: usize,
}

impl<'a> LongString<'a> {
    /// Decoded length in bytes.
    pub(crate) fn len(self) -> usize {
        self.length
    }

    /// Decodes the string.
    pub(crate) fn decoded(self) -> Cow<'a, str> {
        decoded(self.raw, self.length)
    }
}

/// A position from which parsing can resume.
#[derive(Clone, Copy, Debug)]
struct JsonPosition {
    at: usize,
    line: usize,
    line_start: usize,
}

/// A long list that was validated once and is parsed again one item at a time.
#[derive(Clone, Debug)]
pub(crate) struct LazyList<'a> {
    text: &'a str,
    start: JsonPosition,
    len: usize,
    depth: usize,
}

impl<'a> LazyList<'a> {
    /// Number of items.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Calls `visit` for each item, stopping at the first error.
    pub(crate) fn try_for_each<E>(
        &self,
        mut visit: impl FnMut(usize, &Node<'a>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut budget = Budget::new(usize::MAX);
        let mut reader = Reader {
            text: self.text,
            at: self.start.at,
            line: self.start.line,
            line_start: self.start.line_start,
            budget: &mut budget,
        };
        for index in 0..self.len {
            reader.skip_whitespace();
            reader.budget.buffered = 0;
            // Cannot fail: the list was already validated.
            let Ok(node) = reader.value(self.depth) else {
                break;
            };
            visit(index, &node)?;
            reader.skip_whitespace();
            // Skip the comma.
            reader.at += 1;
        }
        Ok(())
    }
}

struct Reader<'a, 'b> {
    text: &'a str,
    at: usize,
    line: usize,
    line_start: usize,
    budget: &'b mut Budget,
}

impl<'a> Reader<'a, '_> {
    fn position(&self) -> TextPosition {
        // Columns count bytes. A request is one long line, so counting characters for each value
        // would take quadratic time.
        TextPosition::new(self.line, self.at - self.line_start + 1)
    }

    fn mark(&self) -> JsonPosition {
        JsonPosition {
            at: self.at,
            line: self.line,
            line_start: self.line_start,
        }
    }

    fn fail<T>(&self, message: impl Into<String>) -> Result<T, SyntaxError> {
        Err((self.position(), message.into()))
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_whitespace(&mut self) {
        while let Some(b) = self.peek() {
            match b {
                b' ' | b'\t' | b'\r' => self.at += 1,
                b'\n' => {
                    self.at += 1;
                    self.line += 1;
                    self.line_start = self.at;
                }
                _ => return,
            }
        }
    }

    fn found(&self) -> String {
        match self.text[self.at..].chars().next() {
            Some(c) => format!("found {c:?}"),
            None => "found the end of the input".to_owned(),
        }
    }

    fn value(&mut self, depth: usize) -> Result<Node<'a>, SyntaxError> {
        let at = self.position();
        if depth > DEPTH_MAX {
            return Err((at, too_deep()));
        }
        self.budget.charge(1, 0).map_err(|m| (at, m))?;
        self.budget.charge_buffered(1).map_err(|m| (at, m))?;
        let value = match self.peek() {
            Some(b'{') => self.table(depth)?,
            Some(b'[') => self.list(depth)?,
            Some(b'"') => self.text()?,
            Some(b'-' | b'0'..=b'9') => Value::Number(Cow::Borrowed(self.number()?)),
            Some(b't') => self.literal("true", Value::Bool(true, "true"))?,
            Some(b'f') => self.literal("false", Value::Bool(false, "false"))?,
            Some(b'n') => self.literal("null", Value::Null)?,
            _ => return self.fail(format!("expected a JSON value, {}", self.found())),
        };
        Ok(Node { value, at })
    }

    fn literal(&mut self, literal: &str, value: Value<'a>) -> Result<Value<'a>, SyntaxError> {
        if self.text[self.at..].starts_with(literal) {
            self.at += literal.len();
            Ok(value)
        } else {
            self.fail(format!("expected a JSON value, {}", self.found()))
        }
    }

    fn list(&mut self, depth: usize) -> Result<Value<'a>, SyntaxError> {
        self.at += 1;
        let mut items = Vec::new();
        let (buffered, mut len) = (self.budget.buffered, 0);
        let start = self.mark();
        self.skip_whitespace();
        if self.peek() == Some(b']') {
            self.at += 1;
            return Ok(Value::List(items));
        }
        loop {
            self.skip_whitespace();
            let item = self.value(depth + 1)?;
            len += 1;
            if len <= BUFFERED_LIST_MAX {
                items.push(item);
            } else {
                items = Vec::new();
                self.budget.buffered = buffered;
            }
            self.skip_whitespace();
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b']') => {
                    self.at += 1;
                    return Ok(match len > BUFFERED_LIST_MAX {
                        true => Value::LazyList(LazyList {
                            text: self.text,
                            start,
                            len,
                            depth: depth + 1,
                        }),
                        false => Value::List(items),
                    });
                }
                _ => {
                    return self.fail(format!("expected , or ] in a list, {}", self.found()));
                }
            }
        }
    }

    fn table(&mut self, depth: usize) -> Result<Value<'a>, SyntaxError> {
        self.at += 1;
        // Most objects are tiny, so `Vec`'s default minimum capacity of four would waste memory.
        let mut entries: Vec<Entry<'a>> = Vec::with_capacity(1);
        self.skip_whitespace();
        if self.peek() == Some(b'}') {
            self.at += 1;
            return Ok(Value::Table(entries));
        }
        loop {
            self.skip_whitespace();
            let key_at = self.position();
            if self.peek() != Some(b'"') {
                return self.fail(format!("expected a key in quotes, {}", self.found()));
            }
            let (raw, length) = self.string()?;
            let key = decoded(raw, length);
            self.skip_whitespace();
            if self.peek() != Some(b':') {
                return self.fail(format!("expected : after a key, {}", self.found()));
            }
            self.at += 1;
            self.skip_whitespace();
            let node = self.value(depth + 1)?;
            entries.push(Entry { key, key_at, node });
            self.skip_whitespace();
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b'}') => {
                    self.at += 1;
                    super::check_unique_keys(&entries)?;
                    return Ok(Value::Table(entries));
                }
                _ => {
                    return self.fail(format!("expected , or }} in an object, {}", self.found()));
                }
            }
        }
    }

    fn number(&mut self) -> Result<&'a str, SyntaxError> {
        let start = self.at;
        let bytes = self.text.as_bytes();
        let mut end = start;
        while end < bytes.len()
            && matches!(bytes[end], b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
        {
            end += 1;
        }
        let text = &self.text[start..end];
        if !is_number(text) {
            return self.fail(format!("{} is not a JSON number", quoted(text)));
        }
        self.at = end;
        Ok(text)
    }

    /// Parses a string value, and defers decoding if it is long and has escapes.
    fn text(&mut self) -> Result<Value<'a>, SyntaxError> {
        let (raw, length) = self.string()?;
        Ok(if raw.len() > length && length > LAZY_STRING_BYTES {
            Value::Long(LongString { raw, length })
        } else {
            Value::Text(decoded(raw, length))
        })
    }

    /// Validates a string. Returns the raw text between its quotes and the decoded length, which is
    /// shorter if it has escapes.
    fn string(&mut self) -> Result<(&'a str, usize), SyntaxError> {
        self.at += 1;
        let start = self.at;
        let mut length = 0;
        loop {
            let from = self.at;
            let bytes = self.text.as_bytes();
            while self.at < bytes.len() && !matches!(bytes[self.at], b'"' | b'\\' | 0..=0x1f) {
                self.at += 1;
            }
            length += self.at - from;
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok((&self.text[start..self.at - 1], length));
                }
                Some(b'\\') => length += self.escape()?.len_utf8(),
                Some(_) => {
                    return self.fail("unescaped control character in a string");
                }
                None => return self.fail("a string is missing its closing quote"),
            }
        }
    }

    fn escape(&mut self) -> Result<char, SyntaxError> {
        self.at += 1;
        let c = match self.peek() {
            Some(b'u') => {
                self.at += 1;
                return self.unicode();
            }
            Some(b'"') => '"',
            Some(b'\\') => '\\',
            Some(b'/') => '/',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            _ => return self.fail("unknown escape sequence in a string"),
        };
        self.at += 1;
        Ok(c)
    }

    fn unicode(&mut self) -> Result<char, SyntaxError> {
        let high = self.four_digits()?;
        let code = if (0xd800..0xdc00).contains(&high) {
            if !self.text[self.at..].starts_with("\\u") {
                return self.fail("incomplete surrogate pair in a string");
            }
            self.at += 2;
            let low = self.four_digits()?;
            if !(0xdc00..0xe000).contains(&low) {
                return self.fail("incomplete surrogate pair in a string");
            }
            0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00)
        } else {
            high
        };
        match char::from_u32(code) {
            Some(c) => Ok(c),
            None => self.fail("incomplete surrogate pair in a string"),
        }
    }

    fn four_digits(&mut self) -> Result<u32, SyntaxError> {
        let digits = self.text.get(self.at..self.at + 4).unwrap_or("");
        let ok = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
        match u32::from_str_radix(digits, 16) {
            Ok(code) if ok => {
                self.at += 4;
                Ok(code)
            }
            _ => self.fail("expected four hexadecimal digits after \\u"),
        }
    }
}

/// Decodes the raw text of a validated string.
fn decoded(raw: &str, length: usize) -> Cow<'_, str> {
    if raw.len() == length {
        return Cow::Borrowed(raw);
    }
    let mut budget = Budget::new(0);
    let mut reader = Reader {
        text: raw,
        at: 0,
        line: 1,
        line_start: 0,
        budget: &mut budget,
    };
    let mut text = String::with_capacity(length);
    while let Some(escape) = raw[reader.at..].find('\\') {
        text.push_str(&raw[reader.at..reader.at + escape]);
        reader.at += escape;
        // Cannot fail: the string was already validated.
        let Ok(c) = reader.escape() else { break };
        text.push(c);
    }
    text.push_str(&raw[reader.at..]);
    Cow::Owned(text)
}

/// Whether the text is a valid JSON number.
fn is_number(text: &str) -> bool {
    let digits = |s: &str| !s.is_empty() && s.bytes().all(|b| b.is_ascii_digit());
    let text = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((m, e)) => (m, Some(e.strip_prefix(['+', '-']).unwrap_or(e))),
        None => (text, None),
    };
    let (integer, fraction) = match mantissa.split_once('.') {
        Some((w, p)) => (w, Some(p)),
        None => (mantissa, None),
    };
    digits(integer)
        && (integer == "0" || !integer.starts_with('0'))
        && fraction.is_none_or(digits)
        && exponent.is_none_or(digits)
}
