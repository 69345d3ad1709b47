//! Reads the requests and responses of model APIs.

#![forbid(unsafe_code)]

mod abandoned;
mod counts;
mod endpoint;
mod error_reply;
mod event_stream;
mod fields;
mod input;
mod reader;
mod reply;
mod request;
mod scanner;

pub use abandoned::ServerTimes;
pub use endpoint::{Endpoint, Target, without_key};
pub use error_reply::{ErrorReply, RequestError};
pub use reader::ReplyReader;
pub use reply::ReplyUsage;
pub use request::{BodyEdit, MODEL_BYTES_MAX, ModelRequest};

/// The usual size of a token, for estimates.
const BYTES_PER_TOKEN: u64 = 4;
