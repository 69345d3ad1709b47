//! Keeps points and results as raw JSON so that numbers are unchanged: `3.10` may be a version, and a seed may have 128
//! bits.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

/// A point: names, each with its value as JSON.
pub(crate) type Values = Vec<(String, String)>;

/// A point as a JSON object.
pub(crate) fn object(values: &[(String, String)]) -> String {
    let each = values
        .iter()
        .map(|(name, value)| format!("{}:{value}", Value::from(name.as_str())));
    format!("{{{}}}", each.collect::<Vec<_>>().join(","))
}

/// The reverse.
pub(crate) fn values(object: &str) -> Values {
    let each = fields(object).into_iter();
    each.map(|(name, value)| (name, value.to_owned())).collect()
}

/// The value of a name.
pub(crate) fn get<'a>(values: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let found = values.iter().rev().find(|(known, _)| known == name);
    found.map(|(_, value)| value.as_str())
}

/// What is the same for the same point, whatever the order of its parameters.
pub(crate) fn identity(point: &str) -> String {
    identity_with(point, &[])
}

/// The same, where the parameters `by_value` are numbers however they are spelt: `1` is the `1.0` of a rule.
pub(crate) fn identity_with(point: &str, by_value: &[String]) -> String {
    let mut values = values(point);
    // `1e-5` is `0.00001`, as a rule writes it; `3.10` is not `3.1`.
    for (_, value) in values
        .iter_mut()
        .filter(|(name, value)| value.contains(['e', 'E']) || by_value.contains(name))
    {
        if let Ok(number) = value.parse::<f64>() {
            // JSON's writer would keep the exponent of a small one.
            *value = match number.fract() == 0.0 {
                true => Value::from(number).to_string(),
                false => number.to_string(),
            };
        }
    }
    values.sort();
    object(&values)
}

/// A value for a command line or variable: texts without quotes, all else as it is.
pub(crate) fn plain(json: &str) -> String {
    serde_json::from_str(json).unwrap_or_else(|_| json.to_owned())
}

/// The fields of a JSON object, each value as its text; none where it is no object.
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
        // A number ends where the stream of values would want a space.
        let length = length_of(after);
        found.push((name, after[..length].trim_end()));
        match after[length..].trim_start().strip_prefix(',') {
            Some(next) => rest = next,
            None => return found,
        }
    }
}

/// How long the value is with which a text begins.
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

/// An object with a metric at its top that it has deeper down: `val.acc` or `val/acc` of `{"val": {"acc": 0.9}}`.
pub(crate) fn lifted(text: String, metric: &str) -> String {
    if !metric.contains(['.', '/']) {
        return text;
    }
    let mut all = values(&text);
    let mut path = metric.split(['.', '/']);
    let deep = path.try_fold(text.clone(), |inner, name| {
        get(&values(&inner), name).map(str::to_owned)
    });
    match deep.filter(|_| get(&all, metric).is_none()) {
        Some(value) => {
            all.push((metric.to_owned(), value));
            object(&all)
        }
        None => text,
    }
}
