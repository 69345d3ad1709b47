//! Integration tests of `prism-lifecycle`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod agents;
mod claims;
mod dependencies;
mod drift;
mod events;
mod guests;
mod health;
mod moves;
mod node;
mod orders;
mod pages;
mod pausing;
mod ports;
mod properties;
mod recovery;
mod restarts;
mod sessions;
mod slow_starts;
mod waking;
