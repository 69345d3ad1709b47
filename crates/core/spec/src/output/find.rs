//! Finds the last object in a program's output, even if it follows a progress bar, spans lines or precedes a long log.

use std::collections::BTreeSet;

use super::brackets::{OpeningBracket, opening};
use super::object::{self, Object};
use crate::values::{get, hoist_metric, values};

/// How often the bytes of an output may be gone over for objects on several lines.
const WALKS: usize = 8;
/// Most of a line that is shown to people.
pub(super) const SHOWN: usize = 60;
#[doc(hidden)]
pub const A_LIST: &str = "it is a list; wrap it in an object";
#[doc(hidden)]
pub const BEHIND_TEXT: &str =
    "there is text before the opening brace; print the object on its own line";

/// What an output ends with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrailingObject {
    /// An object.
    Object(Object),
    /// Something that looks like one: what of it cannot be read.
    Broken(String),
    /// None of these.
    None,
}

/// The last object; one that is written as JSON comes before those that only Python reads, unless the last of those has all its fields:
/// that is the same line, printed again with `None` or `True` in it.
pub fn last_object(output: &[u8]) -> TrailingObject {
    last_object_for(output, None)
}

/// The same for a beam: no JSON comes before a later object of Python's that has the metric.
pub fn last_object_for(output: &[u8], metric: Option<&str>) -> TrailingObject {
    let has_metric = |found: &Object| {
        metric.is_some_and(|name| {
            get(&values(&hoist_metric(found.text.clone(), name)), name).is_some()
        })
    };
    let mut python: Option<Object> = None;
    let mut broken = None;
    let mut very_last = None;
    let taken = |found: Object, very_last: Option<Result<Object, String>>| {
        let passed_over = match very_last {
            Some(Ok(last)) if last.text != found.text => Some(format!(
                "the last object is a Python dict, and JSON takes precedence: {}",
                &last.text[..last.text.floor_char_boundary(SHOWN)]
            )),
            Some(Err(why)) => Some(format!(
                "the last line that looks like an object is not valid: {why}"
            )),
            _ => None,
        };
        TrailingObject::Object(Object {
            passed_over,
            ..found
        })
    };
    for found in Objects::of(output, metric) {
        very_last.get_or_insert_with(|| found.clone());
        match found {
            Ok(found) if found.is_json => {
                let is_again = |later: &Object| {
                    let later: BTreeSet<String> = values(&later.text)
                        .into_iter()
                        .map(|(name, _)| name)
                        .collect();
                    values(&found.text)
                        .iter()
                        .all(|(name, _)| later.contains(name))
                };
                return taken(python.filter(is_again).unwrap_or(found), very_last);
            }
            Ok(found) if has_metric(&found) => return taken(python.unwrap_or(found), very_last),
            Ok(found) => drop(python.get_or_insert(found)),
            Err(line) => drop(broken.get_or_insert(line)),
        }
    }
    match (python, broken) {
        (Some(found), _) => taken(found, very_last),
        (None, Some(line)) => TrailingObject::Broken(line),
        (None, None) if ends_unclosed(output) => {
            TrailingObject::Broken("it is incomplete".to_owned())
        }
        (None, None) => TrailingObject::None,
    }
}

/// Whether the last line begins an object and closes nothing.
fn ends_unclosed(output: &[u8]) -> bool {
    let output = output.trim_ascii_end();
    let line = &output[start_of_line(output, output.len())..];
    line.starts_with(b"{\"") && !line.contains(&b'}')
}

/// The last line after an output's last object in which one stands beside other text.
pub fn object_beside_text(output: &[u8]) -> Option<String> {
    let lines = output.rsplit(|b| matches!(b, b'\n' | b'\r'));
    let line = lines.take(100).find(|line| line.contains(&b'}'))?;
    let line = std::str::from_utf8(line).ok()?.trim();
    // The end of an object of several lines.
    if line.starts_with(['"', '\'', ',']) || line.ends_with([']', ',']) {
        return None;
    }
    let end = line.rfind('}')?;
    let start = match opening(&line.as_bytes()[..=end], &mut line.len()) {
        Some(OpeningBracket::At(start)) => start,
        _ => line.find('{')?,
    };
    let object = line.get(start..=end)?;
    let is_beside =
        object.len() < line.len() && object.contains(':') && object::read(object).is_ok();
    let is_own = matches!(
        last_object(line.as_bytes()),
        TrailingObject::Object(_) | TrailingObject::Broken(_)
    );
    (is_beside && !is_own).then(|| line.chars().take(SHOWN).collect())
}

