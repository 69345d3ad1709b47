//! Reads document values while tracking their path, so that every error names the file, line and field.

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::str::FromStr;

use prism_types::{Millis, Name, nearest, parse_duration};

use crate::error::{FieldLocation, SpecError, TextPosition, quoted};
use crate::limits;
use crate::tree::{Entry, Node, Value};

/// A document value, with its file name and field path.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'p> {
    file: &'p str,
    /// Whether the document came from an API request, in which case the sender's files cannot be read.
    pub(crate) request: bool,
    node: &'p Node<'p>,
    parent: Option<&'p Cursor<'p>>,
    step: PathSegment<'p>,
}

#[derive(Clone, Copy)]
enum PathSegment<'p> {
    Root,
    Key(&'p str),
    Index(usize),
}

impl Display for Cursor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(parent) = self.parent {
            parent.fmt(f)?;
            if matches!(self.step, PathSegment::Key(_)) && !matches!(parent.step, PathSegment::Root)
            {
                f.write_str(".")?;
            }
        }
        match self.step {
            PathSegment::Root => Ok(()),
            PathSegment::Key(key) if key.chars().count() > 64 => {
                write!(f, "{}…", key.chars().take(64).collect::<String>())
            }
            PathSegment::Key(key) => f.write_str(key),
            PathSegment::Index(i) => write!(f, "[{i}]"),
        }
    }
}

/// Maps another tool's field name to the Prism equivalent, if that is among `known`.
fn equivalent_field(word: &str, known: &[&str]) -> Option<&'static str> {
    let equivalent = match word {
        "cpu" | "cpus" => "resources.cpu",
        "mem" | "memory" => "resources.memory",
        "gpu" | "gpus" | "accelerators" => "resources.gpu",
        "artifacts" => "outputs",
        "ports" => "publish",
        "conda" | "venv" => "python",
        "seeds" => "repeat",
        "disk" => "resources.disk",
        "env_vars" | "environment" | "variables" => "env",
        "dependencies" | "depends_on" | "needs" => "after",
        "max_retries" | "retry" => "retries",
        "parameters" | "param_space" | "search_space" => "space",
        "method" | "sampler" | "search_alg" | "num_samples" | "n_trials" | "run_cap" => "search",
        "early_terminate" | "pruner" | "scheduler" => "early_stop",
        "metric" => "objective",
        "program" => "script",
        "time_budget_s" => "budget",
        "values" => "choice",
        "tpe" => "bayes",
        "pbt" => "population",
        "asha" => "halving",
        "args" | "cmd" | "run" => "command",
        "expose" => "ports",
        "ingress" => "routes",
        "model" | "models" | "llm" => "model_apis",
        "healthcheck" => "health",
        "working_dir" => "workdir",
        "stop_grace_period" => "grace",
        "update_config" => "update",
        "node_selector" | "nodeSelector" | "placement" => "constraints",
        _ => return None,
    };
    let field = equivalent.split('.').next()?;
    known.contains(&field).then_some(equivalent)
}

impl<'p> Cursor<'p> {
    pub(crate) fn root(file: &'p str, request: bool, node: &'p Node<'p>) -> Self {
        Self {
            file,
            request,
            node,
            parent: None,
            step: PathSegment::Root,
        }
    }

    fn child(&'p self, step: PathSegment<'p>, node: &'p Node<'p>) -> Self {
        Self {
            file: self.file,
            request: self.request,
            node,
            parent: Some(self),
            step,
        }
    }

    /// Returns this value's location, for errors that are detected later.
    pub(crate) fn location(&self) -> FieldLocation {
        FieldLocation {
            file: self.file.into(),
            position: self.node.at,
            field: self.to_string(),
        }
    }

    /// An error at this value.
    pub(crate) fn error(&self, message: impl Into<String>) -> SpecError {
        SpecError::new(self.file, self.node.at, self.to_string(), message)
    }

    /// An error at a dotted path below this table, or at the part of the path that exists.
    pub(crate) fn error_below(&self, path: &str, message: String) -> SpecError {
        let (key, rest) = path.split_once('.').unwrap_or((path, ""));
        match self.get(key) {
            Some(child) => child.error_below(rest, message),
            None => self.error(message),
        }
    }

    /// An error at a field's name.
    fn error_at(&self, at: TextPosition, message: String) -> SpecError {
        SpecError::new(self.file, at, self.to_string(), message)
    }

    fn expected<T>(&self, what: &str) -> Result<T, SpecError> {
        Err(self.error(format!("expected {what}, found {}", self.kind())))
    }

