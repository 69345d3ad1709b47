//! Encodes a sweep's space and search for an API request.

use serde_json::{Value, json};

use crate::points::value_of;
use crate::search::Method;
use crate::sweep::{Dimension, Search, SweepWork};
use crate::values::fields;

pub(super) fn space(work: &SweepWork) -> Value {
    let mut space: Value = work
        .space
        .iter()
        .map(|(name, d)| (name, dimension(d)))
        .collect();
    for condition in work.plan().iter().flat_map(|plan| &plan.conditions) {
        let entry = &mut space[&condition.parameter];
        entry["when"] = condition
            .when
            .iter()
            .map(|(name, allowed)| (name, list(allowed)))
            .collect();
        if let Some(otherwise) = &condition.otherwise {
            entry["else"] = value(otherwise);
        }
    }
    space
}

pub(super) fn search(search: &Search) -> Value {
    let plan = match search {
        Search::Grid => return json!("grid"),
        Search::Random { points, seed } => return json!({"random": points, "seed": seed}),
        Search::Planned(plan) => plan,
    };
    let mut search = match &plan.method {
        Method::Grid => json!({"grid": true}),
        Method::Random(points) => json!({"random": points}),
        Method::Bayes(points) => json!({"bayes": points}),
        Method::Hyperband(hyperband) => json!({"hyperband": hyperband}),
        Method::Population(population) => json!({"population": population}),
    };
    search["seed"] = json!(plan.seed);
    if !plan.given.is_empty() {
        let point = |text: &String| {
            fields(text)
                .into_iter()
                .map(|(name, text)| (name, value(text)))
                .collect::<Value>()
        };
        search["list"] = plan.given.iter().map(point).collect();
    }
    search
}

/// Encodes a value, using `{"written": TEXT}` if JSON encoding would change a number's spelling.
fn value(text: &str) -> Value {
    let value = value_of(text);
    let rewritten = (value.is_number() || value.is_array()).then(|| value.to_string());
    match rewritten.is_some_and(|rewritten| rewritten != text) {
        true => json!({"written": text}),
        false => value,
    }
}

fn list(values: &[String]) -> Value {
    values.iter().map(|text| value(text)).collect()
}

fn dimension(dimension: &Dimension) -> Value {
    let stepped = |form: &str, low: f64, high: f64, steps: Option<u32>| match steps {
        Some(steps) => json!({form: [low, high], "steps": steps}),
        None => json!({form: [low, high]}),
    };
    match dimension {
        Dimension::Choice(values) => json!({"choice": list(values)}),
        Dimension::LogRange { from, to } => json!({"log_range": [from, to]}),
        Dimension::Range { from, to, step } => json!({"range": [from, to, step]}),
        Dimension::Uniform { low, high, steps } => stepped("uniform", *low, *high, *steps),
        Dimension::LogUniform { low, high, steps } => stepped("log_uniform", *low, *high, *steps),
    }
}
