//! A second repository, in an S3 server behind a proxy that fails on demand.

mod inject;
mod proxy;
mod server;

pub(crate) use inject::{fail_until_reported, interrupt_backup};
pub use proxy::{BucketFailure, FaultyProxy};
pub(crate) use server::TestBucket;
