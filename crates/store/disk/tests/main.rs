//! Integration tests of `prism-store-disk`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod damage;
mod kit;
mod model;
mod tiered;
