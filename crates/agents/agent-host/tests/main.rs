//! Tests of the socket server against a fake leader and a fake sandbox.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod attribution;
mod calls;
mod cancellation;
mod commands;
mod fakes;
mod fixture;
mod freezes;
mod replays;
mod saves;
mod tickets;
mod writers;
