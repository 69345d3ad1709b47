//! Extracts results and metrics from the standard output that the worker passes in.

mod beside;
mod brackets;
pub(crate) mod find;
mod metrics;
pub(crate) mod object;

use serde_json::Value;

pub use beside::{last_beside_text, last_in_words};
pub use find::{
    TrailingObject, last_object, last_object_for, last_with, object_beside_text, with_metric,
};
pub use metrics::{MetricPoint, MetricScanner, with_last_measured};
pub use object::Object;

/// Longest line that is looked at for metrics, in bytes.
pub const LINE_MAX: usize = 4 << 20;
/// Longest line that is kept with its metric; of a longer one the metric alone is.
pub const METRIC_LINE_MAX: usize = 4 << 10;

/// Whether a text is JSON.
pub fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// A field of a result as a number, if it is there and finite. R writes a number as a list of one, and numpy's are text where whoever
/// prints them has not thought of them.
pub fn number(result: &Value, field: &str) -> Option<f64> {
    let value = match result.get(field)? {
        Value::Array(one) if one.len() == 1 => &one[0],
        value => value,
    };
    let number = match value {
        Value::String(text) => text.trim().parse().ok(),
        value => value.as_f64(),
    };
    // Plus zero makes -0 equal to 0.
    number.filter(|n: &f64| n.is_finite()).map(|n| n + 0.0)
}

/// The field of a result that may be meant by a metric which it lacks.
pub fn nearest_metric<'a>(metric: &str, result: &'a Value) -> Option<&'a str> {
    let names = result
        .as_object()?
        .iter()
        .filter(|(_, value)| !value.is_object())
        .map(|(name, _)| name.as_str());
    let wanted = metric.to_lowercase();
    let is_part = |name: &&str| {
        let name = name.to_lowercase();
        name.len() > 2 && (wanted.contains(&name) || name.contains(&wanted))
    };
    let closest = names
        .clone()
        .filter(is_part)
        .min_by_key(|name| name.len().abs_diff(metric.len()));
    prism_types::nearest(metric, names).or(closest)
}