    fn kind(&self) -> String {
        match &self.node.value {
            Value::Null => "nothing".to_owned(),
            Value::Bool(b, _) => b.to_string(),
            Value::Number(text) => {
                format!("the number {}", text.chars().take(40).collect::<String>())
            }
            Value::Text(text) => format!("the text {}", quoted(text)),
            Value::Long(_) => "a long string".to_owned(),
            Value::List(_) | Value::LazyList(_) => "a list".to_owned(),
            Value::Table(_) => "a table".to_owned(),
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.node.value, Value::Null)
    }

    /// Returns a table's entries without checking their names.
    pub(crate) fn entries(&self, what: &str) -> Result<&'p [Entry<'p>], SpecError> {
        match &self.node.value {
            Value::Table(entries) => Ok(entries),
            _ => self.expected(what),
        }
    }

    /// Checks that this is a table whose fields are all in `known`.
    pub(crate) fn check_fields(&self, what: &str, known: &[&str]) -> Result<(), SpecError> {
        for entry in self.entries(what)? {
            if known.contains(&entry.key.as_ref()) {
                continue;
            }
            let suggestion = equivalent_field(&entry.key, known);
            let hint = match suggestion.or_else(|| nearest(&entry.key, known.iter().copied())) {
                Some(suggestion) => format!("did you mean {suggestion:?}?"),
                None => format!("expected one of {}", known.join(", ")),
            };
            let message = format!("unknown field {}; {hint}", quoted(&entry.key));
            return Err(self.error_at(entry.key_at, message));
        }
        Ok(())
    }

    /// The cursor of an entry of this table.
    pub(crate) fn enter(&'p self, entry: &'p Entry<'p>) -> Cursor<'p> {
        self.child(PathSegment::Key(&entry.key), &entry.node)
    }

    /// Returns a field of this table, if it is present and not null.
    pub(crate) fn get(&'p self, key: &str) -> Option<Cursor<'p>> {
        self.get_or_null(key).filter(|c| !c.is_null())
    }

    /// Returns a field of this table, even if it is null.
    pub(crate) fn get_or_null(&'p self, key: &str) -> Option<Cursor<'p>> {
        let Value::Table(entries) = &self.node.value else {
            return None;
        };
        let entry = entries.iter().find(|e| e.key == key)?;
        Some(self.enter(entry))
    }

    /// Returns a required field of this table.
    pub(crate) fn require(&'p self, key: &str) -> Result<Cursor<'p>, SpecError> {
        self.get(key)
            .ok_or_else(|| self.error(format!("{key:?} is missing")))
    }

    /// Reads a field of this table, if it is present and not null.
    pub(crate) fn optional<T>(
        &self,
        key: &str,
        read: impl FnOnce(&Cursor<'_>) -> Result<T, SpecError>,
    ) -> Result<Option<T>, SpecError> {
        self.get(key).map(|c| read(&c)).transpose()
    }

    /// Fails at the first of these fields that this table has.
    pub(crate) fn reject_fields(&self, keys: &[&str], message: &str) -> Result<(), SpecError> {
        match keys.iter().find_map(|key| self.get(key)) {
            Some(c) => Err(c.error(message)),
            None => Ok(()),
        }
    }

    pub(crate) fn is_table(&self) -> bool {
        matches!(self.node.value, Value::Table(_))
    }

    pub(crate) fn is_true(&self) -> bool {
        matches!(self.node.value, Value::Bool(true, _))
    }

    /// Reads a boolean.
    pub(crate) fn boolean(&self) -> Result<bool, SpecError> {
        match self.node.value {
            Value::Bool(value, _) => Ok(value),
            _ => self.expected("true or false"),
        }
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.node.value, Value::List(_) | Value::LazyList(_))
    }

    /// Returns the value if it is a string, other than a lazily decoded long one.
    pub(crate) fn as_text(&self) -> Option<&'p str> {
        match &self.node.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Iterates over a list of at most `limit` items.
    pub(crate) fn items(
        &'p self,
        what: &str,
        limit: usize,
    ) -> Result<impl ExactSizeIterator<Item = Cursor<'p>>, SpecError> {
        let items = match &self.node.value {
            Value::List(items) => items,
            Value::LazyList(rows) => return Err(self.too_many(rows.len(), limit)),
            _ => return self.expected(what),
        };
        if items.len() > limit {
            return Err(self.too_many(items.len(), limit));
        }
        let enter = move |(i, node)| self.child(PathSegment::Index(i), node);
        Ok(items.iter().enumerate().map(enter))
    }

    fn too_long(&self, bytes: usize, limit: usize) -> SpecError {
        // Fields without a length limit are read with `long_text` instead.
        let limit = limit.min(limits::PATH_MAX.max(limits::ARG_MAX));
        self.error(format!("{bytes} bytes long; the limit is {limit}"))
    }

    /// Returns the value if it is a string of any length.
    pub(crate) fn long_text(&self) -> Option<Cow<'p, str>> {
        match &self.node.value {
            Value::Text(text) => Some(Cow::Borrowed(text)),
            Value::Long(text) => Some(text.decoded()),
            _ => None,
        }
    }

    /// The length of a string in bytes, or 0 for other values.
    pub(crate) fn text_len(&self) -> usize {
        match &self.node.value {
            Value::Text(text) => text.len(),
            Value::Long(text) => text.len(),
            _ => 0,
        }
    }

    fn too_many(&self, entries: usize, limit: usize) -> SpecError {
        self.error(format!("{entries} entries; the limit is {limit}"))
    }

    /// Calls `visit` for each item of a list of 1 to `limit` items. Long lists are parsed incrementally.
    pub(crate) fn for_each_item(
        &self,
        what: &str,
        empty_message: &str,
        limit: usize,
        mut visit: impl FnMut(&Cursor<'_>) -> Result<(), SpecError>,
    ) -> Result<(), SpecError> {
        let len = match &self.node.value {
            Value::List(items) => items.len(),
            Value::LazyList(rows) => rows.len(),
            _ => return self.expected(what),
        };
        match len {
            0 => return Err(self.error(empty_message)),
            n if n > limit => return Err(self.too_many(n, limit)),
            _ => {}
        }
        let mut enter = |i, node: &Node<'_>| visit(&self.child(PathSegment::Index(i), node));
        match &self.node.value {
            Value::LazyList(rows) => rows.try_for_each(enter),
            Value::List(items) => items.iter().enumerate().try_for_each(|(i, n)| enter(i, n)),
            _ => Ok(()),
        }
    }

    /// Reads a string of at most `limit` bytes without NUL.
    pub(crate) fn text(&self, what: &str, limit: usize) -> Result<&'p str, SpecError> {
        match &self.node.value {
            Value::Text(text) => self.checked(text, limit),
            Value::Long(text) => Err(self.too_long(text.len(), limit)),
            _ => self.expected(what),
        }
    }

    /// Reads a string, or the source text of a number or boolean.
    pub(crate) fn scalar(&self, what: &str, limit: usize) -> Result<&'p str, SpecError> {
        match &self.node.value {
            Value::Text(text) | Value::Number(text) => self.checked(text, limit),
            Value::Long(text) => Err(self.too_long(text.len(), limit)),
            Value::Bool(_, written) => Ok(written),
            Value::Null | Value::List(_) | Value::LazyList(_) | Value::Table(_) => {
                self.expected(what)
            }
        }
    }

    fn checked(&self, text: &'p str, limit: usize) -> Result<&'p str, SpecError> {
        if text.len() > limit {
            return Err(self.too_long(text.len(), limit));
        }
        if text.contains('\0') {
            return Err(self.error("expected text, found a NUL byte"));
        }
        Ok(text)
    }

    /// Parses a scalar with `FromStr`, such as a name or a quantity.
    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, what: &str) -> Result<T, SpecError> {
        let text = self.scalar(what, 4_096)?;
        text.parse().map_err(|e: T::Err| self.error(e.to_string()))
    }

    pub(crate) fn name(&self) -> Result<Name, SpecError> {
        self.parse("a name of a-z, 0-9 and -")
    }

    pub(crate) fn duration(&self) -> Result<Millis, SpecError> {
        let text = self.scalar("a duration such as 90s or 5m", 4_096)?;
        parse_duration(text).map_err(|m| self.error(m))
    }

    /// Reads an integer in `low..=high`.
    pub(crate) fn integer(&self, low: i64, high: i64) -> Result<i64, SpecError> {
        let what = || format!("a whole number from {low} to {high}");
        let Value::Number(text) = &self.node.value else {
            return self.expected(&what());
        };
        match parse_integer(text) {
            Some(n) if (low..=high).contains(&n) => Ok(n),
            _ => self.expected(&what()),
        }
    }

    /// Reads a `u32` in `low..=high`.
    pub(crate) fn count(&self, low: u32, high: u32) -> Result<u32, SpecError> {
        let n = self.integer(i64::from(low), i64::from(high))?;
        Ok(u32::try_from(n).expect("it is within the limits of an u32"))
    }

    /// Reads a finite number in `low..=high`.
    pub(crate) fn number(&self, low: f64, high: f64) -> Result<f64, SpecError> {
        let what = || match low.max(high) < 1e15 {
            true => format!("a number from {low} to {high}"),
            false if low > 0.0 => "a finite number above 0".to_owned(),
            false => "a finite number".to_owned(),
        };
        let Value::Number(text) = &self.node.value else {
            return self.expected(&what());
        };
        match number(text) {
            Some(n) if (low..=high).contains(&n) => Ok(n),
            _ => self.expected(&what()),
        }
    }

    /// Appends any value as JSON, keeping the order of keys and the digits of numbers.
    pub(crate) fn write_json(&self, out: &mut String) -> Result<(), SpecError> {
        let string = |text: &str| serde_json::Value::from(text).to_string();
        let is_integer =
            |digits: &str| !digits.starts_with('0') && digits.bytes().all(|b| b.is_ascii_digit());
        match &self.node.value {
            Value::Null => out.push_str("null"),
            Value::Text(text) => out.push_str(&string(text)),
            Value::Long(text) => out.push_str(&string(&text.decoded())),
            Value::Number(text) if is_integer(text.strip_prefix('-').unwrap_or(text)) => {
                out.push_str(text)
            }
            Value::Number(_) | Value::Bool(..) => out.push_str(&self.json_scalar("a value")?),
            Value::List(items) if items.is_empty() => out.push_str("[]"),
            Value::List(_) | Value::LazyList(_) => {
                let mut separator = '[';
                self.for_each_item("a list", "the list is empty", usize::MAX, |item| {
                    out.push(std::mem::replace(&mut separator, ','));
                    item.write_json(out)
                })?;
                out.push(']');
            }
            Value::Table(entries) => {
                out.push('{');
                for (index, entry) in entries.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    out.push_str(&string(&entry.key));
                    out.push(':');
                    self.enter(entry).write_json(out)?;
                }
                out.push('}');
            }
        }
        Ok(())
    }

    /// Converts a scalar, a list of such values or null to JSON text.
    pub(crate) fn json_value(&self, what: &str) -> Result<String, SpecError> {
        if self.is_null() {
            return Ok("null".to_owned());
        }
        if !self.is_list() {
            return self.json_scalar(what);
        }
        let items = self.items(what, limits::CHOICES_MAX)?;
        let items = items.map(|item| item.json_value(what));
        Ok(format!(
            "[{}]",
            items.collect::<Result<Vec<_>, _>>()?.join(",")
        ))
    }

    /// A scalar as JSON text, for values that the schema leaves open.
    pub(crate) fn json_scalar(&self, what: &str) -> Result<String, SpecError> {
        match &self.node.value {
            Value::Bool(b, _) => Ok(b.to_string()),
            Value::Text(text) => {
                Ok(serde_json::Value::from(self.checked(text, 4_096)?).to_string())
            }
            // A leading zero suggests an ID or code, which conversion to a number would change.
            Value::Number(text)
                if text.len() > 1
                    && text.starts_with('0')
                    && text.bytes().all(|b| b.is_ascii_digit()) =>
            {
                Ok(serde_json::Value::from(self.checked(text, 4_096)?).to_string())
            }
            // Preserve the spelling if it is valid JSON: `3.10` may be a version, and `1234567e8` a commit.
            Value::Number(text)
                if text.contains(['.', 'e', 'E'])
                    && number(text).is_some()
                    && serde_json::from_str::<serde_json::Number>(text).is_ok() =>
            {
                Ok(text.to_string())
            }
            // Allow large integers, such as 128-bit seeds.
            Value::Number(text) if text.len() <= 64 && text.bytes().all(|b| b.is_ascii_digit()) => {
                Ok(text.to_string())
            }
            Value::Number(text) => parse_integer(text)
                .map(|n| n.to_string())
                .or_else(|| {
                    let float = text.contains(['.', 'e', 'E']);
                    let n = number(text).filter(|_| float)?;
                    serde_json::Number::from_f64(n).map(|n| n.to_string())
                })
                .map_or_else(|| self.expected("a finite number of at most 64 bits"), Ok),
            Value::Long(text) => Err(self.too_long(text.len(), 4_096)),
            Value::Null | Value::List(_) | Value::LazyList(_) | Value::Table(_) => {
                self.expected(what)
            }
        }
    }
}

/// Parses an integer in YAML, TOML or JSON syntax.
fn parse_integer(text: &str) -> Option<i64> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    let (radix, digits) = match digits.get(..2) {
        Some("0x") => (16, &digits[2..]),
        Some("0o") => (8, &digits[2..]),
        Some("0b") => (2, &digits[2..]),
        _ => (10, digits),
    };
    if digits.starts_with(['+', '-']) {
        return None;
    }
    let n = i128::from_str_radix(digits, radix).ok()?;
    i64::try_from(sign * n).ok()
}

/// Parses a finite number in YAML, TOML or JSON syntax.
fn number(text: &str) -> Option<f64> {
    if text.starts_with("0x") || text.starts_with("0o") || text.starts_with("0b") {
        #[expect(
            clippy::cast_precision_loss,
            reason = "nobody writes such a large factor in hexadecimal"
        )]
        return parse_integer(text).map(|n| n as f64);
    }
    text.parse().ok().filter(|n: &f64| n.is_finite())
}
