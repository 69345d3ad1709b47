//! Finds the last object in a program's output, even if it follows a progress bar, spans lines or precedes a long log.

use std::collections::BTreeSet;

use super::brackets::{OpeningBracket, find_opening_bracket};
use super::object::{self, Object};
use crate::values::{get, hoist_metric, values};

/// Scan budget for multi-line objects, as a multiple of the output's length.
const SCAN_PASSES_MAX: usize = 8;
/// Maximum length of a line excerpt in messages.
pub(super) const EXCERPT_MAX: usize = 60;
#[doc(hidden)]
pub const LIST_ERROR: &str = "it is a list; wrap it in an object";
#[doc(hidden)]
pub const LEADING_TEXT_ERROR: &str =
    "there is text before the opening brace; print the object on its own line";

/// The last object in a program's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrailingObject {
    /// A valid object.
    Object(Object),
    /// Text that resembles an object, with the reason it could not be parsed.
    Invalid(String),
    /// The output has no object.
    None,
}

/// Returns the last object. JSON takes precedence over later Python dicts, unless the last dict has
/// all the JSON object's fields: it is then the same record, printed again with `None` or `True` in
/// it.
pub fn last_object(output: &[u8]) -> TrailingObject {
    last_object_for(output, None)
}

/// Like [`last_object`], but a later Python dict that contains `metric` takes precedence over JSON.
pub fn last_object_for(output: &[u8], metric: Option<&str>) -> TrailingObject {
    let has_metric = |found: &Object| {
        metric.is_some_and(|name| {
            get(&values(&hoist_metric(found.text.clone(), name)), name).is_some()
        })
    };
    let mut python: Option<Object> = None;
    let mut broken = None;
    let mut very_last = None;
    let accept = |found: Object, very_last: Option<Result<Object, String>>| {
        let skip_reason = match very_last {
            Some(Ok(last)) if last.text != found.text => Some(format!(
                "the last object is a Python dict, and JSON takes precedence: {}",
                &last.text[..last.text.floor_char_boundary(EXCERPT_MAX)]
            )),
            Some(Err(why)) => Some(format!(
                "the last line that looks like an object is not valid: {why}"
            )),
            _ => None,
        };
        TrailingObject::Object(Object {
            skip_reason,
            ..found
        })
    };
    for found in Objects::of(output, metric) {
        very_last.get_or_insert_with(|| found.clone());
        match found {
            Ok(found) if found.is_json => {
                let has_all_fields = |later: &Object| {
                    let later: BTreeSet<String> = values(&later.text)
                        .into_iter()
                        .map(|(name, _)| name)
                        .collect();
                    values(&found.text)
                        .iter()
                        .all(|(name, _)| later.contains(name))
                };
                return accept(python.filter(has_all_fields).unwrap_or(found), very_last);
            }
            Ok(found) if has_metric(&found) => return accept(python.unwrap_or(found), very_last),
            Ok(found) => drop(python.get_or_insert(found)),
            Err(line) => drop(broken.get_or_insert(line)),
        }
    }
    match (python, broken) {
        (Some(found), _) => accept(found, very_last),
        (None, Some(line)) => TrailingObject::Invalid(line),
        (None, None) if ends_unclosed(output) => {
            TrailingObject::Invalid("it is incomplete".to_owned())
        }
        (None, None) => TrailingObject::None,
    }
}

/// Whether the last line opens an object without closing it.
fn ends_unclosed(output: &[u8]) -> bool {
    let output = output.trim_ascii_end();
    let line = &output[start_of_line(output, output.len())..];
    line.starts_with(b"{\"") && !line.contains(&b'}')
}

