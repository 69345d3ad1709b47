//! Stops the runs of a stopped node's driver, for `prismd end`.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use prism_driver::{Driver, DriverEvent, DriverResult, ObservedRun};
use prism_types::{GRACE, InstanceId};

const END_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) type EndResult = Result<usize, Box<dyn Error + Send + Sync>>;

/// Uses a thread of its own, because the caller may already be inside a runtime.
pub(crate) fn block_on(work: impl Future<Output = EndResult> + Send) -> EndResult {
    let run = move || -> EndResult {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async { tokio::time::timeout(END_TIMEOUT, work).await })?
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Stops a driver's runs and waits for them. Returns their instances, and how many were running.
pub(crate) async fn stop_runs(driver: &dyn Driver) -> DriverResult<(Vec<InstanceId>, usize)> {
    let is_running = |run: &ObservedRun| matches!(run, ObservedRun::Running { .. });
    let runs = driver.recover(Arc::new(|_: DriverEvent| {})).await?;
    for id in runs.keys() {
        driver.stop(*id, GRACE).await?;
    }
    while let Some(found) = driver.inventory().await?
        && found.values().any(|entry| is_running(&entry.run))
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let running = runs.values().filter(|run| is_running(run)).count();
    Ok((runs.into_keys().collect(), running))
}

pub(crate) async fn destroy_runs(driver: &dyn Driver, ids: &[InstanceId]) -> DriverResult<()> {
    for id in ids {
        driver.destroy(*id).await?;
    }
    driver.remove_leftovers(Default::default()).await
}
