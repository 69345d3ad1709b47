//! Tests of single modules. They are not inline, so that the crate compiles only once.

mod address;
mod backoff;
mod block;
mod codec_notes;
mod failed_attempt_legacy;
mod fit;
mod job_stats;
mod namespace;
mod quorum;
mod ranges;
