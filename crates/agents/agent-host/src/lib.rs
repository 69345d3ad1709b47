//! Hosts the runs of durable agents on a worker. Each run has a Unix socket, whose calls the host
//! forwards to the leader together with versions of the agent's directory.

#![forbid(unsafe_code)]

mod activity;
mod attribution;
mod calls;
mod cancel;
mod check_speed;
mod command;
mod frozen;
mod host;
mod idle;
mod leader;
mod limits;
mod local_step;
mod masking;
mod monitor;
mod oversized;
mod ports;
mod replay_cache;
mod replay_link;
mod run;
mod save;
mod sdk;
mod server;
mod step_files;
mod stream;
mod threads;
mod ticket_file;
mod tickets;
mod timeouts;
mod warnings;

pub use host::{AgentHost, Discard, RunPaths};
pub use ports::{CommandOutput, LeaderLink, RunSandbox, SandboxCommand};
pub use run::RunConfig;
pub use server::SOCKET_NAME;
pub use stream::StreamChunk;
pub use threads::any_thread_busy;