/// Returns an excerpt of the last line that mixes an object with other text, unless a standalone object follows it.
pub fn embedded_object_line(output: &[u8]) -> Option<String> {
    let lines = output.rsplit(|b| matches!(b, b'\n' | b'\r'));
    let line = lines.take(100).find(|line| line.contains(&b'}'))?;
    let line = std::str::from_utf8(line).ok()?.trim();
    // This is the last line of a multi-line object.
    if line.starts_with(['"', '\'', ',']) || line.ends_with([']', ',']) {
        return None;
    }
    let end = line.rfind('}')?;
    let start = match find_opening_bracket(&line.as_bytes()[..=end], &mut line.len()) {
        Some(OpeningBracket::At(start)) => start,
        _ => line.find('{')?,
    };
    let object = line.get(start..=end)?;
    let is_embedded =
        object.len() < line.len() && object.contains(':') && object::parse(object).is_ok();
    let is_standalone = matches!(
        last_object(line.as_bytes()),
        TrailingObject::Object(_) | TrailingObject::Invalid(_)
    );
    (is_embedded && !is_standalone).then(|| line.chars().take(EXCERPT_MAX).collect())
}

/// The value of a field, as JSON, in the last object that has it.
pub fn last_with(output: &[u8], field: &str) -> Option<String> {
    let mut objects = Objects::of(output, Some(field)).filter_map(Result::ok);
    objects
        .find_map(|found| get(&values(&hoist_metric(found.text, field)), field).map(str::to_owned))
}

/// Maximum length in bytes of a value copied from an earlier object.
const MERGED_VALUE_MAX: usize = 256;

/// Completes a result that lacks `metric` by merging in short fields from earlier objects, back to
/// the last one with the metric. The latest value of each field wins.
pub fn with_metric(result: &str, output: &[u8], metric: &str) -> Option<String> {
    let mut all = values(result);
    let mut known: BTreeSet<String> = all.iter().map(|(name, _)| name.clone()).collect();
    for found in Objects::of(output, Some(metric)).filter_map(Result::ok) {
        for (name, value) in values(&hoist_metric(found.text, metric)) {
            let fits = value.len() <= MERGED_VALUE_MAX && all.len() < 64;
            if (fits || name == metric) && known.insert(name.clone()) {
                all.push((name, value));
            }
        }
        if known.contains(metric) {
            return Some(crate::values::object(&all));
        }
    }
    None
}

/// Iterates backwards over the objects in the output. Yields a parse error for text that only resembles an object.
struct Objects<'a> {
    output: &'a [u8],
    /// A field to extract even if the rest of its object is invalid.
    metric: Option<&'a str>,
    /// End offset of the part not yet scanned.
    end: usize,
    /// Remaining scan budget for multi-line objects, in bytes.
    scan_budget: usize,
    is_complete: bool,
}

impl<'a> Objects<'a> {
    fn of(output: &'a [u8], metric: Option<&'a str>) -> Self {
        Self {
            output,
            metric,
            end: output.len(),
            scan_budget: output.len().saturating_mul(SCAN_PASSES_MAX),
            is_complete: true,
        }
    }

    /// Parses multi-line JSON that ends on this line, and skips past it so that nested objects are not yielded.
    fn multiline_json(&mut self, from: usize, end: usize) -> Option<Result<Object, String>> {
        let text = &self.output[..from + self.output[from..end].trim_ascii_end().len()];
        let start = match find_opening_bracket(text, &mut self.scan_budget)? {
            OpeningBracket::At(start) => Some(start).filter(|start| *start < from)?,
            OpeningBracket::Before => {
                self.is_complete = false;
                return None;
            }
        };
        let first = start_of_line(text, start);
        let found = if text[start] == b'[' {
            text[start..]
                .contains(&b'{')
                .then(|| Err(LIST_ERROR.to_owned()))?
        } else {
            let found = object::parse(&String::from_utf8_lossy(&text[start..])).ok()?;
            if found.text == "{}" {
                // This is a code block: no serialiser prints an empty object across lines.
                return None;
            }
            let line = text[first..=start].trim_ascii_start();
            match object_offset(line) == Some(line.len() - 1) {
                true => Ok(Object {
                    is_complete: self.is_complete,
                    ..found
                }),
                false => Err(LEADING_TEXT_ERROR.to_owned()),
            }
        };
        self.end = first.saturating_sub(1);
        Some(found)
    }
}

