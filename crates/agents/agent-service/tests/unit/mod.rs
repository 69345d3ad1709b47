//! Tests of single modules. They are not inline, so that the crate compiles only once.

mod inline_budget;
mod schema;
