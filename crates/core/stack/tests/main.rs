//! Integration tests of `prism-stack`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod corpus;
