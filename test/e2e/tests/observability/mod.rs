//! Tests metrics, traces and history with the third-party programs that read them.

mod history;
mod metering;
mod metrics;
mod postgres;
mod traces;

use prism_test_kit::every_test;

every_test!(group(observability));
