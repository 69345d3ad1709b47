//! Extracts sweep metrics from a beam's output and explains why any are missing.

use std::cell::Cell;
use std::path::Path;

use prism_protocol::Stream;
use prism_spec::{MetricScanner, TrailingObject};
use prism_types::{MessageMarker, RunNote, RunReport, StopCause};

use super::{RESULT_MAX, search_tails};
use crate::logs;
use crate::metrics::ExpectedMetrics;

/// If `result` lacks the metric, adds it from the last object in the output that has it.
pub(super) fn add_metric(
    result: &mut String,
    metric: &str,
    bytes: u64,
    read: impl Fn(usize) -> Vec<u8>,
) {
    let value = |text: &str| {
        let mut object = serde_json::from_str::<serde_json::Value>(text).ok()?;
        object.get_mut(metric).map(serde_json::Value::take)
    };
    if value(result).is_none()
        && let Some(merged) = search_tails(bytes, &read, |output| {
            prism_spec::with_metric(result, output, metric)
        })
    {
        *result = merged;
    }
    if value(result).is_some_and(|v| v.is_null())
        && let Some(merged) = search_tails(bytes, &read, |output| {
            prism_spec::with_last_measured(result, output, metric)
        })
    {
        *result = merged;
    }
}

/// The objective's name and the text that `objective.pattern` captured last.
pub(super) fn captured_objective(
    expected: &ExpectedMetrics,
    bytes: u64,
    read: impl Fn(usize) -> Vec<u8>,
) -> Option<(&str, String)> {
    let (metric, pattern) = (expected.objective.as_ref()?, expected.objective_pattern()?);
    let captured = search_tails(bytes, read, |output| pattern.last_match(output))?;
    Some((metric, captured))
}

/// Drops a result's large fields, such as curves and tables. Returns `None` if it is still too large.
pub(super) fn small_fields(result: &str) -> Option<String> {
    let mut fields: serde_json::Map<_, _> = serde_json::from_str(result).ok()?;
    fields.retain(|_, value| value.to_string().len() <= 256);
    serde_json::to_string(&fields)
        .ok()
        .filter(|text| text.len() <= RESULT_MAX)
}

/// Explains why early stopping had no metric to evaluate before the beam finished.
pub(super) fn early_stop_problem(
    expected: &ExpectedMetrics,
    report: &RunReport,
    last: &TrailingObject,
    read: impl Fn(usize) -> Vec<u8>,
) -> Option<String> {
    let first = expected.first_rung?;
    let metric = expected.rule.as_ref().or(expected.objective.as_ref())?;
    let (lines, scanned) = (Cell::new(0), Cell::new(0));
    let pattern = expected
        .objective_pattern()
        .filter(|_| expected.rule.is_none());
    let has_more = |output: &[u8]| {
        let mut scanner = MetricScanner::new(metric).with_pattern(pattern.clone());
        let found = output
            .chunks(1 << 16)
            .fold(None, |last, chunk| scanner.feed(chunk).pop().or(last));
        lines.set(scanner.finish().or(found).map_or(0, |point| point.step));
        scanned.set(output.len() as u64);
        (lines.get() > first).then_some(())
    };
    if search_tails(report.stdout_bytes, read, has_more).is_some() {
        return None;
    }
    let scanned_all = report.cause == StopCause::None && scanned.get() >= report.stdout_bytes;
    match lines.get() {
        // A missing objective is reported by the sweep itself.
        0 => expected.rule.as_ref().map(|rule| missing_metric_message(rule, last)),
        lines => scanned_all.then(|| format!("it finished after {lines} lines with {metric}, but the first rung is at line {first} (`first` counts these lines, not epochs)")),
    }
}

fn missing_metric_message(metric: &str, last: &TrailingObject) -> String {
    let result = match last {
        TrailingObject::Object(found) => serde_json::from_str(&found.text).unwrap_or_default(),
        TrailingObject::Invalid(_) | TrailingObject::None => serde_json::Value::Null,
    };
    let suggestion = prism_spec::nearest_metric(metric, &result);
    let suggestion = suggestion.map_or(String::new(), |suggestion| {
        format!("; did you mean {suggestion}?")
    });
    format!("it printed no JSON line with {metric}{suggestion}")
}

/// Returns a note if the result lacks its metric and the start of the output in `dir` was dropped.
pub(super) fn dropped_metric_note(
    metric: &str,
    report: &RunReport,
    last: &TrailingObject,
    dir: &Path,
) -> Option<String> {
    let has_metric = matches!(last, TrailingObject::Object(found) if prism_spec::last_with(found.text.as_bytes(), metric).is_some());
    if has_metric || report.failure().is_some() {
        return None;
    }
    logs::oldest_offset(dir, Stream::Stdout).filter(|from| *from > 0)?;
    Some(format!(
        "its {metric} {may_be_missing} because early output was dropped: print it last, or send other output to standard error",
        may_be_missing = MessageMarker::MaybeMissing
    ))
}

/// Returns a note if ignored output has a different metric value than the result. That value may be
/// the final score or a baseline.
pub(super) fn ignored_metric_note(
    result: &str,
    metric: &str,
    output: &[u8],
    stderr: &[u8],
) -> Option<(RunNote, String)> {
    let counted = prism_spec::last_with(result.as_bytes(), metric);
    let differs = |value: &String| counted.as_ref() != Some(value);
    if let Some((line, _)) =
        prism_spec::last_embedded_metric(output, metric).filter(|(_, value)| differs(value))
    {
        let message = format!(
            "its last {metric} {may_be_missing}: a JSON object must be on a line of its own, but found: {line}",
            may_be_missing = MessageMarker::MaybeMissing
        );
        return Some((RunNote::MaybeMissing, message));
    }
    let number = serde_json::from_str(result)
        .ok()
        .and_then(|result| prism_spec::number(&result, metric));
    if let Some(line) =
        number.and_then(|number| prism_spec::last_plain_text_metric(output, metric, number))
    {
        let message = format!(
            "a later line has a different {metric}, which {is_ignored} because the line is not a JSON object: {line}",
            is_ignored = MessageMarker::MetricIgnored
        );
        return Some((RunNote::MetricIgnored, message));
    }
    // Many values on stderr are an epoch log. A single one there, with many on stdout, is the summary.
    let occurrences = |stream: &[u8]| {
        let name = metric.rsplit(['.', '/']).next().unwrap_or(metric);
        let text = String::from_utf8_lossy(stream);
        ['"', '\'']
            .map(|quote| text.matches(&format!("{name}{quote}:")).count())
            .iter()
            .sum::<usize>()
    };
    if occurrences(stderr) != 1 || occurrences(output) < 2 {
        return None;
    }
    let inline = prism_spec::last_embedded_metric(stderr, metric).map(|(_, value)| value);
    let value = inline
        .or_else(|| prism_spec::last_with(stderr, metric))
        .filter(differs)?;
    let message = format!(
        "the {metric} of {value} on its standard error {is_ignored}; if that is its final score, print it on standard output",
        is_ignored = MessageMarker::MetricIgnored
    );
    Some((RunNote::MetricIgnored, message))
}
