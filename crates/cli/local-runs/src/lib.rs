//! Runs without a server: run directories, their locks and retention, the embedded node, and sharing of the
//! host's capacity. Prints nothing: messages go to a [`RunObserver`].

#![forbid(unsafe_code)]

pub mod admission;
pub mod backend;
pub mod cache;
mod capacity;
pub mod claim;
pub mod demand;
pub mod digest;
pub mod directory;
pub mod dirs;
pub mod endpoint;
mod error;
pub mod failed_dependency;
pub mod group;
mod interrupted;
pub mod labels;
pub mod limits;
pub mod lookup;
pub mod node;
mod observer;
pub mod pipeline;
pub mod retention;
pub mod reuse;
pub mod secrets;
pub mod single_instance;
pub mod superseded;
pub mod units;

pub use error::{LocalError, LocalErrorKind};
pub use observer::RunObserver;
