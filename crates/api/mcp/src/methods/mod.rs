//! Offers the methods of agent types as tools. The list is read from the API for each request.

mod name;
mod schema;

use std::time::Duration;

use prism_api::agent::{AgentTypeView, Json, MethodSchemas};
use rmcp::model::{Tool, ToolAnnotations};

use crate::agent_client::AgentClient;
use crate::call::{KEY, ToolCall};
use crate::error::{ToolError, ToolResult};
use crate::parameter::{self, Parameter};
use crate::tools::Reply;
use crate::tools::agents::{self, AGENT_KEY, FIRST_WAIT, INPUT};

/// Models choose badly among many tools, and some APIs refuse more than 128 from all servers.
const METHOD_TOOLS_MAX: usize = 40;
const DESCRIPTION_MAX: usize = 500;
/// Clients list the tools when they start, and drop a server that is slow to answer.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

const PARAMETERS: &[Parameter] = &[AGENT_KEY, INPUT, FIRST_WAIT, KEY];

pub(crate) fn is_tool_name(name: &str) -> bool {
    name.starts_with(name::PREFIX)
}

/// The tools that depend on the token.
#[derive(Default)]
pub(crate) struct MethodTools {
    pub tools: Vec<Tool>,
    /// Whether the token can use nothing but agents.
    pub is_caller_token: bool,
}

/// Returns the tools for the methods that the token may call in its namespace.
pub(crate) async fn list(call: &ToolCall) -> MethodTools {
    let mut found = MethodTools::default();
    // The fixed tools must stay available to a token that cannot read agents, and during an
    // outage. `list_agent_types` reports the error.
    _ = tokio::time::timeout(LIST_TIMEOUT, add_tools(call, &mut found)).await;
    found
}

async fn add_tools(call: &ToolCall, found: &mut MethodTools) -> ToolResult<()> {
    let client = AgentClient::new(call).await?;
    found.is_caller_token = client.uses_tasks;
    let tools = &mut found.tools;
    for listed in client.callable_types().await? {
        let free = METHOD_TOOLS_MAX - tools.len();
        // A model would take a part of a type's methods for all of them.
        if listed.methods.is_none_or(|all| all.len() > free) {
            continue;
        }
        // The type may have been removed meanwhile.
        if let Ok(of) = client.agent_type(&listed.name).await {
            let methods = of.schemas.iter().flatten().take(free);
            tools.extend(methods.map(|(method, schemas)| describe(&of, method, schemas)));
        }
    }
    Ok(())
}

fn describe(of: &AgentTypeView, method: &str, schemas: &MethodSchemas) -> Tool {
    let shorten = |text: &str| text[..text.floor_char_boundary(DESCRIPTION_MAX)].to_owned();
    let description = format!(
        "{}\n\nCalls the method `{method}` of the agent `{}/KEY`. {}",
        shorten(&schemas.description().unwrap_or_default()),
        of.name,
        shorten(of.description.as_deref().unwrap_or_default()),
    );
    let arguments = schema::arguments(schemas.input.as_ref().map(Json::as_str));
    // Prism cannot know what a method does.
    let hints = ToolAnnotations::new().read_only(false).destructive(true);
    let description = description.trim().to_owned();
    Tool::new(name::encode(&of.name, method), description, arguments).with_annotations(hints)
}

/// Calls the method that a tool's name stands for. The API checks the token and the input.
pub(crate) async fn call(call: &ToolCall, tool: &str) -> Reply {
    parameter::validate(PARAMETERS, &call.arguments)?;
    let client = AgentClient::new(call).await?;
    if let Some((of, method)) = name::decode(tool) {
        return agents::start(&client, of, method).await;
    }
    for of in client.callable_types().await? {
        let mut methods = of.methods.iter().flatten();
        if let Some(method) = methods.find(|it| name::encode(&of.name, it) == tool) {
            return agents::start(&client, &of.name, method).await;
        }
    }
    Err(ToolError::new(format!(
        "the tool `{tool:.64}` names no method that you may call; use list_agent_types"
    )))
}

#[cfg(test)]
mod tests;
