//! Tests of a meter between a fake hub and a fake server.

#![expect(clippy::unwrap_used, reason = "a failed setup fails the test")]

mod abandoned;
mod hub;
mod kit;
mod records;
mod requests;
mod responses;
