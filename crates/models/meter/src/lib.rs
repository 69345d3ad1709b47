//! Meters the model calls of one run. It is part of the run's network relay, so it outlives the
//! daemon, and the program can neither read the key nor go around the meter.

#![forbid(unsafe_code)]

mod abandoned;
mod admission;
mod api;
mod body;
mod call;
mod capture;
mod connection;
mod decoder;
mod journal;
mod journal_entry;
mod ledger;
mod link;
mod mask;
mod meter;
mod request;
mod response;
mod settings;
mod usage_option;

pub use abandoned::AbandonedReply;
pub use body::{BoxedBody, BoxedError};
pub use capture::KEPT_BYTES_MAX;
pub use journal_entry::{JournalEntry, SEGMENT_BYTES};
pub use link::{CallDecision, CallHeld, CallRequest, LINE_BYTES_MAX, MeterIdentity, ToHub};
pub use meter::Meter;
pub use request::REQUEST_BYTES_MAX;
pub use settings::{MeterSettings, MeteredApi};
