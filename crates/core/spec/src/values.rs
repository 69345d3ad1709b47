//! Helpers for a sweep's points (sets of parameter values) and results. Values stay raw JSON text
//! so that numbers are unchanged: `3.10` may be a version, and a seed may have 128 bits.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

/// A point: names, each with its value as JSON.
pub(crate) type Values = Vec<(String, String)>;

/// A point as a JSON object.
pub(crate) fn object(values: &[(String, String)]) -> String {
    let pairs = values
        .iter()
        .map(|(name, value)| format!("{}:{value}", Value::from(name.as_str())));
    format!("{{{}}}", pairs.collect::<Vec<_>>().join(","))
}

/// Parses a JSON object into a point.
pub(crate) fn values(object: &str) -> Values {
    let pairs = fields(object).into_iter();
    pairs
        .map(|(name, value)| (name, value.to_owned()))
        .collect()
}

/// Looks up a value by name. The last duplicate wins.
pub(crate) fn get<'a>(values: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let found = values.iter().rev().find(|(known, _)| known == name);
    found.map(|(_, value)| value.as_str())
}

/// A canonical key for a point, independent of parameter order.
pub(crate) fn identity(point: &str) -> String {
    identity_with(point, &[])
}

/// Like [`identity`], but compares the parameters in `by_value` numerically, so that `1` matches a generated `1.0`.
pub(crate) fn identity_with(point: &str, by_value: &[String]) -> String {
    let mut values = values(point);
    // `1e-5` must match a generated `0.00001`, but `3.10` must differ from `3.1`.
    for (_, value) in values
        .iter_mut()
        .filter(|(name, value)| value.contains(['e', 'E']) || by_value.contains(name))
    {
        if let Ok(number) = value.parse::<f64>() {
            // The JSON serialiser would use an exponent for small numbers.
            *value = match number.fract() == 0.0 {
                true => Value::from(number).to_string(),
                false => number.to_string(),
            };
        }
    }
    values.sort();
    object(&values)
}

/// Formats a JSON value for a command line or variable: strings lose their quotes, and other values are unchanged.
pub(crate) fn unquoted(json: &str) -> String {
    serde_json::from_str(json).unwrap_or_else(|_| json.to_owned())
}

/// Returns the names and raw values of a JSON object's fields. Empty if the text is not an object.
pub(crate) fn fields(object: &str) -> Vec<(String, &str)> {
    let mut found = Vec::new();
    let Some(mut rest) = object.trim_start().strip_prefix('{') else {
        return found;
    };
    loop {
        let mut names = Deserializer::from_str(rest).into_iter::<String>();
        let Some(Ok(name)) = names.next() else {
            return found;
        };
        let after = rest[names.byte_offset()..].trim_start();
        let Some(after) = after.strip_prefix(':').map(str::trim_start) else {
            return found;
        };
        // serde's stream deserialiser expects whitespace after a number, so find the end separately.
        let length = length_of(after);
        found.push((name, after[..length].trim_end()));
        match after[length..].trim_start().strip_prefix(',') {
            Some(next) => rest = next,
            None => return found,
        }
    }
}

/// The length of the JSON value at the start of `text`.
fn length_of(text: &str) -> usize {
    if text.starts_with(['{', '[', '"']) {
        let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
        return match values.next() {
            Some(Ok(_)) => values.byte_offset(),
            _ => text.len(),
        };
    }
    text.find([',', '}']).unwrap_or(text.len())
}

/// Copies a nested metric to the top level of an object, such as `val.acc` or `val/acc` in `{"val": {"acc": 0.9}}`.
pub(crate) fn hoist_metric(text: String, metric: &str) -> String {
    if !metric.contains(['.', '/']) {
        return text;
    }
    let mut all = values(&text);
    let mut path = metric.split(['.', '/']);
    let nested = path.try_fold(text.clone(), |inner, name| {
        get(&values(&inner), name).map(str::to_owned)
    });
    match nested.filter(|_| get(&all, metric).is_none()) {
        Some(value) => {
            all.push((metric.to_owned(), value));
            object(&all)
        }
        None => text,
    }
}
