//! Adds a task's model calls to its outcome: a refusal to a failure, and the totals to the result
//! of a beam (sweep trial).

use std::io;

use prism_meter_hub::RunUsage;
use prism_protocol::TaskOutcome;
use prism_types::model::ModelSpend;
use prism_types::{LateFailure, MessageMarker, Reason, RunNote};
use serde_json::{Map, Value};

use super::{RESULT_MAX, beam};
use crate::metrics::ExpectedMetrics;

const COST_FIELD: &str = "model_usd";
const TOKENS_FIELD: &str = "model_tokens";

impl ExpectedMetrics {
    fn has_metered_objective(&self) -> bool {
        self.has_model_apis && matches!(self.objective.as_deref(), Some(COST_FIELD | TOKENS_FIELD))
    }

    /// The metrics that the beam itself must print.
    pub fn printed(&self) -> Self {
        let mut printed = self.clone();
        if self.has_metered_objective() {
            let objective = printed.objective.take();
            // Early stopping sees only printed lines.
            printed.rule = printed.rule.or(self.first_rung.and(objective));
        }
        printed
    }
}

/// Adds the calls of the task's run. `expected` is the default for a task that is not a beam.
pub fn add_model_usage(
    outcome: &mut TaskOutcome,
    usage: io::Result<RunUsage>,
    expected: &ExpectedMetrics,
) {
    let report = &mut outcome.report;
    let usage = match usage {
        Ok(usage) => usage,
        Err(e) => return report.add_detail(&format!("could not read its model calls: {e}")),
    };
    if let Some(why) = usage.refusal.filter(|_| report.failure().is_some()) {
        // Clients take the first line of a message for Prism's notes.
        let why = why.replace(char::is_control, " ");
        let note = format!("a model call was refused: {why}");
        report.add_note(RunNote::ModelCallRefused, &note);
    }
    // The leader takes any result of an interrupted beam for its progress so far.
    let is_interrupted = matches!(report.failure(), Some(Reason::Lost | Reason::Cancelled));
    if !expected.has_model_apis || is_interrupted && outcome.result.is_none() {
        return;
    }
    let spent = usage.spent;
    if let Some(why) = usage.shortfall {
        // A partial cost would rank the beam as the cheapest. Only a failed beam can run again.
        if expected.has_metered_objective() && report.failure().is_none() {
            let why = why.replace(char::is_control, " ");
            let why = format!("it has no {COST_FIELD} or {TOKENS_FIELD}, because {why}");
            report.fail_late(LateFailure::Unusable, &why);
        }
        let printed = outcome.result.as_deref().and_then(without_totals);
        outcome.result = printed.or(outcome.result.take());
        return;
    }
    if expected.objective.as_deref() == Some(COST_FIELD) && !is_priced(spent) {
        report.add_detail(&format!(
            "it has no {COST_FIELD}, because {} of its model calls had no price and {} could not be metered; see them with `prismctl calls`",
            spent.unpriced, spent.unmetered
        ));
    }
    let mut result = with_totals(outcome.result.as_deref().unwrap_or("{}"), spent);
    if result.len() > RESULT_MAX {
        let why = format!(
            "{} is {} bytes long with {COST_FIELD} and {TOKENS_FIELD}, but at most {RESULT_MAX} {}",
            MessageMarker::ResultProblem,
            result.len(),
            MessageMarker::ResultTooLarge
        );
        report.add_note(RunNote::ResultTooLarge, &why);
        result = beam::small_fields(&result).unwrap_or_else(|| with_totals("{}", spent));
    }
    outcome.result = Some(result);
}

fn is_priced(spent: ModelSpend) -> bool {
    spent.unpriced == 0 && spent.unmetered == 0
}

/// Appends to the text of a JSON object, because parsing it would change how its numbers are written.
fn with_totals(result: &str, spent: ModelSpend) -> String {
    let result = without_totals(result).unwrap_or_else(|| result.to_owned());
    let open = result
        .trim_end()
        .strip_suffix('}')
        .unwrap_or("{")
        .trim_end();
    let comma = if open.ends_with('{') { "" } else { "," };
    let cost = match is_priced(spent) {
        true => format!("\"{COST_FIELD}\":{},", spent.cost.dollars()),
        false => String::new(),
    };
    format!("{open}{comma}{cost}\"{TOKENS_FIELD}\":{}}}", spent.tokens())
}

/// Removes the totals that a beam printed itself. Returns `None` if it printed none.
fn without_totals(result: &str) -> Option<String> {
    let mut fields: Map<String, Value> = serde_json::from_str(result).ok()?;
    let before = fields.len();
    fields.retain(|name, _| name != COST_FIELD && name != TOKENS_FIELD);
    (fields.len() < before).then(|| Value::Object(fields).to_string())
}
