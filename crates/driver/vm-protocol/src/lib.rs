//! The protocols between the daemon, a shim and its guest.

pub mod guest;
pub mod mux;
