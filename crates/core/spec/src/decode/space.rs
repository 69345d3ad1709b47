//! Decodes `space`: parameters, their values and their conditions.

use std::collections::BTreeMap;

use super::common::is_identifier;
use super::spaced;
use crate::beam::env_name;
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields, nested};
use crate::limits;
use crate::search::Condition;
use crate::sweep::Dimension;
use crate::values::unquoted;

pub(super) const FIELDS: &[Field] = fields! {
    /// Up to 256 parameters. A name has up to 128 letters, digits, `_`, `.` and `-`, and starts with a letter or `_`. Beams receive the values in
    /// `PRISM_PARAM_<NAME>`, `PRISM_PARAMS` and `params.json`.
    "space" in [Sweep] { type: "map of parameters", default: "one point", schema: short_map(any(), limits::PARAMETERS_MAX) }
    /// A fixed value, a list of choices, or an object with one of `choice`, `range`, `log_range`, `uniform` and `log_uniform`.
    "space.NAME" in [Sweep] { type: "value, list or object", default: "none", schema: value_or_object() }
    /// Up to 10,000 strings, numbers, booleans, nulls or lists. Numbers keep their spelling if it is valid JSON (`3.10`, `1e-3`); quote other
    /// spellings to keep them.
    "space.NAME.choice" in [Sweep] { type: "list", default: "none", schema: non_empty_list(any(), limits::CHOICES_MAX) }
    /// Integers, including both ends. The step is 1 by default.
    "space.NAME.range" in [Sweep] {
        type: "`[from, to]` or `[from, to, step]`", default: "none",
        schema: json!({"type": "array", "minItems": 2, "maxItems": 3, "items": {"type": "integer"}}),
    }
    /// Positive integers on a logarithmic scale, including both ends.
    "space.NAME.log_range" in [Sweep] {
        type: "`[from, to]`", default: "none", schema: json!({"type": "array", "minItems": 2, "maxItems": 2, "items": {"type": "integer"}}),
    }
    /// Floating-point numbers on a linear scale.
    "space.NAME.uniform" in [Sweep] {
        type: "`[low, high]`", default: "none", schema: json!({"type": "array", "minItems": 2, "maxItems": 2, "items": {"type": "number"}}),
    }
    /// Floating-point numbers on a logarithmic scale. Give positive values such as `1e-5`, not exponents.
    "space.NAME.log_uniform" in [Sweep] {
        type: "`[low, high]`", default: "none", schema: json!({"type": "array", "minItems": 2, "maxItems": 2, "items": {"type": "number"}}),
    }
    /// Number of grid values for `uniform`, `log_uniform` or `log_range`. A grid search over these requires `steps` or, for `uniform`, `step`.
    "space.NAME.steps" in [Sweep] { type: "integer", default: "none", schema: count(1, limits::POINTS_MAX) }
    /// Distance between the values of `uniform`. Cannot be combined with `steps`.
    "space.NAME.step" in [Sweep] { type: "number", default: "none", schema: json!({"type": "number"}) }
    /// Searches this parameter only when other parameters have the given values, such as `{optimizer: [sgd, rmsprop]}`.
    "space.NAME.when" in [Sweep] { type: "map", default: "always searched", schema: json!({"type": "object"}) }
    /// Value to use when the `when` condition does not match.
    "space.NAME.else" in [Sweep] { type: "value", default: "parameter omitted", schema: any() }
    /// Parameter order, which determines how points are numbered and sampled. Set it if your JSON library sorts keys.
    "parameters" in [Sweep] { type: "list of strings", default: "order of `space`", schema: short_list(text(), limits::PARAMETERS_MAX) }
    /// Parameters that `{NAME}` and `{args}` pass as flags: `--NAME` for `true`, nothing for `false` or `null`, and otherwise `--NAME=VALUE`.
    "flags" in [Sweep] { type: "list of parameter names", default: "none", schema: short_list(text(), limits::PARAMETERS_MAX) }
};

/// The sweep parameters decoded so far.
#[derive(Default)]
pub(super) struct Parameters {
    pub space: Vec<(String, Dimension)>,
    pub conditions: Vec<Condition>,
    /// Parameter names, keyed by their environment variable.
    names: BTreeMap<String, String>,
}

