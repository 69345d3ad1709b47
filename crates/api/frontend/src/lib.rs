//! The interface between the gateway and its frontends: the dashboard, E2B, MCP, A2A and gRPC.
//! A frontend translates its own protocol into API requests, which carry the client's credentials.

#![forbid(unsafe_code)]

mod client;
mod connection;
mod frontend;
pub mod identity;
pub mod interpreter;
mod output;
mod sandbox_credential;
mod token;

pub use client::{ApiClient, ApiError, check_status, read_body};
pub use connection::{ApiConnection, ApiHandler};
pub use frontend::Frontend;
pub use output::{ExecChunk, ExecSource, OutputReader, OutputSource, await_node, resuming_log};
pub use sandbox_credential::{
    SandboxCredential, SandboxProof, SandboxTokenIssuer, TokenPurpose, derive_sandbox_key,
};
pub use token::{NewToken, new_token, read_token};