impl Iterator for Objects<'_> {
    type Item = Result<Object, String>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.end > 0 {
            let (output, end) = (self.output, self.end);
            let from = start_of_line(output, end);
            self.end = from.saturating_sub(1);
            let end = from + without_reset(&output[from..end]).len();
            let line = output[from..end].trim_ascii();
            if let Some(found) = self.multiline_json(from, end) {
                return Some(found);
            }
            if line == b"]"
                && output[from] == b']'
                && output[..from].trim_ascii_end().ends_with(b"}")
            {
                match block_start(output, from, b"[") {
                    Some(start) => {
                        self.end = start.saturating_sub(1);
                        return Some(Err(LIST_ERROR.to_owned()));
                    }
                    None => self.is_complete = false,
                }
            }
            // `pprint` indents the last line of a wrapped list.
            let is_folded = output.get(from) == Some(&b' ')
                && (line.starts_with(b"{'") || line.starts_with(b"'"));
            if (line.starts_with(b"[{") || is_folded) && line.ends_with(b"}]") {
                return Some(Err(LIST_ERROR.to_owned()));
            }
            if let Some(text) = printed_by_r(line) {
                return Some(object::parse(&text).map_err(|at| syntax_error(&text, at)));
            }
            if !line.ends_with(b"}") {
                continue;
            }
            // Skip the objects nested in it too.
            if let Some(start) = labelled_object_start(output, from).filter(|_| line == b"}") {
                self.end = start.saturating_sub(1);
                return Some(Err(LEADING_TEXT_ERROR.to_owned()));
            }
            let candidate = match object_offset(line) {
                Some(skip) => Some(&line[skip..]),
                None => multiline_start(output, from, &mut self.scan_budget)
                    .map(|start| output[start..end].trim_ascii()),
            };
            // An unmatched closing brace means that the object starts before the captured output.
            self.is_complete &= candidate.is_some() || line != b"}";
            let text = candidate.map(String::from_utf8_lossy);
            match text.as_deref().map(|text| (text, object::parse(text))) {
                Some((text, Ok(found))) if found.text == "{}" && text.contains('\n') => {}
                Some((_, Ok(found))) => {
                    let is_complete = self.is_complete || !found.is_json;
                    return Some(Ok(Object {
                        is_complete,
                        ..found
                    }));
                }
                Some((text, Err(at))) if text.contains(':') => {
                    let salvaged = self.metric.and_then(|metric| salvage_metric(text, metric));
                    return Some(salvaged.ok_or_else(|| syntax_error(text, at)));
                }
                _ => {}
            }
        }
        None
    }
}

/// The text that R's `print` shows in quotes, if it looks like an object: `[1] "{\"m\": 0.5}"`.
fn printed_by_r(line: &[u8]) -> Option<String> {
    let quoted = line
        .strip_prefix(b"[1] ")
        .filter(|text| text.starts_with(b"\"{") && text.ends_with(b"}\""))?;
    serde_json::from_slice(quoted)
        .ok()
        .filter(|text: &String| text.contains(':'))
}

/// Extracts only the metric from an invalid object, so that an earlier value is not used in its
/// place. A non-numeric value is kept as a string.
fn salvage_metric(text: &str, metric: &str) -> Option<Object> {
    let names = ['"', '\''].map(|quote| format!("{quote}{metric}{quote}:"));
    // The first line is a complete object, followed by unrelated text with a brace.
    if text
        .split_once('\n')
        .is_some_and(|(first, _)| first.trim_end().ends_with('}'))
    {
        return None;
    }
    let (before, after) = names.iter().find_map(|name| text.split_once(name))?;
    if before.matches('{').count() != before.matches('}').count() + 1 {
        return None;
    }
    let value = after.split([',', '}']).next()?.trim();
    // `0,5` uses a decimal comma and must not be read as 0.
    let rest = after.trim_start()[value.len()..].trim_start_matches([',', ' ', '\n']);
    let is_full_number = !rest.starts_with(|c: char| c.is_ascii_digit());
    let number = value
        .parse()
        .ok()
        .and_then(serde_json::Number::from_f64)
        .filter(|_| is_full_number);
    let raw_text = || {
        after
            .split(['}', '"', '\''])
            .next()
            .unwrap_or_default()
            .trim()
            .trim_end_matches(',')
            .chars()
            .take(EXCERPT_MAX)
            .collect::<String>()
    };
    let value = number.map_or_else(|| raw_text().into(), serde_json::Value::Number);
    Some(Object {
        skip_reason: None,
        text: serde_json::json!({ metric: value }).to_string(),
        is_json: false,
        is_complete: true,
    })
}

