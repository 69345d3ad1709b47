//! Serves agent types over the JSON-RPC binding of the Agent2Agent (A2A) protocol, version 1.0.
//!
//! The crate keeps no state. It translates each request into requests to the HTTP API with the
//! caller's token, so any server can answer for any task.

#![forbid(unsafe_code)]

mod address;
mod answer;
mod card;
mod client;
mod draft;
mod endpoint;
mod error;
mod feed;
mod input;
mod listing;
mod operations;
mod output;
mod request;
mod response;
mod task;
mod updates;

pub use endpoint::frontend;
