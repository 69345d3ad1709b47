//! Extracts results and metrics from the standard output that the worker passes in.

mod brackets;
mod embedded_metrics;
pub(crate) mod find;
mod metrics;
pub(crate) mod object;
mod pattern;

use serde_json::Value;

pub use embedded_metrics::{last_embedded_metric, last_plain_text_metric};
pub use find::{
    TrailingObject, embedded_object_line, last_object, last_object_for, last_with, with_metric,
};
pub use metrics::{MetricPoint, MetricScanner, with_last_measured};
pub use object::Object;
pub use pattern::{MetricPattern, PatternError};

/// Maximum length of a line that is scanned for metrics, in bytes.
pub const LINE_MAX: usize = 4 << 20;
/// Maximum length in bytes of a line stored with its metric. For longer lines, only the metric is stored.
pub const METRIC_LINE_MAX: usize = 4 << 10;

/// Whether a text is JSON.
pub fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Returns a result field as a finite number. Also accepts a one-element list, as R prints, and a
/// string, as `numpy` numbers often become when serialised.
pub fn number(result: &Value, field: &str) -> Option<f64> {
    let value = match result.get(field)? {
        Value::Array(one) if one.len() == 1 => &one[0],
        value => value,
    };
    let number = match value {
        Value::String(text) => text.trim().parse().ok(),
        value => value.as_f64(),
    };
    // Adding zero normalises -0 to 0.
    number.filter(|n: &f64| n.is_finite()).map(|n| n + 0.0)
}

/// Suggests the result field whose name is closest to a missing metric.
pub fn nearest_metric<'a>(metric: &str, result: &'a Value) -> Option<&'a str> {
    let names = result
        .as_object()?
        .iter()
        .filter(|(_, value)| !value.is_object())
        .map(|(name, _)| name.as_str());
    let wanted = metric.to_lowercase();
    let overlaps = |name: &&str| {
        let name = name.to_lowercase();
        name.len() > 2 && (wanted.contains(&name) || name.contains(&wanted))
    };
    let closest = names
        .clone()
        .filter(overlaps)
        .min_by_key(|name| name.len().abs_diff(metric.len()));
    prism_types::nearest(metric, names).or(closest)
}
