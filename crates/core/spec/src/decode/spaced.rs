//! Expands log-spaced integer ranges and fixed-step ranges into lists of values.

use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::limits;
use crate::random::{exp, ln};
use crate::sweep::Dimension;

/// Decodes `{log_range: [1, 1024]}`. A grid also requires `steps`.
pub(super) fn log_range(
    table: &Cursor<'_>,
    form: &Cursor<'_>,
    is_sampled: bool,
) -> Result<Dimension, SpecError> {
    table.check_fields(
        "{log_range: [from, to], steps: N}",
        &["log_range", "steps", "when", "else"],
    )?;
    let items: Vec<Cursor<'_>> = form.items("[from, to]", 2)?.collect();
    let [from, to] = items.as_slice() else {
        return Err(form.error("expected [from, to] in whole numbers above 0"));
    };
    let (low, high) = (from.count(1, u32::MAX)?, to.count(1, u32::MAX)?);
    if low >= high {
        return Err(form.error(format!(
            "invalid range from {low} to {high}: expected the lower bound first"
        )));
    }
    let steps = match table.get("steps") {
        Some(steps) => steps.count(2, 10_000)?,
        None if is_sampled => {
            return Ok(Dimension::LogRange {
                from: low,
                to: high,
            });
        }
        None => {
            return Err(form.error(
                "a grid needs the number of values in this range: add steps: N, or search: {random: N, seed: S}",
            ));
        }
    };
    let (from, to) = (ln(f64::from(low)), ln(f64::from(high)));
    let value = |step: u32| {
        let fraction = f64::from(step) / f64::from(steps - 1);
        let value = exp(from * (1.0 - fraction) + to * fraction).round();
        value.clamp(f64::from(low), f64::from(high)).to_string()
    };
    let mut values: Vec<String> = (0..steps).map(value).collect();
    values.dedup();
    Ok(Dimension::Choice(values))
}

/// Expands `{uniform: [0, 1], step: 0.25}`, including both bounds.
pub(super) fn by_step(table: &Cursor<'_>, step: &Cursor<'_>) -> Result<Dimension, SpecError> {
    table.check_fields(
        "{uniform: [low, high], step: S}",
        &["uniform", "step", "when", "else"],
    )?;
    let form = table.require("uniform")?;
    let items: Vec<Cursor<'_>> = form.items("[low, high]", 2)?.collect();
    let [low, high] = items.as_slice() else {
        return Err(form.error("expected [low, high]"));
    };
    let step_size = step.number(1e-12, 1e12)?;
    let (low, high) = (low.number(-1e12, 1e12)?, high.number(-1e12, 1e12)?);
    // The epsilon absorbs floating-point error in steps such as 0.1.
    let count = ((high - low) / step_size + 1e-9).floor() + 1.0;
    if !(1.0..=limits::CHOICES_MAX as f64).contains(&count) {
        let max = limits::CHOICES_MAX;
        return Err(step.error(format!(
            "this step gives {count} values from {low} to {high}; expected 1 to {max}"
        )));
    }
    let value = |n: u32| {
        let value = low + step_size * f64::from(n);
        let value = if value.abs() < step_size * 1e-9 {
            0.0
        } else {
            value
        };
        let rounded: f64 = format!("{value:.12e}").parse().unwrap_or(value);
        serde_json::Value::from(rounded + 0.0).to_string()
    };
    let indices = (0u32..).take_while(|n| f64::from(*n) < count);
    Ok(Dimension::Choice(indices.map(value).collect()))
}
