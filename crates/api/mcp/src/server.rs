//! Connects the tools to the protocol implementation.

use std::io;
use std::sync::Arc;

use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, Implementation, ListToolsResult,
    PaginatedRequestParams, ServerCapabilities, ServerConfig, Tool,
};
use rmcp::service::{RequestContext, ServerInitializeError};
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt};
use serde_json::Value;

use crate::call::ToolCall;
use crate::tools::{self, ToolSpec};
use crate::{NativeApi, ToolError, methods};

const INSTRUCTIONS: &str = "Prism runs programs on the user's cluster. For interactive work, create \
a sandbox, run commands or code in it, and delete it afterwards. Use a job for batch tasks, a sweep \
to search parameters, and a workload for a service. Tools that start with agent_ call the user's \
deployed agents; list_agent_types shows them all. Every call returns within a minute. Unfinished \
work continues: pass its ID to get_command, get_agent_call or get_status. Timestamps are Unix milliseconds.";

#[derive(Clone)]
pub(crate) struct ToolServer(pub Arc<dyn NativeApi>);

impl ServerHandler for ToolServer {
    fn get_info(&self) -> ServerConfig {
        // Prompts and resources are empty lists: the conformance suite treats a refused list as an error.
        let capabilities = ServerCapabilities::builder()
            .enable_prompts()
            .enable_resources()
            .enable_tools();
        ServerConfig::new(capabilities.build())
            .with_server_info(Implementation::new("prism", env!("CARGO_PKG_VERSION")))
            .with_instructions(INSTRUCTIONS)
    }

    fn get_tool(&self, name: &str) -> Option<Tool> {
        tools::find(name).map(ToolSpec::describe)
    }

    async fn list_tools(
        &self,
        page: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        if page.is_some_and(|page| page.cursor.is_some()) {
            return Err(ErrorData::invalid_params(
                "invalid cursor: the tool list has one page",
                None,
            ));
        }
        let found = methods::list(&ToolCall::new(self.0.clone(), Value::Null)).await;
        let mut all = match found.is_caller_token {
            true => Vec::from_iter(tools::agents::TOOLS.iter().map(ToolSpec::describe)),
            false => Vec::from_iter(tools::all().map(ToolSpec::describe)),
        };
        all.extend(found.tools);
        Ok(ListToolsResult::with_all_items(all))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let name: &str = &request.name;
        let tool = tools::find(name);
        if tool.is_none() && !methods::is_tool_name(name) {
            return Err(ErrorData::invalid_params(
                format!("unknown tool `{name:.64}`"),
                None,
            ));
        }
        let arguments = Value::Object(request.arguments.unwrap_or_default());
        let call = ToolCall::new(self.0.clone(), arguments);
        let run = async {
            match tool {
                Some(tool) => tool.call(&call).await,
                None => methods::call(&call, name).await,
            }
        };
        let result = tokio::select! {
            result = run => result,
            () = context.ct.cancelled() => Err(ToolError::new("the call was cancelled; work that it started continues")),
        };
        Ok(result
            .unwrap_or_else(|error| CallToolResult::structured_error(error.into_json()))
            .into())
    }
}

/// Serves one client on standard input and output, until the input is closed.
///
/// # Errors
/// When the client does not start with a valid request, or the output cannot be written.
pub async fn serve_stdio(api: Arc<dyn NativeApi>) -> io::Result<()> {
    match ToolServer(api).serve(rmcp::transport::stdio()).await {
        Ok(service) => service.waiting().await.map(drop).map_err(io::Error::other),
        Err(ServerInitializeError::ConnectionClosed(_)) => Ok(()),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}