/// Strips a trailing ANSI colour reset.
pub(super) fn without_reset(line: &[u8]) -> &[u8] {
    let text = line.trim_ascii_end();
    let ends = [&b"\x1b[0m"[..], b"\x1b[m", b"\x1b[39m"];
    ends.iter()
        .find_map(|end| text.strip_suffix(*end))
        .unwrap_or(line)
}

/// Returns the start of the object that closes at `last`, if its first line has a label, as in `Result: {`.
fn labelled_object_start(output: &[u8], last: usize) -> Option<usize> {
    let start = (output[last] == b'}').then(|| block_start(output, last, b"{"))??;
    let block = &output[start..last];
    let first = block.iter().position(|b| matches!(b, b'\n' | b'\r'))?;
    let has_field = block[first..].trim_ascii_start().starts_with(b"\"");
    (has_field && block[0] != b'{').then_some(start)
}

/// Returns the start of the line that opens the indented block closed at `last`, if that line ends with `opening`.
fn block_start(output: &[u8], mut last: usize, opening: &[u8]) -> Option<usize> {
    loop {
        let end = last.checked_sub(1)?;
        last = start_of_line(output, end);
        if !output[last].is_ascii_whitespace() {
            return output[last..end].ends_with(opening).then_some(last);
        }
    }
}

/// Returns the start of the line that ends at `end`. Carriage returns, as used by progress bars, also separate lines.
fn start_of_line(output: &[u8], end: usize) -> usize {
    let newline = output[..end]
        .iter()
        .rposition(|b| matches!(b, b'\n' | b'\r'));
    newline.map_or(0, |at| at + 1)
}

/// Returns the offset of an object in a line, if only a progress bar or ANSI escape sequences precede it.
pub(super) fn object_offset(line: &[u8]) -> Option<usize> {
    let mut at = 0;
    while line[at..].starts_with(b"\x1b[") {
        at += 2 + line[at + 2..].iter().position(u8::is_ascii_alphabetic)? + 1;
    }
    let open = at + line[at..].iter().position(|b| *b == b'{')?;
    // Progress bars print no newline, so the next output shares their line. Recognise tqdm, Keras and custom bars.
    let before = String::from_utf8_lossy(&line[at..open]);
    let is_bar = ["%|", "it/s", "s/it", "s/step", "ETA:"]
        .iter()
        .any(|mark| before.contains(mark));
    (open == at || before == "\u{feff}" || is_bar || before.ends_with('%')).then_some(open)
}

/// Returns the start of the object whose last line starts at `last`: the nearest earlier line that
/// opens an object and is indented no deeper.
fn multiline_start(output: &[u8], last: usize, scan_budget: &mut usize) -> Option<usize> {
    let indented = |from: usize| {
        output[from..]
            .iter()
            .take_while(|b| **b == b' ' || **b == b'\t')
            .count()
    };
    let depth = indented(last);
    let mut end = last.saturating_sub(1);
    while end > 0 {
        let from = start_of_line(output, end);
        *scan_budget = scan_budget.checked_sub(end - from + 1)?;
        let indent = indented(from);
        if indent <= depth && output.get(from + indent) == Some(&b'{') {
            return Some(from);
        }
        end = from.saturating_sub(1);
    }
    None
}

fn syntax_error(text: &str, at: usize) -> String {
    let rest = text.get(at..).unwrap_or_default();
    let excerpt: String = rest.chars().take(EXCERPT_MAX).collect();
    match excerpt.is_empty() {
        true => "it is incomplete".to_owned(),
        false if text.starts_with("{'") => {
            format!("invalid syntax at: {excerpt}; print it with json.dumps(…, default=str)")
        }
        false => format!("invalid syntax at: {excerpt}"),
    }
}
