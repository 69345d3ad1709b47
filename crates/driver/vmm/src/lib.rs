//! Starts and controls virtual machine monitors.

mod monitor;
pub mod probe;

pub use monitor::{Monitor, MonitorConfig, ShutdownCause};