impl Parameters {
    /// Decodes `space`. Parameters for which `is_off_grid` returns true need no `steps`.
    pub fn read(
        &mut self,
        (table, order): (&Cursor<'_>, Option<Cursor<'_>>),
        is_off_grid: impl Fn(&str) -> bool,
    ) -> Result<(), SpecError> {
        let entries = table.entries("a table of parameters")?;
        if entries.len() > limits::PARAMETERS_MAX {
            let max = limits::PARAMETERS_MAX;
            return Err(table.error(format!("{} parameters; the limit is {max}", entries.len())));
        }
        // Sampling depends on the parameter order, which many JSON encoders do not preserve.
        let mut rest: Vec<_> = entries.iter().collect();
        if let Some(order) = order {
            let names = order.items("a list of the names in space", limits::PARAMETERS_MAX)?;
            let names: Vec<String> = names
                .map(|name| name.text("a name", 128).map(str::to_owned))
                .collect::<Result<_, _>>()?;
            rest.sort_by_key(|entry| {
                names
                    .iter()
                    .position(|name| **name == *entry.key)
                    .unwrap_or(usize::MAX)
            });
        }
        while !rest.is_empty() {
            let is_ready = |when: Cursor<'_>| {
                when.entries("")
                    .is_ok_and(|all| all.iter().all(|other| self.has(&other.key)))
            };
            let next = rest
                .iter()
                .position(|entry| table.enter(entry).get("when").is_none_or(is_ready));
            let entry = rest.remove(next.unwrap_or(0));
            let c = table.enter(entry);
            let dimension = dimension(&c, is_off_grid(&entry.key))?;
            let otherwise = c.get_or_null("else").map(|c| value(&c)).transpose()?;
            match c.get("when") {
                Some(when) => self.conditions.push(Condition {
                    parameter: entry.key.to_string(),
                    when: self.when(&when)?,
                    otherwise,
                }),
                None if otherwise.is_some() => return Err(c.error("`else` requires `when`")),
                None => {}
            }
            self.name(&entry.key, &c)?;
            self.space.push((entry.key.to_string(), dimension));
        }
        Ok(())
    }

    pub fn has(&self, name: &str) -> bool {
        self.names
            .get(&env_name(name))
            .is_some_and(|known| known == name)
    }

    /// Validates and registers a parameter name. Registering the same name again is allowed.
    pub fn name(&mut self, name: &str, c: &Cursor<'_>) -> Result<(), SpecError> {
        if !is_identifier(&name.replace(['.', '-'], "0"), 128) {
            return Err(c.error(format!(
                "{} is not a valid parameter name: expected 1 to 128 letters, digits, _, . and -, starting with a letter or _",
                quoted(name)
            )));
        }
        let other = self
            .names
            .entry(env_name(name))
            .or_insert_with(|| name.to_owned());
        if other != name {
            return Err(c.error(format!(
                "differs from {other} only by case or punctuation, so both would set the variable {}",
                env_name(name)
            )));
        }
        match self.names.len() > limits::PARAMETERS_MAX {
            true => Err(c.error(format!("more than {} parameters", limits::PARAMETERS_MAX))),
            false => Ok(()),
        }
    }

    /// Decodes a condition such as `{optimizer: sgd}`. Each value may also be a list.
    fn when(&self, table: &Cursor<'_>) -> Result<Vec<(String, Vec<String>)>, SpecError> {
        let mut when = Vec::new();
        for entry in table.entries("a table such as {optimizer: sgd}")? {
            let (c, name) = (table.enter(entry), entry.key.to_string());
            if !self.has(&name) {
                let near = prism_types::nearest(&name, self.names.values().map(String::as_str));
                let near = near.map_or(String::new(), |near| format!("; did you mean {near}?"));
                return Err(c.error(format!(
                    "{} is not a parameter, or it depends on this one{near}",
                    quoted(&name)
                )));
            }
            let mut allowed = if c.is_list() {
                value_list(&c)?
            } else {
                vec![value(&c)?]
            };
            if let Some((_, other)) = self.space.iter().find(|(known, _)| *known == name) {
                if let Dimension::Choice(all) = other {
                    // Match `0.01` to a choice that is written as `1e-2`.
                    for candidate in allowed
                        .iter_mut()
                        .filter(|candidate| !all.contains(candidate))
                    {
                        let is_same = |known: &&String| {
                            format!("{known}{candidate}").contains(['e', 'E'])
                                && known
                                    .parse::<f64>()
                                    .is_ok_and(|n| candidate.parse() == Ok(n))
                        };
                        if let Some(known) = all.iter().find(is_same) {
                            candidate.clone_from(known);
                        }
                    }
                }
                if other.is_real_valued() {
                    // Match `1` to the `1.0` that a continuous range generates.
                    for candidate in &mut allowed {
                        if let Some(number) = candidate
                            .parse()
                            .ok()
                            .and_then(serde_json::Number::from_f64)
                        {
                            *candidate = number.to_string();
                        }
                    }
                }
                let is_possible = |candidate: &String| {
                    other
                        .unit_of(candidate)
                        .is_some_and(|unit| other.at_unit(unit.clamp(0.0, 1.0)) == *candidate)
                };
                if let Some(impossible) = allowed.iter().find(|candidate| !is_possible(candidate)) {
                    let hint = find_equal_choice(other, impossible)
                        .map_or(String::new(), |known| {
                            format!(": its list of values spells it {known}")
                        });
                    return Err(c.error(format!(
                        "{name} is never {}{hint}",
                        quoted(&unquoted(impossible))
                    )));
                }
            }
            when.push((name, allowed));
        }
        Ok(when)
    }
}

