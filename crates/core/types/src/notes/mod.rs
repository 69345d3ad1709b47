//! Typed counterparts of the messages in run reports and job records. Code branches on these, so
//! that the messages are only for people.

mod job;
mod legacy;
mod run;

pub use job::JobNotes;
pub use run::{RunNote, RunNotes};