/// The value of a field, as JSON, in the last object that has it.
pub fn last_with(output: &[u8], field: &str) -> Option<String> {
    let mut objects = Objects::of(output, Some(field)).filter_map(Result::ok);
    objects
        .find_map(|found| get(&values(&hoist_metric(found.text, field)), field).map(str::to_owned))
}

/// Longest value that is taken over from an earlier object.
const CARRIED_MAX: usize = 256;

/// A result that lacks a metric, with the short fields of the objects from the last one on that has it: of each the last value.
pub fn with_metric(result: &str, output: &[u8], metric: &str) -> Option<String> {
    let mut all = values(result);
    let mut known: BTreeSet<String> = all.iter().map(|(name, _)| name.clone()).collect();
    for found in Objects::of(output, Some(metric)).filter_map(Result::ok) {
        for (name, value) in values(&hoist_metric(found.text, metric)) {
            let fits = value.len() <= CARRIED_MAX && all.len() < 64;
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

/// Everything in an output that is an object or looks like one, the last first; of the latter what of it cannot be read.
struct Objects<'a> {
    output: &'a [u8],
    /// The field that counts also where the rest of its object cannot be read.
    metric: Option<&'a str>,
    /// What is above has not been looked at.
    end: usize,
    /// How many bytes may still be gone over for objects on several lines.
    left: usize,
    is_whole: bool,
}

impl<'a> Objects<'a> {
    fn of(output: &'a [u8], metric: Option<&'a str>) -> Self {
        Self {
            output,
            metric,
            end: output.len(),
            left: output.len().saturating_mul(WALKS),
            is_whole: true,
        }
    }

    /// The JSON that ends with this line and begins above it. Nothing in it is looked at by itself afterwards.
    fn json_over_lines(&mut self, from: usize, end: usize) -> Option<Result<Object, String>> {
        let text = &self.output[..from + self.output[from..end].trim_ascii_end().len()];
        let start = match opening(text, &mut self.left)? {
            OpeningBracket::At(start) => Some(start).filter(|start| *start < from)?,
            OpeningBracket::Before => {
                self.is_whole = false;
                return None;
            }
        };
        let first = start_of_line(text, start);
        let found = if text[start] == b'[' {
            text[start..]
                .contains(&b'{')
                .then(|| Err(A_LIST.to_owned()))?
        } else {
            let found = object::read(&String::from_utf8_lossy(&text[start..])).ok()?;
            if found.text == "{}" {
                // A block of a program: nothing prints an empty object so.
                return None;
            }
            let line = text[first..=start].trim_ascii_start();
            match begins_object(line) == Some(line.len() - 1) {
                true => Ok(Object {
                    is_whole: self.is_whole,
                    ..found
                }),
                false => Err(BEHIND_TEXT.to_owned()),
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
            if let Some(found) = self.json_over_lines(from, end) {
                return Some(found);
            }
            if line == b"]"
                && output[from] == b']'
                && output[..from].trim_ascii_end().ends_with(b"}")
            {
                match block_start(output, from, b"[") {
                    Some(start) => {
                        self.end = start.saturating_sub(1);
                        return Some(Err(A_LIST.to_owned()));
                    }
                    None => self.is_whole = false,
                }
            }
            // The last line of one that `pprint` has folded is indented.
            let is_folded = output.get(from) == Some(&b' ')
                && (line.starts_with(b"{'") || line.starts_with(b"'"));
            if (line.starts_with(b"[{") || is_folded) && line.ends_with(b"}]") {
                return Some(Err(A_LIST.to_owned()));
            }
            if let Some(text) = printed_by_r(line) {
                return Some(object::read(&text).map_err(|at| shown(&text, at)));
            }
            if !line.ends_with(b"}") {
                continue;
            }
            // Nothing in it is the result either.
            if let Some(start) = start_behind_text(output, from).filter(|_| line == b"}") {
                self.end = start.saturating_sub(1);
                return Some(Err(BEHIND_TEXT.to_owned()));
            }
            let whole = match begins_object(line) {
                Some(skip) => Some(&line[skip..]),
                None => over_lines(output, from, &mut self.left)
                    .map(|start| output[start..end].trim_ascii()),
            };
            // What closes here was opened further up than this output goes.
            self.is_whole &= whole.is_some() || line != b"}";
            let text = whole.map(String::from_utf8_lossy);
            match text.as_deref().map(|text| (text, object::read(text))) {
                Some((text, Ok(found))) if found.text == "{}" && text.contains('\n') => {}
                Some((_, Ok(found))) => {
                    let is_whole = self.is_whole || !found.is_json;
                    return Some(Ok(Object { is_whole, ..found }));
                }
                Some((text, Err(at))) if text.contains(':') => {
                    let alone = self.metric.and_then(|metric| metric_alone(text, metric));
                    return Some(alone.ok_or_else(|| shown(text, at)));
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

/// An object with only the metric of one that cannot be read, as a text if it is no number: an earlier value must not stand in for it.
fn metric_alone(text: &str, metric: &str) -> Option<Object> {
    let names = ['"', '\''].map(|quote| format!("{quote}{metric}{quote}:"));
    // That is an object of its own, and other text with a brace came after it.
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
    // `0,5` is a number of another language, and not 0.
    let rest = after.trim_start()[value.len()..].trim_start_matches([',', ' ', '\n']);
    let is_whole = !rest.starts_with(|c: char| c.is_ascii_digit());
    let number = value
        .parse()
        .ok()
        .and_then(serde_json::Number::from_f64)
        .filter(|_| is_whole);
    let written = || {
        after
            .split(['}', '"', '\''])
            .next()
            .unwrap_or_default()
            .trim()
            .trim_end_matches(',')
            .chars()
            .take(SHOWN)
            .collect::<String>()
    };
    let value = number.map_or_else(|| written().into(), serde_json::Value::Number);
    Some(Object {
        passed_over: None,
        text: serde_json::json!({ metric: value }).to_string(),
        is_json: false,
        is_whole: true,
    })
}

/// A line without what ends its colour on a terminal.
pub(super) fn without_reset(line: &[u8]) -> &[u8] {
    let text = line.trim_ascii_end();
    let ends = [&b"\x1b[0m"[..], b"\x1b[m", b"\x1b[39m"];
    ends.iter()
        .find_map(|end| text.strip_suffix(*end))
        .unwrap_or(line)
}

/// Where the first line is of an object that is closed at `last`, if that has a label, as in `Result: {`.
fn start_behind_text(output: &[u8], last: usize) -> Option<usize> {
    let start = (output[last] == b'}').then(|| block_start(output, last, b"{"))??;
    let block = &output[start..last];
    let first = block.iter().position(|b| matches!(b, b'\n' | b'\r'))?;
    let has_field = block[first..].trim_ascii_start().starts_with(b"\"");
    (has_field && block[0] != b'{').then_some(start)
}

/// Where the line begins that ends with `opening` and whose block, indented, is closed at `last`.
fn block_start(output: &[u8], mut last: usize, opening: &[u8]) -> Option<usize> {
    loop {
        let end = last.checked_sub(1)?;
        last = start_of_line(output, end);
        if !output[last].is_ascii_whitespace() {
            return output[last..end].ends_with(opening).then_some(last);
        }
    }
}

/// Where the line begins that ends here. A progress bar writes its lines over each other.
fn start_of_line(output: &[u8], end: usize) -> usize {
    let newline = output[..end]
        .iter()
        .rposition(|b| matches!(b, b'\n' | b'\r'));
    newline.map_or(0, |at| at + 1)
}

/// Where in a line an object begins, behind nothing but a progress bar, or what moves a terminal's cursor.
pub(super) fn begins_object(line: &[u8]) -> Option<usize> {
    let mut at = 0;
    while line[at..].starts_with(b"\x1b[") {
        at += 2 + line[at + 2..].iter().position(u8::is_ascii_alphabetic)? + 1;
    }
    let open = at + line[at..].iter().position(|b| *b == b'{')?;
    // A bar ends no line, so what is printed next stands right behind it. These are of tqdm and Keras, or made by hand.
    let before = String::from_utf8_lossy(&line[at..open]);
    let is_bar = ["%|", "it/s", "s/it", "s/step", "ETA:"]
        .iter()
        .any(|mark| before.contains(mark));
    (open == at || before == "\u{feff}" || is_bar || before.ends_with('%')).then_some(open)
}

/// Where the object begins whose last line begins here: at the nearest line that opens one and is indented no deeper.
fn over_lines(output: &[u8], last: usize, left: &mut usize) -> Option<usize> {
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
        *left = left.checked_sub(end - from + 1)?;
        let indent = indented(from);
        if indent <= depth && output.get(from + indent) == Some(&b'{') {
            return Some(from);
        }
        end = from.saturating_sub(1);
    }
    None
}

fn shown(text: &str, at: usize) -> String {
    let rest = text.get(at..).unwrap_or_default();
    let some: String = rest.chars().take(SHOWN).collect();
    match some.is_empty() {
        true => "it is incomplete".to_owned(),
        false if text.starts_with("{'") => {
            format!("invalid syntax at: {some}; print it with json.dumps(…, default=str)")
        }
        false => format!("invalid syntax at: {some}"),
    }
}
