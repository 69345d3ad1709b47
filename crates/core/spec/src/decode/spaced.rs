//! Expands log-spaced integer ranges and fixed-step ranges into lists of values.

use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::limits;
use crate::random::{exp, ln};
use crate::sweep::Dimension;

/// `{log_range: [1, 1024]}`, with `steps` for a grid.
pub(super) fn log_range(
    table: &Cursor<'_>,
    form: &Cursor<'_>,
    drawn: bool,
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
        None if drawn => {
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
        let part = f64::from(step) / f64::from(steps - 1);
        let value = exp(from * (1.0 - part) + to * part).round();
        value.clamp(f64::from(low), f64::from(high)).to_string()
    };
    let mut values: Vec<String> = (0..steps).map(value).collect();
    values.dedup();
    Ok(Dimension::Choice(values))
}

/// `{uniform: [0, 1], step: 0.25}`: both ends included.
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
    let by = step.number(1e-12, 1e12)?;
    let (low, high) = (low.number(-1e12, 1e12)?, high.number(-1e12, 1e12)?);
    // A sum of tenths is not quite what it should be.
    let count = ((high - low) / by + 1e-9).floor() + 1.0;
    if !(1.0..=limits::CHOICES_MAX as f64).contains(&count) {
        let most = limits::CHOICES_MAX;
        return Err(step.error(format!(
            "this step gives {count} values from {low} to {high}; expected 1 to {most}"
        )));
    }
    let value = |n: u32| {
        let value = low + by * f64::from(n);
        let value = if value.abs() < by * 1e-9 { 0.0 } else { value };
        let short: f64 = format!("{value:.12e}").parse().unwrap_or(value);
        serde_json::Value::from(short + 0.0).to_string()
    };
    let last = (0u32..).take_while(|n| f64::from(*n) < count);
    Ok(Dimension::Choice(last.map(value).collect()))
}
