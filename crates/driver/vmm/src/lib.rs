//! Starts and controls virtual machine monitors.

mod monitor;
pub mod probe;
mod qemu;
pub mod wait;

use std::io;

use prism_vm_protocol::machine::MonitorKind;

pub use monitor::{Monitor, MonitorConfig, ShutdownCause};

/// Returns the controller for a monitor that is not yet spawned.
pub fn create(kind: MonitorKind, config: MonitorConfig) -> io::Result<Box<dyn Monitor>> {
    match kind {
        MonitorKind::Qemu => Ok(Box::new(qemu::Qemu::new(config))),
        _ => Err(io::Error::other(format!("{kind} is not supported"))),
    }
}
