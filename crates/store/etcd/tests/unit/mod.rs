//! Tests of single modules. They are not inline, so that the crate compiles only once.

mod engine;
mod error;
mod group;
mod health;
mod http;
mod json;
mod layout;
mod mirror;
mod pages;
