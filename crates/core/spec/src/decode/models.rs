//! Decodes `model_apis` and `model_budget`.

use std::collections::BTreeMap;

use prism_types::model::{ModelBudget, NanoUsd};

use super::attachments::one_or_many;
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields, nested};
use crate::{Attachments, IsolationSpec, KindSpec, ModelApiEntry, ModelSpecError, limits};

pub(super) const FIELDS: &[Field] = fields! {
    /// [Model APIs](model-calls.md) that programs may call, at most one for each provider. Prism allows the host, keeps the key outside the sandbox
    /// and meters each call. A string is `PROVIDER[=URL][,secret=NAME]`.
    "model_apis" in [Job, Sweep, Sandbox, Workload, AgentProcess] {
        type: "list of strings or objects", default: "none",
        schema: json!({"maxItems": 3, "type": "array", "items": {"type": ["string", "object"], "properties": {}}}),
    }
    /// The provider, or the protocol of a compatible server.
    "model_apis.provider" in [Job, Sweep, Sandbox, Workload, Agent] {
        type: "`openai`, `anthropic` or `gemini`", default: "required", schema: keyword("openai|anthropic|gemini"),
    }
    /// Base URL of a compatible server. A host without dots is a workload, which needs no entry in `services`. A private address or `host.prism.internal`
    /// needs a token with `--allow private-network`.
    "model_apis.url" in [Job, Sweep, Sandbox, Workload, Agent] { type: "URL", default: "the provider's", schema: text() }
    /// Secret that holds the key.
    "model_apis.secret" in [Job, Sweep, Sandbox, Workload, Agent] { type: "string", default: "`PROVIDER-api-key`; none with `url`", schema: text() }
    /// Records the bodies of requests and responses, with secrets masked.
    "model_apis.keep_bodies" in [Job, Sweep, Sandbox, Workload, Agent] { type: "boolean", default: "`false`", schema: boolean() }
    /// Limits on the model calls of all tasks together. Needs `model_apis`.
    "model_budget" in [Job, Sweep] { type: "object", default: "none", schema: object() }
    /// Limits on the sandbox's model calls. Each fork starts with the whole budget. Needs `model_apis`.
    "model_budget" in [Sandbox] { type: "object", default: "none", schema: object() }
    /// Limits on the model calls of all replicas together, for each UTC month. Needs `model_apis`.
    "model_budget" in [Workload] { type: "object", default: "none", schema: object() }
    /// Limits on the metered model calls of the agent, its sub-agents and their jobs together. Separate from `budget`, which counts what steps report.
    "model_budget" in [Agent] { type: "object", default: "none", schema: object() }
    /// Cost in US dollars, above 0.
    "model_budget.usd" in [Job, Sweep, Sandbox, Workload, Agent] { type: "number", default: "no limit", schema: json!({"type": "number", "minimum": 1e-9}) }
    /// Input and output tokens together.
    "model_budget.tokens" in [Job, Sweep, Sandbox, Workload, Agent] {
        type: "integer", default: "no limit", schema: json!({"type": "integer", "format": "int64", "minimum": 1}),
    }
    /// Calls that may start in a minute. Further calls wait.
    "model_budget.calls_per_minute" in [Job, Sweep, Sandbox, Workload, Agent] { type: "integer", default: "no limit", schema: count(1, u32::MAX) }
};

/// Adds both fields to `attached`, which already has its secrets and services. `kind` is set for a workload.
pub(super) fn add_to(
    top: &Cursor<'_>,
    kind: Option<&KindSpec>,
    attached: &mut Attachments,
) -> Result<(), SpecError> {
    attached.model_budget = top.optional("model_budget", budget)?.unwrap_or_default();
    let entries = one_or_many(top, "model_apis", entry)?;
    if entries.is_empty() {
        return Ok(());
    }
    if let Some(KindSpec::Docker(_) | KindSpec::Vm(_) | KindSpec::Custom(_)) = kind {
        let message = "Prism cannot meter this kind of workload; use kind: container or microvm";
        top.reject_fields(&["model_apis"], message)?;
    }
    if top.get("services").and_then(|c| c.as_text()) == Some("none")
        && let Some(workload) = entries.iter().find_map(|entry| entry.api.service())
    {
        let message = format!("`model_apis` uses the workload {workload}; remove `services: none`");
        top.reject_fields(&["services"], &message)?;
    }
    attached.set_model_apis(entries).map_err(located(top))
}

/// Checks the APIs and the budget against the rest of a job or sandbox.
pub(super) fn check(
    top: &Cursor<'_>,
    attached: &Attachments,
    isolation: IsolationSpec,
    env: &BTreeMap<String, String>,
) -> Result<(), SpecError> {
    let checked = attached.check_model_apis(isolation, env);
    checked
        .and(attached.check_model_budget(false))
        .map_err(located(top))
}

/// Gives an error the position of its field.
pub(super) fn located(top: &Cursor<'_>) -> impl Fn(ModelSpecError) -> SpecError {
    move |error| top.error_below(&error.field, error.message)
}

fn entry(c: &Cursor<'_>) -> Result<ModelApiEntry, SpecError> {
    let refuse = |error: ModelSpecError| c.error(error.message);
    if !c.is_table() {
        let text = c.text("an API such as openai or openai=URL", limits::PATH_MAX)?;
        return text.parse().map_err(refuse);
    }
    c.check_fields("a table", nested("model_apis"))?;
    let text = |c: &Cursor<'_>| c.text("a string", limits::PATH_MAX).map(str::to_owned);
    let provider = text(&c.require("provider")?)?;
    let (url, secret) = (c.optional("url", text)?, c.optional("secret", text)?);
    let mut entry =
        ModelApiEntry::new(&provider, url.as_deref(), secret.as_deref()).map_err(refuse)?;
    entry.api.keep_bodies = c.optional("keep_bodies", |c| c.boolean())? == Some(true);
    Ok(entry)
}

fn budget(table: &Cursor<'_>) -> Result<ModelBudget, SpecError> {
    table.check_fields("a table such as {usd: 5}", nested("model_budget"))?;
    let tokens = table.optional("tokens", |c| c.integer(1, i64::MAX))?;
    Ok(ModelBudget {
        cost: table.optional("usd", dollars)?,
        tokens: tokens.map(i64::unsigned_abs),
        calls_per_minute: table.optional("calls_per_minute", |c| c.count(1, u32::MAX))?,
    })
}

/// Also accepts a string, because an app's settings store fractions as they were written.
fn dollars(c: &Cursor<'_>) -> Result<NanoUsd, SpecError> {
    const EXPECTED: &str = "an amount of US dollars above 0, such as 5 or 0.25";
    let text = c.scalar(EXPECTED, 64)?;
    let amount = text.parse().ok().and_then(NanoUsd::from_dollars);
    amount
        .filter(|amount| amount.0 > 0)
        .ok_or_else(|| c.error(format!("expected {EXPECTED}, found {}", quoted(text))))
}
