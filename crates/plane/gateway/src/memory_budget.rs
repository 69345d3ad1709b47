//! Memory budgets for request and response bodies. When a budget is exhausted, requests wait
//! briefly and are then rejected, which bounds memory use under any load.

use std::sync::Arc;
use std::time::Duration;

use prism_types::{Millis, Reason};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::api_error::{ApiError, ApiResult};

/// Bytes of one permit.
const UNIT: usize = 1 << 10;
/// What a client that is refused is told to wait.
const AGAIN: Millis = Millis(2_000);

/// Room of a size.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    what: &'static str,
    units: Arc<Semaphore>,
    most: u32,
    wait: Duration,
}

/// Room that was taken; given back when dropped.
#[derive(Debug, Default)]
pub(crate) struct MemoryPermit(Option<OwnedSemaphorePermit>);

impl MemoryPermit {
    /// Adds more of the same room.
    pub(crate) fn add(&mut self, more: Self) {
        match (&mut self.0, more.0) {
            (Some(own), Some(more)) => own.merge(more),
            (own @ None, more) => *own = more,
            (Some(_), None) => {}
        }
    }

    /// Gives back all but room for so many bytes.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            let rest = permit.num_permits().saturating_sub(units(bytes) as usize);
            drop(permit.split(rest));
        }
    }
}

impl MemoryBudget {
    /// Room for so many bytes of `what`.
    pub(crate) fn new(what: &'static str, bytes: usize, wait: Duration) -> Self {
        let most = units(bytes).max(1);
        Self {
            what,
            units: Arc::new(Semaphore::new(most as usize)),
            most,
            wait,
        }
    }

    /// Takes room for so many bytes, or all there is if that is less. First come, first served.
    pub(crate) async fn take(&self, bytes: usize) -> ApiResult<MemoryPermit> {
        let wanted = units(bytes).min(self.most);
        let taken = self.units.clone().acquire_many_owned(wanted);
        match tokio::time::timeout(self.wait, taken).await {
            Ok(Ok(permit)) => Ok(MemoryPermit(Some(permit))),
            Ok(Err(_)) | Err(_) => Err(self.full()),
        }
    }

    /// The same without waiting.
    pub(crate) fn try_take(&self, bytes: usize) -> Option<MemoryPermit> {
        let taken = self
            .units
            .clone()
            .try_acquire_many_owned(units(bytes).min(self.most));
        taken.ok().map(|permit| MemoryPermit(Some(permit)))
    }

    fn full(&self) -> ApiError {
        let message = format!(
            "the server has no memory left for {}: other requests are using the {} MiB budget; nothing was changed, try again later",
            self.what,
            (self.most as usize * UNIT) >> 20
        );
        let mut refusal = ApiError::new(Reason::Overloaded, message).retryable();
        refusal.rejection.retry_after = Some(AGAIN);
        refusal
    }
}

/// Units of so many bytes.
fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX)
}
