//! Tests of single modules. They are not inline, so that the crate compiles only once.

mod activity_histogram;
mod activity_series;
mod agent_spans;
mod certificates_validation;
mod cpu_meter;
mod retention;
mod services_outbox;
mod steps_leases;
mod transitions;
mod waits;