/// Finds a choice that is numerically equal to `value`.
fn find_equal_choice<'a>(values: &'a Dimension, value: &str) -> Option<&'a String> {
    let (Dimension::Choice(all), Ok(number)) = (values, value.parse::<f64>()) else {
        return None;
    };
    all.iter().find(|known| known.parse() == Ok(number))
}

const FORMS: &str = "a value, a list of values, or one of {choice: [...]}, {range: [from, to, step]}, {log_range: [from, to]}, {uniform: [low, high]} and {log_uniform: [low, high]}";

fn dimension(c: &Cursor<'_>, is_sampled: bool) -> Result<Dimension, SpecError> {
    if c.is_list() {
        return choice(c);
    }
    if !c.is_table() {
        return Ok(Dimension::Choice(vec![c.json_value(FORMS)?]));
    }
    c.check_fields(
        &format!("{FORMS}; write nested parameters with a dot, as in model.lr"),
        nested("space.NAME"),
    )?;
    if let Some(form) = c.get("log_range") {
        return spaced::log_range(c, &form, is_sampled);
    }
    if let Some(step) = c.get("step") {
        return spaced::by_step(c, &step);
    }
    let steps = c.get("steps");
    let steps_count = steps.map(|s| s.count(1, limits::POINTS_MAX)).transpose()?;
    let forms = ["choice", "range", "uniform", "log_uniform"].map(|form| c.get(form));
    if let (Some(s), [Some(_), _, _, _] | [_, Some(_), _, _]) = (&steps, &forms) {
        return Err(s.error("steps requires uniform, log_uniform or log_range"));
    }
    match forms {
        [Some(form), None, None, None] => choice(&form),
        [None, Some(form), None, None] => range(&form),
        [None, None, Some(form), None] => {
            let (low, high) = bounds(&form, -1e300)?;
            let steps = steps_count;
            Ok(Dimension::Uniform { low, high, steps })
        }
        [None, None, None, Some(form)] => {
            let (low, high) = bounds(&form, 1e-300)?;
            let steps = steps_count;
            Ok(Dimension::LogUniform { low, high, steps })
        }
        _ => Err(c.error(format!("expected {FORMS}"))),
    }
}

fn choice(c: &Cursor<'_>) -> Result<Dimension, SpecError> {
    value_list(c).map(Dimension::Choice)
}

/// Decodes one value to JSON text.
pub(super) fn value(c: &Cursor<'_>) -> Result<String, SpecError> {
    match c.get("written") {
        // Prism uses `written` to preserve a number's spelling, which JSON encoders would change.
        Some(text) => verbatim_value(&text),
        None => c.json_value("a string, number, boolean, null, or a list of these"),
    }
}

fn value_list(c: &Cursor<'_>) -> Result<Vec<String>, SpecError> {
    let items = c.items("a list of values", limits::CHOICES_MAX)?;
    let values = items
        .map(|item| value(&item))
        .collect::<Result<Vec<_>, _>>()?;
    if values.is_empty() {
        return Err(c.error("the list is empty: expected at least one value"));
    }
    Ok(values)
}

fn verbatim_value(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("a number", 4_096)?;
    match serde_json::from_str::<serde_json::Value>(text) {
        Ok(value) if value.is_number() || value.is_array() => Ok(text.to_owned()),
        _ => Err(c.error("expected a number, or a list")),
    }
}

fn range(c: &Cursor<'_>) -> Result<Dimension, SpecError> {
    let expected = "[from, to] or [from, to, step] in whole numbers";
    let items: Vec<Cursor<'_>> = c.items(expected, 3)?.collect();
    let (Some(from), Some(to)) = (items.first(), items.get(1)) else {
        return Err(c.error(format!("expected {expected}")));
    };
    let limit = 1 << 53;
    let (low, high) = (from.integer(-limit, limit)?, to.integer(-limit, limit)?);
    if low > high {
        return Err(c.error(format!(
            "invalid range from {low} to {high}: expected the lower bound first"
        )));
    }
    let step = items.get(2).map_or(Ok(1), |s| s.integer(1, limit))?;
    Ok(Dimension::Range {
        from: low,
        to: high,
        step,
    })
}

fn bounds(c: &Cursor<'_>, lowest: f64) -> Result<(f64, f64), SpecError> {
    let items: Vec<Cursor<'_>> = c.items("[low, high]", 2)?.collect();
    let [low, high] = items.as_slice() else {
        return Err(c.error("expected [low, high]"));
    };
    if lowest > 0.0 && low.number(-1e300, 1e300)? < 0.0 {
        return Err(
            low.error("expected a number above 0: write the value, such as 1e-5, not its exponent")
        );
    }
    let (low, high) = (low.number(lowest, 1e300)?, high.number(lowest, 1e300)?);
    if low < high {
        Ok((low, high))
    } else {
        Err(c.error(format!(
            "invalid range from {low} to {high}: expected the lower bound first"
        )))
    }
}
