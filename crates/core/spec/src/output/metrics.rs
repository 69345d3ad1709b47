//! Extracts a metric from a running task's output.

use serde_json::Value;

use super::pattern::captured_json;
use super::{LINE_MAX, METRIC_LINE_MAX, MetricPattern, Object, number, object};

/// One report of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricPoint {
    /// The 1-based position among the lines that report the metric.
    pub step: u32,
    /// The value, or NaN if the program printed NaN or an infinity.
    pub value: f64,
    /// The line, as JSON.
    pub line: String,
}

/// Scans standard output for a metric, in chunks of any size. Buffers at most one line or one multi-line object.
#[derive(Clone, Debug)]
pub struct MetricScanner {
    metric: String,
    /// If set, its matches report the metric instead of JSON lines.
    pattern: Option<MetricPattern>,
    line: Vec<u8>,
    /// The text of an unfinished multi-line object, and its number of unclosed braces.
    partial_object: Option<(String, isize)>,
    /// Whether the current line is too long and is being skipped.
    skipping: bool,
    steps: u32,
    /// Whether the last line with the metric had `null` for it.
    is_in_gap: bool,
    /// Whether a number has ever followed a `null` value.
    has_gaps: bool,
}

impl MetricScanner {
    /// A scanner for a field of the JSON lines.
    pub fn new(metric: impl Into<String>) -> Self {
        Self {
            metric: metric.into(),
            pattern: None,
            line: Vec::new(),
            partial_object: None,
            skipping: false,
            steps: 0,
            is_in_gap: false,
            has_gaps: false,
        }
    }

    /// Reads the metric with a pattern, if there is one.
    pub fn with_pattern(self, pattern: Option<MetricPattern>) -> Self {
        Self { pattern, ..self }
    }

    /// Consumes a chunk and returns the metrics of the lines that it completes.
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

    /// Processes a final line that has no trailing newline.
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
            self.partial_object = None;
            return None;
        }
        if let Some(pattern) = &self.pattern {
            let captured = pattern.last_match(&line)?;
            return self.captured_point(&captured);
        }
        let text = String::from_utf8_lossy(super::find::without_reset(&line));
        let text = text.rsplit('\r').find(|part| !part.trim().is_empty())?;
        let (text, parsed) = self.complete_object(text)?;
        self.point_of(&text, parsed)
    }

    fn captured_point(&mut self, captured: &str) -> Option<MetricPoint> {
        let is_short = captured.len() <= METRIC_LINE_MAX / 2;
        let value: f64 = captured.parse().ok().filter(|_| is_short)?;
        self.steps = self.steps.saturating_add(1);
        Some(MetricPoint {
            step: self.steps,
            // Adding zero normalises -0 to 0.
            value: if value.is_finite() {
                value + 0.0
            } else {
                f64::NAN
            },
            line: crate::values::object(&[(self.metric.clone(), captured_json(captured))]),
        })
    }

    /// Returns the object that this line completes, if any. Continuation lines must be indented or
    /// start with a closing bracket.
    fn complete_object(&mut self, line: &str) -> Option<(String, Object)> {
        let count = |brace| line.matches(brace).count().cast_signed();
        let depth_change = count('{') - count('}');
        let continues = |(text, _): &(String, isize)| {
            line.starts_with([' ', '\t', '}', ']']) && text.len() + line.len() <= LINE_MAX
        };
        let (text, depth) = match self.partial_object.take().filter(continues) {
            Some((text, depth)) => (text + "\n" + line.trim_end(), depth + depth_change),
            None => {
                let line = line.trim();
                let line = &line[super::find::object_offset(line.as_bytes())?..];
                if let Ok(parsed) = object::parse(line) {
                    return Some((line.to_owned(), parsed));
                }
                (line.to_owned(), depth_change)
            }
        };
        if depth > 0 {
            self.partial_object = Some((text, depth));
            return None;
        }
        let parsed = object::parse(&text).ok()?;
        Some((text, parsed))
    }

    fn point_of(&mut self, text: &str, mut parsed: Object) -> Option<MetricPoint> {
        parsed.text = crate::values::hoist_metric(parsed.text, &self.metric);
        let object: Value = serde_json::from_str(&parsed.text).ok()?;
        let is_null = object.get(&self.metric)?.is_null();
        let value = number(&object, &self.metric);
        let value = value.or_else(|| has_diverged(text, &self.metric).then_some(f64::NAN));
        self.has_gaps |= self.is_in_gap && value.is_some();
        self.is_in_gap = is_null && value.is_none();
        let value = value?;
        self.steps = self.steps.saturating_add(1);
        let line = match parsed.text.len() > METRIC_LINE_MAX {
            true => serde_json::json!({ &*self.metric: value }).to_string(),
            false => parsed.text,
        };
        Some(MetricPoint {
            step: self.steps,
            value,
            line,
        })
    }
}

impl crate::JobSpec {
    /// A scanner for one of a sweep's metrics. `objective.pattern` applies only to the objective.
    pub fn metric_scanner(&self, metric: &str) -> MetricScanner {
        let objective = self.sweep().and_then(|sweep| sweep.objective.as_ref());
        let is_objective = objective.is_some_and(|it| it.metric == metric);
        let pattern = self
            .project
            .metric_pattern
            .as_ref()
            .filter(|_| is_objective);
        MetricScanner::new(metric).with_pattern(pattern.and_then(|it| MetricPattern::new(it).ok()))
    }
}

/// Replaces a final `null` metric in `result` with its last measured value, if earlier output shows
/// that `null` means "not measured". Otherwise it may stand for NaN, which JavaScript and Rust
/// serialise as `null`.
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

/// Whether the line reports the metric as NaN or infinite, as opposed to missing.
fn has_diverged<'a>(line: &'a str, metric: &str) -> bool {
    let after_key = |text: &'a str, name: &str| {
        let names = ['"', '\''].map(|quote| format!("{quote}{name}{quote}"));
        names.iter().find_map(|name| Some(text.split_once(name)?.1))
    };
    let after = after_key(line, metric).or_else(|| metric.split('.').try_fold(line, after_key));
    let value = after.and_then(|rest| rest.split([',', '}']).next());
    let value = value.unwrap_or_default().to_ascii_lowercase();
    value.contains("nan") || value.contains("inf")
}
