//! Converts a printed object to JSON, preserving the digits of numbers. Accepts JSON with `NaN` and `Infinity`, and
//! Python dicts with NumPy and PyTorch wrappers.

/// Maximum nesting depth.
const DEPTH_MAX: u32 = 100;

/// Maximum length in bytes of a Python `repr` that is kept as a string.
const REPR_MAX: usize = 4 << 10;

/// A printed object, converted to JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The JSON text.
    pub text: String,
    /// Whether the source was JSON. `NaN` and `Infinity` are accepted as JSON and become null.
    pub is_json: bool,
    /// False if the object may be nested in a value that starts before the captured output.
    pub is_complete: bool,
    /// Why later text that resembles an object was skipped.
    pub skip_reason: Option<String>,
}

/// Parses text that contains exactly one object.
///
/// # Errors
/// Returns the byte offset of the syntax error.
pub fn parse(text: &str) -> Result<Object, usize> {
    let mut parser = Parser {
        text,
        at: 0,
        out: String::with_capacity(text.len()),
        is_json: true,
        depth: 0,
    };
    parser.skip_space();
    if parser.peek() != Some(b'{') || parser.value().is_none() {
        return Err(parser.at);
    }
    parser.skip_space();
    match parser.peek() {
        None => Ok(Object {
            is_complete: true,
            skip_reason: None,
            text: parser.out,
            is_json: parser.is_json,
        }),
        Some(_) => Err(parser.at),
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    out: String,
    is_json: bool,
    depth: u32,
}

impl<'a> Parser<'a> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_space(&mut self) {
        while self.peek().is_some_and(|b| b.is_ascii_whitespace()) {
            self.at += 1;
        }
    }

    /// Consumes `byte` if it is next.
    fn consume(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Copies a value to the output. Returns `None` on a syntax error.
    fn value(&mut self) -> Option<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return None;
        }
        match self.peek()? {
            b'{' if self.depth > 1 && self.is_set() => {
                self.is_json = false;
                self.elements(b'}')?;
            }
            b'{' => self.members()?,
            b'b' if self.text[self.at + 1..].starts_with(['\'', '"']) => {
                let start = self.at;
                self.at += 1;
                self.quoted(&mut String::new())?;
                self.emit_as_string(start..self.at);
            }
            _ if let Some(length) = complex_len(&self.text[self.at..]) => {
                self.emit_as_string(self.at..self.at + length)
            }
            b'[' => self.elements(b']')?,
            b'(' => {
                self.is_json = false;
                self.elements(b')')?;
            }
            b'"' | b'\'' => self.string()?,
            b'-' | b'+' | b'.' | b'0'..=b'9' => self.number()?,
            b'<' => self.repr_as_text(self.at)?,
            _ => self.word()?,
        }
        self.depth -= 1;
        Some(())
    }

    /// Whether the current `{` opens a Python set of strings or numbers: no colon follows its first value.
    fn is_set(&mut self) -> bool {
        let before = (self.at, self.out.len(), self.is_json);
        self.at += 1;
        let first = match self.peek() {
            Some(b'\'') => self.string(),
            Some(b'0'..=b'9') => self.number(),
            _ => None,
        };
        let is_set = first.is_some() && matches!(self.peek(), Some(b',' | b'}'));
        (self.at, self.is_json) = (before.0, before.2);
        self.out.truncate(before.1);
        is_set
    }

    /// Emits this range as a JSON string and advances past it.
    fn emit_as_string(&mut self, range: std::ops::Range<usize>) {
        (self.at, self.is_json) = (range.end, false);
        self.out
            .push_str(&serde_json::Value::from(&self.text[range]).to_string());
    }

    fn members(&mut self) -> Option<()> {
        self.at += 1;
        self.out.push('{');
        self.comma_separated(b'}', |r| {
            match r.peek()? {
                b'"' | b'\'' => r.string()?,
                b'{' | b'[' => return None,
                // Python dict keys need not be strings, but JSON keys must be.
                _ => {
                    r.is_json = false;
                    let from = r.out.len();
                    let at = r.at;
                    if r.value().is_none() {
                        r.at = at;
                        return None;
                    }
                    // Reject dicts inside keys, because each nesting level would escape them again.
                    if r.out[from..].contains('{') {
                        return None;
                    }
                    if !r.out[from..].starts_with('"') {
                        let key = serde_json::Value::from(r.out.split_off(from));
                        r.out.push_str(&key.to_string());
                    }
                }
            }
            r.skip_space();
            if !r.consume(b':') {
                return None;
            }
            r.out.push(':');
            r.skip_space();
            r.value()
        })?;
        self.out.push('}');
        Some(())
    }

    fn elements(&mut self, end: u8) -> Option<()> {
        self.at += 1;
        self.out.push('[');
        self.comma_separated(end, Self::value)?;
        self.out.push(']');
        Some(())
    }

    /// Parses comma-separated items up to `end`.
    fn comma_separated(
        &mut self,
        end: u8,
        parse_item: impl Fn(&mut Self) -> Option<()>,
    ) -> Option<()> {
        let mut first = true;
        loop {
            self.skip_space();
            if self.consume(end) {
                // Only Python allows a trailing comma.
                self.is_json &= first || !self.out.ends_with(',');
                if self.out.ends_with(',') {
                    self.out.pop();
                }
                return Some(());
            }
            if !first && !self.out.ends_with(',') {
                return None;
            }
            parse_item(self)?;
            first = false;
            self.skip_space();
            if self.consume(b',') {
                self.out.push(',');
            }
        }
    }

    /// Copies a string. `pprint` splits long strings into adjacent literals, one per line.
    fn string(&mut self) -> Option<()> {
        let mut text = String::new();
        loop {
            self.quoted(&mut text)?;
            let end = self.at;
            self.skip_space();
            if !self.text[end..self.at].contains('\n') || !matches!(self.peek(), Some(b'"' | b'\''))
            {
                break;
            }
            self.is_json = false;
        }
        self.out
            .push_str(&serde_json::Value::from(text).to_string());
        Some(())
    }

    fn quoted(&mut self, text: &mut String) -> Option<()> {
        let quote = self.peek()?;
        self.is_json &= quote == b'"';
        self.at += 1;
        loop {
            let rest = self.text.get(self.at..)?;
            let next = rest.chars().next()?;
            self.at += next.len_utf8();
            match next {
                '\n' => return None,
                '\\' => text.push(self.escaped()?),
                _ if next == char::from(quote) => return Some(()),
                _ => text.push(next),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        let kind = self.peek()?;
        self.at += 1;
        Some(match kind {
            b'"' | b'\\' | b'/' | b'\'' => char::from(kind),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => return self.utf16_escape(),
            b'x' => char::from_u32(self.digits(2)?)?,
            b'U' => char::from_u32(self.digits(8)?)?,
            _ => return None,
        })
    }

    /// Decodes one UTF-16 code unit or a surrogate pair. A lone surrogate becomes U+FFFD.
    fn utf16_escape(&mut self) -> Option<char> {
        let first = u16::try_from(self.digits(4)?).ok()?;
        let mut units = vec![first];
        if (0xd800..0xdc00).contains(&first) && self.text.get(self.at..)?.starts_with("\\u") {
            self.at += 2;
            match u16::try_from(self.digits(4)?).ok()? {
                second @ 0xdc00..0xe000 => units.push(second),
                _ => self.at -= "\\u0000".len(),
            }
        }
        let one = char::decode_utf16(units).next()?;
        Some(one.unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn digits(&mut self, count: usize) -> Option<u32> {
        let digits = self.text.get(self.at..self.at + count)?;
        self.at += count;
        u32::from_str_radix(digits, 16).ok()
    }

    /// Copies a number, adding the zeros that JSON requires in `.5` and `1.`.
    fn number(&mut self) -> Option<()> {
        let sign = match self.peek()? {
            b'-' => "-",
            b'+' => "+",
            _ => "",
        };
        self.at += sign.len();
        if self.peek()?.is_ascii_alphabetic() {
            return self.word();
        }
        let whole = self.run_of_digits();
        let fraction = self.consume(b'.').then(|| self.run_of_digits());
        let mut exponent = String::new();
        if self.peek().is_some_and(|b| b.eq_ignore_ascii_case(&b'e')) {
            self.at += 1;
            exponent.push('e');
            if self.consume(b'-') {
                exponent.push('-');
            } else {
                self.consume(b'+');
            }
            let digits = self.run_of_digits();
            if digits.is_empty() {
                return None;
            }
            exponent.push_str(digits);
        }
        let empty = whole.is_empty() && fraction.is_none_or(str::is_empty);
        if empty || whole.len() > 1 && whole.starts_with('0') {
            return None;
        }
        self.is_json &= sign != "+" && !whole.is_empty() && fraction != Some("");
        let or_zero = |digits: &str| match digits {
            "" => "0".to_owned(),
            _ => digits.to_owned(),
        };
        let mut text = format!("{}{}", sign.trim_start_matches('+'), or_zero(whole));
        if let Some(fraction) = fraction {
            text.push('.');
            text.push_str(&or_zero(fraction));
        }
        text.push_str(&exponent);
        // Numbers that overflow `f64` become null.
        let is_finite = text.parse::<f64>().is_ok_and(f64::is_finite);
        self.out.push_str(if is_finite { &text } else { "null" });
        Some(())
    }

    fn run_of_digits(&mut self) -> &'a str {
        let from = self.at;
        while self.peek().is_some_and(|b| b.is_ascii_digit()) {
            self.at += 1;
        }
        let text: &'a str = self.text;
        &text[from..self.at]
    }

    /// Copies a keyword or a wrapped value, such as `np.float64(0.5)` or `tensor(0.5, device='cuda:0')`.
    fn word(&mut self) -> Option<()> {
        let rest = self.text.get(self.at..)?;
        let is_delimiter = |c: char| !(c.is_ascii_alphanumeric() || matches!(c, '_' | '.'));
        let word = &rest[..rest.find(is_delimiter).unwrap_or(rest.len())];
        let start = self.at;
        self.at += word.len();
        let json = match word {
            "true" | "false" | "null" | "NaN" | "Infinity" | "Inf" | "NA" | "nan" | "inf" => true,
            "True" | "False" | "None" | "NaT" | "np.True_" | "np.False_" | "TRUE" | "FALSE"
            | "NULL" => false,
            _ if self.peek() == Some(b'(') && !word.is_empty() => {
                self.is_json = false;
                let (written, depth) = (self.out.len(), self.depth);
                if is_wrapper(word) && self.wrapped().is_some() {
                    return Some(());
                }
                self.out.truncate(written);
                self.depth = depth;
                return self.repr_as_text(start);
            }
            _ => {
                self.at = start;
                return None;
            }
        };
        self.is_json &= json;
        self.out.push_str(match word {
            "true" | "True" | "TRUE" | "np.True_" => "true",
            "false" | "False" | "FALSE" | "np.False_" => "false",
            _ => "null",
        });
        Some(())
    }

    /// Emits a `repr` such as `SVC(C=10)`, `<class 'int'>` or an array with `...` as a string, so
    /// that the other fields remain usable.
    fn repr_as_text(&mut self, start: usize) -> Option<()> {
        let rest = &self.text[start..];
        let (open, close) = match rest.starts_with('<') {
            true => (b'<', b'>'),
            false => (b'(', b')'),
        };
        let (mut depth, mut quote, mut is_escaped) = (0_u32, None, false);
        let end = rest.bytes().take(REPR_MAX).position(|byte| {
            match quote {
                Some(_) if is_escaped => is_escaped = false,
                Some(_) if byte == b'\\' => is_escaped = true,
                Some(ends) => quote = (byte != ends).then_some(ends),
                None if matches!(byte, b'"' | b'\'') => quote = Some(byte),
                None if byte == open => depth += 1,
                None if byte == close => {
                    depth = depth.saturating_sub(1);
                    return depth == 0;
                }
                None => {}
            }
            false
        })?;
        self.emit_as_string(start..start + end + 1);
        Some(())
    }

    /// Copies a wrapper's first argument and skips the rest, such as `device` and `dtype`.
    fn wrapped(&mut self) -> Option<()> {
        self.at += 1;
        self.skip_space();
        self.value()?;
        self.skip_space();
        let end = self.out.len();
        if self.consume(b',') {
            loop {
                self.skip_space();
                let rest = self.text.get(self.at..)?;
                let name = rest.find(|c: char| !(c.is_ascii_alphanumeric() || c == '_'))?;
                if rest[name..].starts_with('=') {
                    self.at += name + 1;
                }
                let rest = self.text.get(self.at..)?;
                if rest.starts_with('<') {
                    self.at += rest.find('>')? + 1;
                } else if rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
                    self.at += rest.find([',', ')'])?;
                } else {
                    self.value()?;
                }
                self.skip_space();
                if !self.consume(b',') {
                    break;
                }
            }
            self.out.truncate(end);
        }
        self.consume(b')').then_some(())
    }
}

/// Returns the length of a leading complex number: `(1+2j)` or `2j`.
fn complex_len(text: &str) -> Option<usize> {
    let (open, end) = if text.starts_with('(') {
        (1, "j)")
    } else {
        (0, "j")
    };
    let digits = text[open..].find(|c: char| !c.is_ascii_digit() && !"+-.e".contains(c))?;
    (digits > 0 && text[open + digits..].starts_with(end)).then_some(open + digits + end.len())
}

/// Whether `name(…)` merely wraps a single value.
fn is_wrapper(name: &str) -> bool {
    let name = name.rsplit('.').next().unwrap_or(name);
    let kinds = ["float", "int", "uint", "complex"];
    let sized = kinds.iter().any(|kind| {
        let size = name.strip_prefix(kind);
        size.is_some_and(|size| !size.is_empty() && size.bytes().all(|b| b.is_ascii_digit()))
    });
    let others = [
        "tensor",
        "array",
        "Array",
        "bool_",
        "bool",
        "str_",
        "longlong",
        "Decimal",
        "PosixPath",
        "PurePosixPath",
        "Counter",
    ];
    sized && !name.starts_with("complex") || others.contains(&name)
}
