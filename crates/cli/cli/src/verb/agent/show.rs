//! Tables of agents, steps and approvals.

use prism_api::agent::{AgentView, ApprovalView, StepView};
use prism_types::Millis;
use serde_json::Value;

use crate::exit::Failure;
use crate::output::{CliOutput, Column, Format, Table, doc, exact_numbers, human, text};
use crate::server::{now, typed};

pub(super) const PREVIEW_COLUMNS: usize = 200;

/// The start of a JSON value, for a table cell.
pub(crate) fn preview(value: Option<&Value>) -> String {
    text::fit(
        &value.map(exact_numbers::json).unwrap_or_default(),
        PREVIEW_COLUMNS,
    )
}

/// Prints one field as JSON, or the whole response if `-o` asks for it.
pub(crate) fn print_field(answer: &Value, field: &str, out: &CliOutput) -> Result<(), Failure> {
    match out.format {
        Format::Table if out.terminal => out.print(&doc::json(&answer[field])),
        Format::Table => out.print(&doc::json_line(&answer[field])),
        _ => out.doc(answer, Table::fields),
    }
}

/// Prints a one-line summary of a change, or the whole response if `-o` asks for it.
pub(crate) fn confirm(answer: &Value, summary: &str, out: &CliOutput) -> Result<(), Failure> {
    match out.format {
        Format::Table => out.print(&format!("{}\n", text::escape(summary))),
        _ => out.doc(answer, Table::fields),
    }
}

pub(super) fn agents(items: Vec<AgentView>) -> Table {
    let mut table = Table::new([
        ("name", Column::Whole),
        ("namespace", Column::Cut),
        ("state", Column::Whole),
        ("steps", Column::Right),
        ("version", Column::Right),
        ("tokens", Column::ExtraRight),
        ("cost", Column::ExtraRight),
        ("age", Column::Right),
        ("forked from", Column::IfUsed),
        ("message", Column::Cut),
    ]);
    for agent in items {
        let origin = agent.fork_origin().unwrap_or_default();
        table.row([
            agent.name,
            agent.namespace,
            agent.state.to_string(),
            agent.steps.to_string(),
            agent.version.map(|it| it.to_string()).unwrap_or_default(),
            agent.usage.tokens.to_string(),
            agent.usage.cost.to_string(),
            human::age(agent.created, now()),
            origin,
            agent.message.unwrap_or_default(),
        ]);
    }
    table
}

pub(super) fn steps(items: &[Value]) -> Result<Table, Failure> {
    let mut table = Table::new([
        ("step", Column::Cut),
        ("kind", Column::Whole),
        ("state", Column::Whole),
        ("attempt", Column::Right),
        ("age", Column::ExtraRight),
        ("took", Column::Right),
        ("input", Column::Cut),
        ("result", Column::Cut),
    ]);
    for item in items {
        let step: StepView = typed(item)?;
        let took = step
            .finished
            .map(|end| human::duration(end.since(step.started)));
        let result = match (item.get("result"), step.error, step.job) {
            (None, Some(error), _) => error.message,
            (None, None, Some(job)) => format!("job {job}"),
            (result, ..) => preview(result),
        };
        table.row([
            step.name,
            step.kind,
            step.state.to_string(),
            step.attempt.to_string(),
            human::age(step.started, now()),
            took.unwrap_or_default(),
            step.preview.unwrap_or_default(),
            result,
        ]);
    }
    Ok(table)
}

pub(super) fn approvals(items: Vec<ApprovalView>) -> Table {
    let mut table = Table::new([
        ("agent", Column::Whole),
        ("namespace", Column::Extra),
        ("id", Column::Whole),
        ("age", Column::Right),
        ("prompt", Column::Cut),
    ]);
    for request in items {
        table.row_wrapped([
            request.agent,
            request.namespace,
            request.id,
            human::age(request.created, now()),
            request.prompt,
        ]);
    }
    table
}

pub(super) fn fields(agent: &AgentView, answer: &Value) -> Table {
    let (usage, budget) = (&agent.usage, &agent.budget);
    let optional = |value: &Option<String>| value.clone().unwrap_or_default();
    let payload = |field: &str| preview(answer.get(field).filter(|value| !value.is_null()));
    let mut table = Table::fields();
    for (name, value) in [
        ("name", agent.name.clone()),
        ("id", agent.id.to_string()),
        ("namespace", agent.namespace.clone()),
        ("state", agent.state.to_string()),
        ("message", optional(&agent.message)),
        (
            "restored",
            optional(
                &agent
                    .restored
                    .then(|| "steps need decisions until `agent release`".to_owned()),
            ),
        ),
        ("version", optional(&agent.version.map(|it| it.to_string()))),
        ("turns", optional(&agent.turns.map(|it| it.to_string()))),
        (
            "upgrade",
            optional(
                &agent
                    .upgrade_pending
                    .then(|| "after the current turn".to_owned()),
            ),
        ),
        ("owner", optional(&agent.owner)),
        (
            "rights",
            optional(
                &agent
                    .rights
                    .as_ref()
                    .map(|rights| rights.as_str().to_owned()),
            ),
        ),
        ("image", optional(&agent.image)),
        ("node", optional(&agent.node_name)),
        ("created", human::timestamp(agent.created)),
        ("finished", optional(&agent.finished.map(human::timestamp))),
        (
            "files",
            optional(
                &agent
                    .directory_bytes
                    .filter(|bytes| *bytes > 0)
                    .map(human::size),
            ),
        ),
        ("mailbox", human::plural(agent.mailbox, "message")),
        (
            "cpu time",
            share(Millis(usage.cpu_ms), budget.cpu_ms.map(Millis)),
        ),
        (
            "wall time",
            share(Millis(usage.wall_ms), budget.wall_ms.map(Millis)),
        ),
        ("tokens", share(usage.tokens, budget.tokens)),
        ("cost", share(usage.cost, budget.cost)),
        ("input", payload("input")),
        ("result", payload("result")),
    ] {
        if !value.is_empty() {
            table.row([name, value.as_str()]);
        }
    }
    table
}

fn share<T: std::fmt::Display>(used: T, limit: Option<T>) -> String {
    match limit {
        Some(limit) => format!("{used} of {limit}"),
        None => used.to_string(),
    }
}
