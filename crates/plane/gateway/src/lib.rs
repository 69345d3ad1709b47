//! The REST gateway. [`serve`] exposes the `prism-api` route table over HTTP/1.1. Handlers validate
//! a request, then propose a command or read committed state. The listener, each connection and
//! each stream have a task, linked by bounded queues.

#![forbid(unsafe_code)]

mod accept;
mod admission;
mod answer;
mod api_error;
mod api_request;
mod app;
mod attempts;
mod auth;
mod backups;
mod body;
mod ca;
mod cautions;
mod certificates;
mod channels;
mod client;
mod cluster;
mod conditions;
mod config;
mod connections;
mod contents;
mod cors;
mod effect;
mod events;
mod execs;
mod explain;
mod failover;
mod files;
mod forward;
mod gossip_keys;
mod health;
mod heartbeat;
mod history;
mod idempotency;
mod images;
mod jobs;
mod join_tokens;
mod leader_router;
mod list;
mod locks;
mod log_events;
mod log_source;
mod logs;
mod memory_budget;
mod metrics;
mod namespaces;
mod nodes;
mod output;
mod outputs;
mod peers;
mod pipeline;
mod pulls;
mod query;
mod request_digest;
mod request_span;
mod resubmit;
mod results;
mod retry;
mod sandboxes;
mod schedules;
mod secrets;
mod server;
mod snapshots;
mod sse;
mod stacks;
mod stream;
mod submit;
mod sweeps;
mod tasks;
mod tls;
mod tokens;
mod vault_secrets;
mod volumes;
mod watch;
mod webhooks;
mod workloads;
mod write_timeout;

pub use auth::{NewToken, new_token, read_token};
pub use certificates::Authority;
pub use config::{
    DiskGauge, DiskRoom, GatewayConfig, Peer, Peers, StoreGauge, StoreHealth, StoreTrouble,
};
pub use cors::CorsOrigin;
pub use gossip_keys::{Gossip, GossipHint, GossipStats, HintState, KeyChange, KeyName};
pub use join_tokens::JoinEndpoint;
pub use leader_router::{GatewayDeps, ServerDialer, ServerStream};
pub use query::check_query;
pub use server::http2::{ApiConnection, serve_http2};
pub use server::{Gateway, serve, serve_tls};
pub use tls::TlsProvider;
pub use vault_secrets::SecretReader;
