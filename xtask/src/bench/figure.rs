//! Evaluates one placeholder of a table against a benchmark's metrics.
//!
//! | Placeholder | Value |
//! |---|---|
//! | `wake/p50_ms` | The number, text or flag at this path |
//! | `a / b`, `a + b`, `a - b` | Arithmetic on paths and constants, from left to right |
//! | `min EXPRESSION`, `max EXPRESSION` | The extreme of several values |
//! | `spread PATH` | The largest factor between two samples of one array |
//! | `share PATH` | A fraction as a percentage, or "never" for null |
//!
//! A segment of a path is a key, an index, `FIELD=TEXT` for the array element with that field,
//! `a,b` for several keys, or `*` for all.

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// Returns the text of a placeholder. A missing or null value is an error.
pub fn render(placeholder: &str, metrics: &Value) -> Result<String> {
    let words: Vec<&str> = placeholder.split_whitespace().collect();
    let number = match words.as_slice() {
        ["min", terms @ ..] => extremes(&calculate(terms, metrics)?).0,
        ["max", terms @ ..] => extremes(&calculate(terms, metrics)?).1,
        ["spread", path] => spread(path, metrics)?,
        ["share", path] => {
            return Ok(match only(select(path, metrics)?)? {
                Value::Null => "never".to_owned(),
                value => format!("{:.0}%", 100.0 * to_number(path, value)?),
            });
        }
        [path] => match only(select(path, metrics)?)? {
            Value::String(text) if !text.trim().is_empty() => return Ok(text.trim().to_owned()),
            Value::Bool(flag) => return Ok(String::from(if *flag { "yes" } else { "no" })),
            value => to_number(path, value)?,
        },
        terms => only(calculate(terms, metrics)?)?,
    };
    Ok(format_number(number))
}

fn only<T: Copy>(values: Vec<T>) -> Result<T> {
    ensure!(values.len() == 1, "{} values match", values.len());
    Ok(values[0])
}

fn extremes(values: &[f64]) -> (f64, f64) {
    let low = values.iter().copied().fold(f64::INFINITY, f64::min);
    (low, values.iter().copied().fold(low, f64::max))
}

fn spread(path: &str, metrics: &Value) -> Result<f64> {
    let mut factors = Vec::new();
    for samples in select(path, metrics)? {
        let (low, high) = extremes(&numbers("*", samples)?);
        ensure!(low > 0.0, "{path} has a sample of {low}");
        factors.push(high / low);
    }
    Ok(extremes(&factors).1)
}

/// Combines lists of values pairwise. A single value is combined with each value of the other side.
fn calculate(terms: &[&str], metrics: &Value) -> Result<Vec<f64>> {
    match terms {
        [term] => numbers(term, metrics),
        [before @ .., operator, last] => {
            let apply: fn(f64, f64) -> f64 = match *operator {
                "/" => |a, b| a / b,
                "+" => |a, b| a + b,
                "-" => |a, b| a - b,
                other => bail!("no operator {other:?}"),
            };
            let (left, right) = (calculate(before, metrics)?, numbers(last, metrics)?);
            let values: Vec<f64> = (0..left.len().max(right.len()))
                .map(|at| apply(left[at % left.len()], right[at % right.len()]))
                .collect();
            ensure!(values.iter().all(|v| v.is_finite()), "{last} is zero");
            Ok(values)
        }
        [] => bail!("an operand is missing"),
    }
}

fn numbers(term: &str, metrics: &Value) -> Result<Vec<f64>> {
    if let Ok(constant) = term.parse::<f64>() {
        return Ok(vec![constant]);
    }
    let values = select(term, metrics)?.into_iter();
    values.map(|value| to_number(term, value)).collect()
}

fn to_number(path: &str, value: &Value) -> Result<f64> {
    value.as_f64().with_context(|| format!("{path} is {value}"))
}

