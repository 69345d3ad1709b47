//! Multiplexes streams over the one connection between a shim and its guest.
//!
//! Both ends of a stream are Unix sockets, and half-closes are forwarded. Each stream has its own
//! window, so a stalled reader delays no other stream. Only the host opens streams. Each
//! [`Mux::connect`] starts a session, which closes the guest's earlier streams.

mod frame;
mod guest;
mod host;
mod link;
mod stream;
#[cfg(test)]
mod tests;

pub use guest::{Session, serve};
pub use host::Mux;

/// The maximum number of open streams.
pub const MAX_STREAMS: usize = 512;

fn violation(problem: &str) -> std::io::Error {
    let message = format!("guest protocol violation: {problem}");
    std::io::Error::new(std::io::ErrorKind::InvalidData, message)
}
