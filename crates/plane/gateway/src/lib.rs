//! The REST gateway. [`serve`] exposes the `prism-api` route table over HTTP/1.1. Handlers validate
//! a request, then propose a command or read committed state. The listener, each connection and
//! each stream have a task, linked by bounded queues.

#![forbid(unsafe_code)]

mod accept;
mod admission;
mod answer;
mod app;
mod ask;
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
mod desk;
mod effect;
mod events;
mod execs;
mod explain;
mod failover;
mod files;
mod forward;
mod gossip_keys;
mod gossip_metrics;
mod health;
mod heartbeat;
mod history;
mod idempotency;
mod images;
mod jobs;
mod join_tokens;
mod list;
mod locks;
mod log_events;
mod logs;
mod metrics;
mod namespaces;
mod nodes;
mod output;
mod outputs;
mod patient;
mod peers;
mod pipeline;
mod pulls;
mod query;
mod refuse;
mod request_digest;
mod resubmit;
mod results;
mod retry;
mod room;
mod sandboxes;
mod secrets;
mod server;
mod snapshots;
mod sse;
mod stream;
mod submit;
mod sweeps;
mod tap;
mod tasks;
mod tls;
mod tokens;
mod volumes;
mod watch;
mod webhooks;

pub use auth::{NewToken, new_token, read_token};
pub use certificates::Authority;
pub use config::{
    DiskGauge, DiskRoom, GatewayConfig, Peer, Peers, StoreGauge, StoreHealth, StoreTrouble,
};
pub use cors::CorsOrigin;
pub use desk::{Ground, Pipe, Reach};
pub use gossip_keys::{Gossip, Hint, HintState, KeyChange, KeyName, Traffic};
pub use join_tokens::Joining;
pub use query::check_query;
pub use server::{Gateway, serve, serve_tls};
pub use tls::Face;