/// Returns at least one value.
fn select<'a>(path: &str, metrics: &'a Value) -> Result<Vec<&'a Value>> {
    let mut values = vec![metrics];
    for segment in path.split('/') {
        let mut next = Vec::new();
        for value in values {
            for key in segment.split(',') {
                let found = children(value, key);
                ensure!(!found.is_empty(), "the result has no {key:?}");
                next.extend(found);
            }
        }
        values = next;
    }
    Ok(values)
}

fn children<'a>(value: &'a Value, key: &str) -> Vec<&'a Value> {
    match (value, key.split_once('=')) {
        (Value::Object(fields), _) if key == "*" => fields.values().collect(),
        (Value::Array(items), _) if key == "*" => items.iter().collect(),
        (Value::Array(items), Some((field, text))) => {
            items.iter().filter(|item| item[field] == text).collect()
        }
        _ => value.pointer(&format!("/{key}")).into_iter().collect(),
    }
}

/// Three significant digits, or a whole number with thousands separators.
fn format_number(number: f64) -> String {
    let size = number.abs();
    let sign = if number < 0.0 { "-" } else { "" };
    if size >= 99.95 || size.fract() == 0.0 {
        let mut digits = format!("{size:.0}");
        for at in (1..digits.len()).rev().skip(2).step_by(3) {
            digits.insert(at, ',');
        }
        return format!("{sign}{digits}");
    }
    let decimals = (2.0 - size.log10().floor()) as usize;
    let mut digits = format!("{size:.decimals$}");
    // Benchmarks round to three decimals, so further zeros would overstate the precision.
    while digits.ends_with('0') && digits.len() > "0.00".len() {
        digits.pop();
    }
    format!("{sign}{digits}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn metrics() -> Value {
        json!({
            "ms": 1500, "zero": 0, "peer": null, "version": "1.8.1\n", "emulated": true, "part": 0.617,
            "rows": [{"name": "a", "p50": 2.0, "p99": 3.0}, {"name": "b", "p50": 4.0, "p99": 8.5}],
            "turns": {"x": [10, 20], "y": [100, 350]},
        })
    }

    #[test]
    fn placeholders_select_combine_and_format_values() {
        for (placeholder, expected) in [
            ("version", "1.8.1"),
            ("emulated", "yes"),
            ("ms / 1000", "1.50"),
            ("1000 / ms", "0.667"),
            ("rows/0/p50 + rows/1/p50 / 4", "1.50"),
            ("rows/name=b/p99", "8.50"),
            ("min rows/0,1/p50,p99", "2"),
            ("max rows/*/p99 - rows/*/p50", "4.50"),
            ("spread turns/*", "3.50"),
            ("share part", "62%"),
            ("share peer", "never"),
        ] {
            assert_eq!(render(placeholder, &metrics()).unwrap(), expected);
        }
    }

    #[test]
    fn a_value_that_was_not_measured_is_an_error_that_names_it() {
        for (placeholder, name) in [
            ("absent", "absent"),
            ("share absent", "absent"),
            ("peer", "peer"),
            ("ms / peer", "peer"),
            ("ms / zero", "zero"),
            ("max ms,peer", "peer"),
            ("rows/name=c/p50", "name=c"),
            ("rows/*/p50", "2 values"),
        ] {
            let error = render(placeholder, &metrics()).unwrap_err().to_string();
            assert!(error.contains(name), "{placeholder}: {error}");
        }
    }

    #[test]
    fn numbers_have_three_significant_digits_or_are_whole() {
        for (number, expected) in [
            (0.0, "0"),
            (0.046, "0.046"),
            (0.4, "0.40"),
            (-0.05, "-0.05"),
            (1.046, "1.05"),
            (18.344, "18.3"),
            (298.231, "298"),
            (1024.0, "1,024"),
            (153_559.4, "153,559"),
            (1e6, "1,000,000"),
        ] {
            assert_eq!(format_number(number), expected);
        }
    }
}
