//! The E2B-compatible API.

#![forbid(unsafe_code)]
