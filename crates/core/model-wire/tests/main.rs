//! Tests of the model APIs' formats.

#![expect(clippy::unwrap_used, reason = "a failed setup fails the test")]

mod abandoned;
mod endpoints;
mod errors;
mod replies;
mod requests;
