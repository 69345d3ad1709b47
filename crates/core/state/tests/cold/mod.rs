//! Tests that records which leave memory stay visible, and return when they change.

mod jobs;
mod policy;
