//! Tests metrics, traces and history with the third-party programs that read them.

mod metrics;
mod traces;
