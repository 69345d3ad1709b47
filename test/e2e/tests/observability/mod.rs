//! Tests metrics, traces and history with the third-party programs that read them.

mod history;
mod metrics;
mod postgres;
mod traces;
