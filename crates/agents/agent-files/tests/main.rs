//! Integration tests of `prism-agent-files` and `prism-agent-blobs`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod changes;
mod cluster;
mod collection;
mod fixture;
mod pages;
mod replication;
mod round_trip;
mod scale;
mod selection;
mod shards;
mod watching;
mod watching_at_random;
