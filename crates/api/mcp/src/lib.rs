//! The Model Context Protocol (MCP) server. Its tools keep no state and only send requests to the
//! HTTP API, so the caller's role, quotas and audit trail apply. The same tools serve `/mcp` and
//! `prismctl mcp`.

#![forbid(unsafe_code)]

mod agent_client;
mod api;
mod call;
mod error;
mod excerpt;
mod http;
mod methods;
mod parameter;
mod server;
mod tools;

pub use api::{ApiResponse, NativeApi};
pub use error::ToolError;
pub use http::frontend;
pub use server::serve_stdio;
