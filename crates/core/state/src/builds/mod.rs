//! Image builds. The leader's build service runs them and proposes their steps and results.

pub(crate) mod area;
mod change;
mod command;
mod decide;
mod limits;
mod record;
mod steps;

pub use change::{BuildChange, build_log_key, decode_build_log};
pub use command::{BuildCommand, BuildReport, NewBuild};
pub use record::{BuildRecord, BuildSummary};
