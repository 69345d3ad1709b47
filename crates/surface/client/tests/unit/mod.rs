//! Tests of single modules. They are not inline, so that the crate compiles only once.

mod legacy;
mod legacy_notes;
mod raw;
mod tls;
mod url;
