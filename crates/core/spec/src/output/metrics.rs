//! A metric in what a task prints while it runs.

use serde_json::Value;

use super::{LINE_MAX, METRIC_LINE_MAX, number, object};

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

/// Finds a metric in standard output as it comes, in chunks of any size. Holds at most one line.
#[derive(Debug)]
pub struct MetricScanner {
    metric: String,
    line: Vec<u8>,
    /// Inside of a line that is too long.
    skipping: bool,
    steps: u32,
}

impl MetricScanner {
    /// A scanner for a field of the JSON lines.
    pub fn new(metric: impl Into<String>) -> Self {
        Self {
            metric: metric.into(),
            line: Vec::new(),
            skipping: false,
            steps: 0,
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
            return None;
        }
        let text = String::from_utf8_lossy(&line);
        let text = text.rsplit('\r').find(|part| !part.trim().is_empty())?;
        let text = text.trim();
        let text = &text[super::find::begins_object(text.as_bytes())?..];
        let mut read = object::read(text).ok()?;
        read.text = crate::values::lifted(read.text, &self.metric);
        let object: Value = serde_json::from_str(&read.text).ok()?;
        object.get(&self.metric)?;
        let value = number(&object, &self.metric);
        let value = value.or_else(|| has_diverged(text, &self.metric).then_some(f64::NAN))?;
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

/// Whether a metric is no number because it has left the numbers, and not because the line has none for it.
fn has_diverged(line: &str, metric: &str) -> bool {
    let names = ['"', '\''].map(|quote| format!("{quote}{metric}{quote}"));
    let after = names.iter().find_map(|name| line.split_once(name));
    let value = after.and_then(|(_, rest)| rest.split([',', '}']).next());
    let value = value.unwrap_or_default().to_ascii_lowercase();
    value.contains("nan") || value.contains("inf")
}
