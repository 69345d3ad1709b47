//! Round-robin balancing with retries, and holding of requests while no endpoint is ready.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use prism_services::EndpointState;
use prism_types::{InstanceId, WorkloadId};
use tokio::time::{Instant, timeout, timeout_at};

use super::dial::NOT_READY;
use super::load::MAX_HELD;
use super::{EndpointHandle, ServiceTarget, TrafficOrigin, UpstreamError, Upstreams};

const MAX_HOLD: Duration = Duration::from_secs(60);
/// Covers the time between a crash and its arrival in the table.
const RETRY_WINDOW: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_millis(250);
const SCOUT_PAUSE: Duration = Duration::from_millis(10);

fn retry_pause(waited: Duration, is_scout: bool) -> Duration {
    let longest = if is_scout { SCOUT_PAUSE } else { MAX_PAUSE };
    (waited / 4).clamp(Duration::from_millis(2), longest)
}

impl Upstreams {
    /// Runs `attempt` on one endpoint after another until it succeeds.
    pub(crate) async fn balance<T, F: Future<Output = io::Result<T>>>(
        &self,
        target: ServiceTarget,
        attempt: impl Fn(EndpointHandle) -> F,
    ) -> Result<(T, EndpointHandle), UpstreamError> {
        if let TrafficOrigin::Direct(instance) = target.origin {
            let endpoint = self
                .endpoint(instance)
                .ok_or(UpstreamError::UnknownService)?;
            return Ok((attempt(endpoint.clone()).await?, endpoint));
        }
        let (began, mut has_paused) = (Instant::now(), false);
        let (mut failed, mut may_recover, mut error) = (Vec::new(), false, None);
        loop {
            let endpoint = self
                .hold(target.service, target.origin, &failed, Some(began))
                .await?;
            let (tried_all, waited) = (failed.contains(&endpoint.instance()), began.elapsed());
            let is_hopeless =
                waited > MAX_HOLD || tried_all && !may_recover && waited > RETRY_WINDOW;
            if let Some(error) = error.take().filter(|_| is_hopeless) {
                return Err(UpstreamError::Unreachable(error));
            }
            if tried_all {
                self.pause(target.service, waited).await?;
                has_paused = true;
                failed.clear();
                may_recover = false;
                continue;
            }
            match attempt(endpoint.clone()).await {
                Ok(connected) => {
                    if has_paused && let Some(activity) = self.activity(target.service) {
                        activity.recovered.notify_waiters();
                    }
                    return Ok((connected, endpoint));
                }
                Err(cause) => {
                    may_recover |= cause.kind() == NOT_READY || endpoint.live.is_warming_up();
                    failed.push(endpoint.instance());
                    error = Some(cause);
                }
            }
        }
    }

    /// Waits before the next round of attempts. One request retries often, and wakes the others when it connects.
    async fn pause(&self, service: WorkloadId, waited: Duration) -> Result<(), UpstreamError> {
        let activity = self.activity(service).unwrap_or_default();
        let _held = activity
            .held
            .try_acquire()
            .map_err(|_| UpstreamError::Overloaded)?;
        let scout = activity.scout.try_acquire();
        let pause = retry_pause(waited, scout.is_ok());
        let _elapsed = timeout(pause, activity.recovered.notified()).await;
        Ok(())
    }

    /// Waits for a usable endpoint. Returns one of `failed` only if there is no other.
    pub(super) async fn hold(
        &self,
        service: WorkloadId,
        origin: TrafficOrigin,
        failed: &[InstanceId],
        began: Option<Instant>,
    ) -> Result<EndpointHandle, UpstreamError> {
        if let Some(endpoint) = self.choose(service, origin, failed)? {
            return Ok(endpoint);
        }
        let deadline = began.unwrap_or_else(Instant::now) + MAX_HOLD;
        let activity = self
            .activity(service)
            .ok_or(UpstreamError::UnknownService)?;
        if activity.held.available_permits() == MAX_HELD {
            self.report_due().notify_one();
        }
        let _held = activity
            .held
            .try_acquire()
            .map_err(|_| UpstreamError::Overloaded)?;
        loop {
            let changed = activity.changed.notified();
            if let Some(endpoint) = self.choose(service, origin, failed)? {
                return Ok(endpoint);
            }
            timeout_at(deadline, changed)
                .await
                .map_err(|_| UpstreamError::TimedOut)?;
        }
    }

    fn choose(
        &self,
        service: WorkloadId,
        origin: TrafficOrigin,
        failed: &[InstanceId],
    ) -> Result<Option<EndpointHandle>, UpstreamError> {
        let (table, pools) = (self.table(), self.pools());
        let (entry, pool) = table
            .service(service)
            .zip(pools.services.get(&service))
            .ok_or(UpstreamError::UnknownService)?;
        if entry.stopped {
            return Err(UpstreamError::Stopped);
        }
        // Compose services may need each other to become healthy.
        let takes_starting = origin == TrafficOrigin::Member && entry.spec.stack.is_some();
        let prefers_local = entry.per_node && origin.is_external();
        let first = pool.activity.cursor.fetch_add(1, Relaxed);
        let mut best: Option<([bool; 4], usize)> = None;
        let at = |step: usize| &pool.endpoints[first.wrapping_add(step) % pool.endpoints.len()];
        for step in 0..pool.endpoints.len() {
            let (listed, live) = at(step);
            let is_ready = live.is(EndpointState::Ready);
            if !(is_ready || takes_starting && live.is(EndpointState::Starting)) {
                continue;
            }
            let flaws = [
                !is_ready,
                failed.contains(&listed.instance),
                live.is_avoided(),
                prefers_local && listed.node != self.node(),
            ];
            if best.is_none_or(|(least, _)| flaws < least) {
                best = Some((flaws, step));
            }
            if flaws == [false; 4] {
                break;
            }
        }
        let Some((_, step)) = best else {
            return if entry.completed && !entry.counts_requests {
                Err(UpstreamError::Stopped)
            } else {
                Ok(None)
            };
        };
        // Without this, the endpoint after a skipped one would get a double share.
        pool.activity.cursor.fetch_add(step, Relaxed);
        let (listed, live) = at(step);
        Ok(Some(EndpointHandle::new(*listed, live.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_scout_keeps_retrying_every_ten_milliseconds() {
        for waited in [1, 50].map(Duration::from_secs) {
            let pauses = [true, false].map(|is_scout| retry_pause(waited, is_scout).as_millis());
            assert_eq!(pauses, [10, 250]);
        }
    }
}
