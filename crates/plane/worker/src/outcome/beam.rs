//! Extracts sweep metrics from a beam's output and explains why any are missing.

use std::cell::Cell;
use std::path::Path;

use prism_protocol::Stream;
use prism_spec::{MetricScanner, TrailingObject};
use prism_types::{MessageMarker, RunNote, RunReport, StopCause};

use super::{RESULT_MAX, in_ends};
use crate::logs;
use crate::metrics::ExpectedMetrics;

/// Adds a metric to a result without it, from the last object of the output that has it.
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
        && let Some(whole) = in_ends(bytes, &read, |output| {
            prism_spec::with_metric(result, output, metric)
        })
    {
        *result = whole;
    }
    if value(result).is_some_and(|v| v.is_null())
        && let Some(whole) = in_ends(bytes, &read, |output| {
            prism_spec::with_last_measured(result, output, metric)
        })
    {
        *result = whole;
    }
}

/// A result without its curves and tables, if that can be kept.
pub(super) fn small_fields(result: &str) -> Option<String> {
    let mut fields: serde_json::Map<_, _> = serde_json::from_str(result).ok()?;
    fields.retain(|_, value| value.to_string().len() <= 256);
    serde_json::to_string(&fields)
        .ok()
        .filter(|text| text.len() <= RESULT_MAX)
}

/// Why the rule of its early stop had nothing to decide on before a beam was over.
pub(super) fn never_compared(
    wanted: &ExpectedMetrics,
    report: &RunReport,
    last: &TrailingObject,
    read: impl Fn(usize) -> Vec<u8>,
) -> Option<String> {
    let first = wanted.first_rung?;
    let metric = wanted.rule.as_ref().or(wanted.objective.as_ref())?;
    let (lines, seen) = (Cell::new(0), Cell::new(0));
    let has_more = |output: &[u8]| {
        let mut scanner = MetricScanner::new(metric);
        let found = output
            .chunks(1 << 16)
            .fold(None, |last, chunk| scanner.feed(chunk).pop().or(last));
        lines.set(scanner.finish().or(found).map_or(0, |point| point.step));
        seen.set(output.len() as u64);
        (lines.get() > first).then_some(())
    };
    if in_ends(report.stdout_bytes, read, has_more).is_some() {
        return None;
    }
    let is_all = report.cause == StopCause::None && seen.get() >= report.stdout_bytes;
    match lines.get() {
        // The sweep itself misses its objective.
        0 => wanted.rule.as_ref().map(|rule| lacks(rule, last)),
        lines => is_all.then(|| format!("it finished after {lines} lines with {metric}, but the first rung is at line {first} (`first` counts these lines, not epochs)")),
    }
}

fn lacks(metric: &str, last: &TrailingObject) -> String {
    let result = match last {
        TrailingObject::Object(found) => serde_json::from_str(&found.text).unwrap_or_default(),
        TrailingObject::Broken(_) | TrailingObject::None => serde_json::Value::Null,
    };
    let near = prism_spec::nearest_metric(metric, &result);
    let near = near.map_or(String::new(), |near| format!("; did you mean {near}?"));
    format!("it printed no JSON line with {metric}{near}")
}

/// Says so where a result lacks its metric and the beginning of the output in `dir` is not kept.
pub(super) fn value_lost(
    metric: &str,
    report: &RunReport,
    last: &TrailingObject,
    dir: &Path,
) -> Option<String> {
    let has_it = matches!(last, TrailingObject::Object(found) if prism_spec::last_with(found.text.as_bytes(), metric).is_some());
    if has_it || report.failure().is_some() {
        return None;
    }
    logs::oldest_offset(dir, Stream::Stdout).filter(|from| *from > 0)?;
    Some(format!(
        "its {metric} {may_be_missing} because early output was dropped: print it last, or send other output to standard error",
        may_be_missing = MessageMarker::MaybeMissing
    ))
}

/// Says so where an object that does not count has another value than the result: it may be the final score, or a baseline's.
pub(super) fn passed_over(
    result: &str,
    metric: &str,
    output: &[u8],
    errors: &[u8],
) -> Option<(RunNote, String)> {
    let counted = prism_spec::last_with(result.as_bytes(), metric);
    let differs = |value: &String| counted.as_ref() != Some(value);
    if let Some((line, _)) =
        prism_spec::last_beside_text(output, metric).filter(|(_, value)| differs(value))
    {
        let why = format!(
            "its last {metric} {may_be_missing}: a JSON object must be on a line of its own, but found: {line}",
            may_be_missing = MessageMarker::MaybeMissing
        );
        return Some((RunNote::MaybeMissing, why));
    }
    let number = serde_json::from_str(result)
        .ok()
        .and_then(|result| prism_spec::number(&result, metric));
    if let Some(line) = number.and_then(|number| prism_spec::last_in_words(output, metric, number))
    {
        let why = format!(
            "a later line has a different {metric}, which {is_ignored} because the line is not a JSON object: {line}",
            is_ignored = MessageMarker::MetricIgnored
        );
        return Some((RunNote::MetricIgnored, why));
    }
    // Many on standard error are a log of the epochs, and one there beside many on standard output is the summary.
    let times = |stream: &[u8]| {
        let name = metric.rsplit(['.', '/']).next().unwrap_or(metric);
        let text = String::from_utf8_lossy(stream);
        ['"', '\'']
            .map(|quote| text.matches(&format!("{name}{quote}:")).count())
            .iter()
            .sum::<usize>()
    };
    if times(errors) != 1 || times(output) < 2 {
        return None;
    }
    let beside = prism_spec::last_beside_text(errors, metric).map(|(_, value)| value);
    let value = beside
        .or_else(|| prism_spec::last_with(errors, metric))
        .filter(differs)?;
    let why = format!(
        "the {metric} of {value} on its standard error {is_ignored}; if that is its final score, print it on standard output",
        is_ignored = MessageMarker::MetricIgnored
    );
    Some((RunNote::MetricIgnored, why))
}
