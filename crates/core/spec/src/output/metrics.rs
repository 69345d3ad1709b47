//! Extracts a metric from a running task's output.

use serde_json::Value;

use super::{LINE_MAX, METRIC_LINE_MAX, Object, number, object};

/// One report of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricPoint {
    /// Its number among the lines that have the metric, from 1.
    pub step: u32,
    /// Its value; NaN where the program printed that, or an infinity.
    pub value: f64,
    /// The line, as JSON.
    pub line: String,
}

/// Finds a metric in standard output as it comes, in chunks of any size. Holds at most one line, or one object on several.
#[derive(Debug)]
pub struct MetricScanner {
    metric: String,
    line: Vec<u8>,
    /// The lines so far of an object that has several, and how many of its braces are open.
    begun: Option<(String, isize)>,
    /// Inside of a line that is too long.
    skipping: bool,
    steps: u32,
    /// Whether the last line with the metric had `null` for it.
    is_in_gap: bool,
    /// Whether a number has ever followed such a line.
    has_gaps: bool,
}

impl MetricScanner {
    /// A scanner for a field of the JSON lines.
    pub fn new(metric: impl Into<String>) -> Self {
        Self {
            metric: metric.into(),
            line: Vec::new(),
            begun: None,
            skipping: false,
            steps: 0,
            is_in_gap: false,
            has_gaps: false,
        }
    }

    /// Takes a chunk, and gives what the lines that it completes report.
    pub fn feed(&mut self, chunk: &[u8]) -> Vec<MetricPoint> {
        let mut found = Vec::new();
        let mut parts = chunk.split(|b| *b == b'\n').peekable();
        while let Some(part) = parts.next() {
            self.append(part);
            if parts.peek().is_some() {
                found.extend(self.end_line());
            }
        }
        found
    }

    /// Takes the last line, if the output ended without its end.
    pub fn finish(&mut self) -> Option<MetricPoint> {
        self.end_line()
    }

    fn append(&mut self, part: &[u8]) {
        if self.skipping {
            return;
        }
        if self.line.len() + part.len() > LINE_MAX {
            self.skipping = true;
            self.line = Vec::new();
        } else {
            self.line.extend_from_slice(part);
        }
    }

    fn end_line(&mut self) -> Option<MetricPoint> {
        let line = std::mem::take(&mut self.line);
        if std::mem::take(&mut self.skipping) {
            self.begun = None;
            return None;
        }
        let text = String::from_utf8_lossy(super::find::without_reset(&line));
        let text = text.rsplit('\r').find(|part| !part.trim().is_empty())?;
        let (text, read) = self.object_that_ends_with(text)?;
        self.point_of(&text, read)
    }

    /// The further lines of an object are indented, but for one that closes it.
    fn object_that_ends_with(&mut self, line: &str) -> Option<(String, Object)> {
        let count = |brace| line.matches(brace).count().cast_signed();
        let opens = count('{') - count('}');
        let goes_on = |(text, _): &(String, isize)| {
            line.starts_with([' ', '\t', '}', ']']) && text.len() + line.len() <= LINE_MAX
        };
        let (text, open) = match self.begun.take().filter(goes_on) {
            Some((text, open)) => (text + "\n" + line.trim_end(), open + opens),
            None => {
                let line = line.trim();
                let line = &line[super::find::begins_object(line.as_bytes())?..];
                if let Ok(read) = object::read(line) {
                    return Some((line.to_owned(), read));
                }
                (line.to_owned(), opens)
            }
        };
        if open > 0 {
            self.begun = Some((text, open));
            return None;
        }
        let read = object::read(&text).ok()?;
        Some((text, read))
    }

    fn point_of(&mut self, text: &str, mut read: Object) -> Option<MetricPoint> {
        read.text = crate::values::lifted(read.text, &self.metric);
        let object: Value = serde_json::from_str(&read.text).ok()?;
        let is_null = object.get(&self.metric)?.is_null();
        let value = number(&object, &self.metric);
        let value = value.or_else(|| has_diverged(text, &self.metric).then_some(f64::NAN));
        self.has_gaps |= self.is_in_gap && value.is_some();
        self.is_in_gap = is_null && value.is_none();
        let value = value?;
        self.steps = self.steps.saturating_add(1);
        let line = match read.text.len() > METRIC_LINE_MAX {
            true => serde_json::json!({ &*self.metric: value }).to_string(),
            false => read.text,
        };
        Some(MetricPoint {
            step: self.steps,
            value,
            line,
        })
    }
}

/// A result with the last number of a metric, where the output ends with `null` for it and has shown before that this means "not measured".
/// Without that sign it may be a NaN, which JavaScript and Rust write so.
pub fn with_last_measured(result: &str, output: &[u8], metric: &str) -> Option<String> {
    let mut scanner = MetricScanner::new(metric);
    let last = output
        .chunks(1 << 16)
        .fold(None, |last, chunk| scanner.feed(chunk).pop().or(last));
    let last = scanner.finish().or(last)?;
    let value = serde_json::Number::from_f64(last.value)
        .filter(|_| scanner.is_in_gap && scanner.has_gaps)?;
    let mut all = crate::values::values(result);
    all.iter_mut().find(|(name, _)| name == metric)?.1 = value.to_string();
    Some(crate::values::object(&all))
}

/// Whether a metric is no number because it has left the numbers, and not because the line has none for it.
fn has_diverged<'a>(line: &'a str, metric: &str) -> bool {
    let behind = |text: &'a str, name: &str| {
        let names = ['"', '\''].map(|quote| format!("{quote}{name}{quote}"));
        names.iter().find_map(|name| Some(text.split_once(name)?.1))
    };
    let after = behind(line, metric).or_else(|| metric.split('.').try_fold(line, behind));
    let value = after.and_then(|rest| rest.split([',', '}']).next());
    let value = value.unwrap_or_default().to_ascii_lowercase();
    value.contains("nan") || value.contains("inf")
}
