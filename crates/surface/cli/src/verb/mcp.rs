//! `mcp`: serve the MCP tools on standard input and output.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use prism_api::{ApiRequest, Route};
use prism_client::{ByteStream, Client, ClientError, RawRequest};
use prism_mcp::{ApiResponse, NativeApi, ToolError};
use prism_types::{Fault, Name};

use crate::exit::{CliResult, Exit, Failure};
use crate::server::Server;

/// Longer than the deadline that the tools enforce themselves.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves one MCP client until it closes standard input.
///
/// # Errors
/// When the input is not MCP, or the output cannot be written.
pub async fn run(server: &Server) -> CliResult {
    let api = RemoteApi {
        client: server.client().clone(),
        namespace: server.target().namespace.clone(),
    };
    prism_mcp::serve_stdio(Arc::new(api))
        .await
        .map_err(|error| {
            Failure::failed(Fault::Output, format!("the MCP connection failed: {error}"))
        })?;
    Ok(Exit::Ok)
}

struct RemoteApi {
    client: Client,
    namespace: Option<Name>,
}

fn raw_request(call: ApiRequest) -> RawRequest {
    let mut request = RawRequest::new(call.op).bytes(call.body);
    for part in call.path {
        request = request.at(part);
    }
    for (name, value) in call.query {
        request = request.query(name, value);
    }
    if request.has("wait") && !Route::of(call.op).is_mutating() {
        request = request.extra_timeout(LONG_POLL_TIMEOUT);
    }
    if let Some(key) = call.key {
        request = request.key(key);
    }
    request
}

impl NativeApi for RemoteApi {
    fn namespace(&self) -> Option<&str> {
        self.namespace.as_ref().map(Name::as_str)
    }

    fn send(&self, call: ApiRequest) -> BoxFuture<'_, Result<ApiResponse, ToolError>> {
        let request = raw_request(call);
        Box::pin(async move {
            let body = self.client.download(request, 0).await.map_err(tool_error)?;
            Ok(ApiResponse {
                offset: body.offset(),
                body: Box::pin(futures::stream::try_unfold(body, next_chunk)),
            })
        })
    }
}

async fn next_chunk(mut body: ByteStream) -> Result<Option<(Bytes, ByteStream)>, ToolError> {
    let chunk = body.next().await.map_err(tool_error)?;
    Ok(chunk.map(|chunk| (chunk, body)))
}

fn tool_error(error: ClientError) -> ToolError {
    match error {
        ClientError::Api { body, .. } => ToolError::from(*body),
        other => ToolError::new(other),
    }
}
