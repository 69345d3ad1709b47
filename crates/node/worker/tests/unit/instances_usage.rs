//! Reading the usage of many instances.

use std::sync::Arc;
use std::time::Duration;

use prism_types::{InstanceId, TimeMs};
use prism_worker::internals::{UsageReading, UsageSource, read_usages};

use crate::recording_driver::RecordingDriver;

#[tokio::test]
async fn one_driver_call_reads_a_whole_batch() {
    for (count, calls) in [(10, 1), (640, 10)] {
        let driver = Arc::new(RecordingDriver::default());
        let ids = Vec::from_iter((0..count).map(|number| InstanceId::new(1, number)));
        let sources = ids.iter().map(|id| UsageSource {
            id: *id,
            started: TimeMs(1),
            driver: driver.clone(),
        });
        let mut measured = Vec::new();
        read_usages(sources, Duration::from_secs(60), |source, reading| {
            assert!(matches!(reading, UsageReading::Measured(_)));
            measured.push(source.id);
        })
        .await;
        assert_eq!((measured, driver.state().usage_batches.len()), (ids, calls));
    }
}
