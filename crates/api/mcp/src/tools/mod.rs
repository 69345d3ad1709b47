//! The tool table.

pub(crate) mod agents;
mod cell;
mod commands;
mod files;
mod inspect;
mod kind;
mod manage;
mod reply;
mod spec_schema;

use futures::future::BoxFuture;
use rmcp::model::{CallToolResult, Tool, ToolAnnotations};

use crate::call::ToolCall;
use crate::error::ToolResult;
use crate::parameter::ValueType::{Count, Name};
use crate::parameter::{self, Parameter, optional, required};

const SANDBOX: Parameter = required("sandbox", Name, "Sandbox ID or name");
const ID: Parameter = required("id", Name, "ID or name");
const LIMIT: Parameter = optional("limit", Count, "Page size. Default 50");
const CURSOR: Parameter = optional("cursor", Name, "`next` from the previous page");

pub(crate) type Reply = ToolResult<CallToolResult>;

/// Clients use a tool's effect to decide whether to ask the user first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    ReadOnly,
    Additive,
    Destructive,
}

pub(crate) struct ToolSpec {
    name: &'static str,
    description: &'static str,
    effect: Effect,
    parameters: &'static [Parameter],
    run: for<'a> fn(&'a ToolCall) -> BoxFuture<'a, Reply>,
}

impl ToolSpec {
    pub(crate) fn describe(&self) -> Tool {
        let hints = ToolAnnotations::new()
            .read_only(self.effect == Effect::ReadOnly)
            .destructive(self.effect == Effect::Destructive);
        Tool::new(
            self.name,
            self.description,
            parameter::schema(self.parameters),
        )
        .with_annotations(hints)
    }

    pub(crate) async fn call(&self, call: &ToolCall) -> Reply {
        parameter::validate(self.parameters, &call.arguments)?;
        (self.run)(call).await
    }
}

pub(crate) fn all() -> impl Iterator<Item = &'static ToolSpec> {
    [
        manage::TOOLS,
        spec_schema::TOOLS,
        commands::TOOLS,
        files::TOOLS,
        inspect::TOOLS,
        agents::TOOLS,
    ]
    .into_iter()
    .flatten()
}

pub(crate) fn find(name: &str) -> Option<&'static ToolSpec> {
    all().find(|tool| tool.name == name)
}
