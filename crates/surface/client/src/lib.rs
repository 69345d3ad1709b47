//! The typed HTTP client, with one method per `prism-api` route and streams read by `next().await`.
//! Changes carry an idempotency key, so retrying after a lost connection is safe. The client prints
//! nothing and reads no configuration.

#![forbid(unsafe_code)]

mod access;
mod backups;
mod channel;
mod error;
mod exec;
#[doc(hidden)]
pub mod internals;
mod jobs;
mod legacy;
mod list;
mod nodes;
mod raw;
mod sandboxes;
mod stacks;
mod stream;
mod sweeps;
mod tls;
mod transport;
mod url;
mod workloads;

pub use access::{Events, EventsQuery};
pub use channel::Channel;
pub use error::ClientError;
pub use exec::{ExecOutput, ExecStream, Execs};
pub use jobs::{Jobs, LogsQuery};
pub use legacy::notes::{ViewNotes, message_beam};
pub use legacy::with_candidate_causes;
pub use list::ListQuery;
pub use nodes::Nodes;
pub use raw::RawRequest;
pub use sandboxes::{Files, Sandboxes};
pub use stacks::Stacks;
pub use stream::{ByteStream, EventStream, Lines};
pub use sweeps::Sweeps;
pub use tls::{TlsOptions, pin};
pub use transport::Client;
pub use workloads::{ApplyOptions, Workloads};

/// What a call answers.
pub type Result<T, E = ClientError> = std::result::Result<T, E>;
