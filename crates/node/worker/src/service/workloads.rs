//! The node calls for workloads: image resolution, resource usage and retained inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prism_driver::Usage;
use prism_protocol::{DataAnswer, InstanceUsage, NodeError, RetainedInputs};
use prism_spec::ImageRef;
use prism_types::{InstanceId, Reason, Rejection, ResolvedImage};
use tokio::sync::watch;

use super::data::io_rejection;
use super::{Service, rejection};
use crate::instances::usage::{UsageReading, UsageSource, read_usages};
use crate::instances::with_timeout;
use crate::lease::boot_now;
use crate::session::WorkerShared;
use crate::staging::{images, retained};

/// How long a call waits for a lookup, or for a driver's cleanup.
const CALL_WAIT: Duration = Duration::from_secs(15);
const PULL_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long a finished lookup waits for the caller's next attempt.
const RESULT_RETENTION: Duration = Duration::from_secs(5);
/// A resolved image is spared this long, because its revision is not committed yet.
const RESOLVED_RETENTION: Duration = Duration::from_secs(600);
const MAX_LOOKUPS: usize = 256;
const USAGE_WAIT: Duration = Duration::from_secs(3);

/// An instance kind and an image name.
type LookupKey = (String, String);
type LookupResult = watch::Receiver<Option<Result<ResolvedImage, NodeError>>>;

/// Image lookups, which outlive the calls that start them.
#[derive(Default)]
pub(crate) struct ImageLookups {
    pending: Mutex<BTreeMap<LookupKey, LookupResult>>,
    /// When each reference was last resolved by a driver.
    resolved: Mutex<BTreeMap<String, Instant>>,
}

impl ImageLookups {
    fn forget(&self, key: &LookupKey, result: &LookupResult) {
        let mut pending = self.pending.lock();
        if pending
            .get(key)
            .is_some_and(|found| found.same_channel(result))
        {
            pending.remove(key);
        }
    }
}

/// Joins the lookup in progress, or starts one.
fn begin_lookup(shared: &Arc<WorkerShared>, key: &LookupKey) -> Result<LookupResult, NodeError> {
    let mut pending = shared.lookups.pending.lock();
    if let Some(result) = pending.get(key) {
        return Ok(result.clone());
    }
    if pending.len() >= MAX_LOOKUPS {
        let problem = format!("the node is already resolving {MAX_LOOKUPS} images; try again");
        return Err(Rejection::retryable(Reason::Pressure, problem));
    }
    let (sender, result) = watch::channel(None);
    pending.insert(key.clone(), result.clone());
    let (shared, key) = (shared.clone(), key.clone());
    prism_spawn::task(async move {
        // The wait below must not keep a worker that has shut down alive.
        let worker = Arc::downgrade(&shared);
        sender.send_replace(Some(look_up(shared, key.clone()).await));
        tokio::time::sleep(RESULT_RETENTION).await;
        if let Some(shared) = worker.upgrade() {
            shared.lookups.forget(&key, &sender.subscribe());
        }
    });
    Ok(result)
}

fn lookup_failed() -> NodeError {
    Rejection::retryable(Reason::Internal, "the image lookup was interrupted")
}

async fn look_up(
    shared: Arc<WorkerShared>,
    (kind, name): LookupKey,
) -> Result<ResolvedImage, NodeError> {
    let driver = shared.drivers.ready(&kind).map_err(rejection)?.clone();
    if !driver.manages_images() {
        let inspected = prism_spawn::blocking(move || images::inspect(&shared, &name));
        return inspected
            .await
            .map_err(|_| lookup_failed())?
            .map_err(io_rejection);
    }
    let image = with_timeout(PULL_TIMEOUT, driver.resolve_image(&name))
        .await
        .map_err(rejection)?;
    shared
        .lookups
        .resolved
        .lock()
        .insert(image.reference.clone(), Instant::now());
    // The scheduler needs to know of a newly built image before the next heartbeat.
    if image.local && shared.drivers.refresh(&kind).await {
        shared.offers_changed.notify_one();
    }
    Ok(image)
}

pub(super) async fn read_usage(shared: &WorkerShared, id: InstanceId) -> Option<InstanceUsage> {
    let source = UsageSource::find(shared, id)?;
    Some(timed_usage(id, source.driver.usage(id).await.ok()?))
}

fn timed_usage(id: InstanceId, usage: Usage) -> InstanceUsage {
    InstanceUsage {
        id,
        sampled_ms: boot_now().0,
        cpu_us: usage.cpu_us,
        memory: usage.memory,
        pids: usage.pids,
    }
}

/// Adds the images of this node's instances and of recent lookups.
fn with_local_uses(shared: &WorkerShared, mut keep: BTreeSet<String>) -> BTreeSet<String> {
    let others = shared
        .table
        .select(|record| match &record.spec.resolved.image {
            Some(ImageRef::Named(name)) if !keep.contains(name) => Some(name.clone()),
            _ => None,
        });
    let mut resolved = shared.lookups.resolved.lock();
    resolved.retain(|_, at| at.elapsed() < RESOLVED_RETENTION);
    keep.extend(resolved.keys().cloned().chain(others));
    keep
}

impl Service {
    pub(super) async fn resolve_image(
        &self,
        kind: String,
        name: String,
    ) -> Result<DataAnswer, NodeError> {
        let key = (kind, name);
        let mut result = begin_lookup(&self.shared, &key)?;
        if tokio::time::timeout(CALL_WAIT, result.changed())
            .await
            .is_err()
        {
            return Ok(DataAnswer::StillPulling);
        }
        self.shared.lookups.forget(&key, &result);
        let image = result.borrow().clone().ok_or_else(lookup_failed)??;
        Ok(DataAnswer::Resolved(Box::new(image)))
    }

    pub(super) async fn instance_usage(
        &self,
        ids: Vec<InstanceId>,
    ) -> Result<DataAnswer, NodeError> {
        let mut found = Vec::new();
        let sources = ids
            .into_iter()
            .filter_map(|id| UsageSource::find(&self.shared, id));
        read_usages(sources, USAGE_WAIT, |source, reading| {
            if let UsageReading::Measured(usage) = reading {
                found.push(timed_usage(source.id, usage));
            }
        })
        .await;
        Ok(DataAnswer::InstanceUsage(found))
    }

    pub(super) async fn retain(&self, inputs: RetainedInputs) -> Result<DataAnswer, NodeError> {
        let saved = self.blocking(move |shared| {
            retained::update(&shared.config, &inputs).map_err(io_rejection)?;
            Ok(with_local_uses(shared, inputs.images))
        });
        let keep = saved.await?;
        for driver in self.shared.drivers.image_managers() {
            with_timeout(CALL_WAIT, driver.retain_images(keep.clone()))
                .await
                .map_err(rejection)?;
        }
        Ok(DataAnswer::Done)
    }
}
