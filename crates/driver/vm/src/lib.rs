//! The driver for the `vm` kind.

pub mod backend;
