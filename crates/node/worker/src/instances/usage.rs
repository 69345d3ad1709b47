//! Reads the resource usage of many instances, in batches where their driver can.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use prism_driver::{Driver, DriverError, Usage};
use prism_lifecycle::SavedInstance;
use prism_types::{InstanceId, InstancePhase, TimeMs};

use crate::session::WorkerShared;

/// The supervisor serves nothing else while it reads a batch.
const BATCH_SIZE: usize = 64;
/// The most single reads at a time. A batch takes the place of all of them.
const CONCURRENCY: usize = 8;

/// A running instance and its driver.
#[derive(Debug)]
#[doc(hidden)]
pub struct UsageSource {
    pub id: InstanceId,
    /// The start time of its run.
    pub started: TimeMs,
    pub driver: Arc<dyn Driver>,
}

impl UsageSource {
    pub(crate) fn find(shared: &WorkerShared, id: InstanceId) -> Option<Self> {
        let record = shared.table.get(id)?;
        Some(Self {
            id,
            started: running_since(&record)?,
            driver: shared.drivers.ready(record.spec.kind.name()).ok()?.clone(),
        })
    }

    async fn read(&self) -> UsageReading {
        match self.driver.usage(self.id).await {
            Ok(usage) => UsageReading::Measured(usage),
            Err(DriverError::Unsupported(_)) => UsageReading::Unsupported,
            Err(_) => UsageReading::Failed,
        }
    }
}

/// The result for one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum UsageReading {
    Measured(Usage),
    /// The driver never measures this instance.
    Unsupported,
    Failed,
}

pub(crate) fn running_since(record: &SavedInstance) -> Option<TimeMs> {
    match record.status()?.phase {
        InstancePhase::Running { since } => Some(since),
        _ => None,
    }
}

/// Reads the sources in order until `limit` has passed, and passes on each reading as it arrives.
#[doc(hidden)]
pub async fn read_usages(
    sources: impl Iterator<Item = UsageSource>,
    limit: Duration,
    mut on_reading: impl FnMut(&UsageSource, UsageReading),
) {
    let deadline = tokio::time::Instant::now() + limit;
    let (mut sources, mut calls, mut load) = (sources.peekable(), FuturesUnordered::new(), 0);
    loop {
        while load < CONCURRENCY
            && let Some(first) = sources.next()
        {
            let (driver, mut group) = (first.driver.clone(), vec![first]);
            while driver.batched_usage().is_some()
                && group.len() < BATCH_SIZE
                && let Some(next) = sources.next_if(|it| Arc::ptr_eq(&it.driver, &driver))
            {
                group.push(next);
            }
            load += group.len().min(CONCURRENCY);
            calls.push(read_group(group));
        }
        let Ok(Some((group, readings))) = tokio::time::timeout_at(deadline, calls.next()).await
        else {
            return;
        };
        load -= group.len().min(CONCURRENCY);
        for (source, reading) in group.iter().zip(readings) {
            on_reading(source, reading);
        }
    }
}

/// Reads one source, or several whose driver reads in batches.
async fn read_group(group: Vec<UsageSource>) -> (Vec<UsageSource>, Vec<UsageReading>) {
    let readings = match group.as_slice() {
        [] => Vec::new(),
        [only] => vec![only.read().await],
        [first, ..] => {
            let (driver, ids) = (
                first.driver.clone(),
                Vec::from_iter(group.iter().map(|it| it.id)),
            );
            let read = prism_spawn::blocking(move || Some(driver.batched_usage()?.usages(&ids)));
            let usages = read.await.ok().flatten().unwrap_or_default().into_iter();
            Vec::from_iter(usages.map(|it| it.map_or(UsageReading::Failed, UsageReading::Measured)))
        }
    };
    (group, readings)
}
