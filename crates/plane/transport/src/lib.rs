//! Multiplexes a worker's session messages and RPCs over one byte stream. The worker dials, so it needs no
//! open port. Long messages are split into interleaved frames so that they cannot delay heartbeats. The peer
//! is already authenticated, but every length it sends is still bounded.

#![forbid(unsafe_code)]

mod answer;
mod ask;
mod call_codec;
mod calls;
mod carry;
mod error;
mod frame;
mod greet;
#[doc(hidden)]
pub mod internals;
mod legacy;
mod limits;
mod message;
mod read;
mod request;
mod versions;
mod write;

pub use ask::RemoteNode;
pub use carry::{GreetedStream, Link, carry_control, carry_greeted, carry_worker, greet_control};
pub use error::{WireError, versions};
pub use message::SessionMessage;
pub use versions::PROTOCOL_VERSIONS;
