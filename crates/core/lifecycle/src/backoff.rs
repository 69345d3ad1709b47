//! Delays between restarts and between attempts of a failed operation.

use prism_types::{Backoff, Millis};

pub(crate) const MAX_DELAY: Millis = Millis(60_000);

/// A run that lasts this long resets the restart delay.
pub(crate) const STABLE_RUN: Millis = Millis(10_000);

/// The delay that follows `earlier` consecutive delays.
pub(crate) fn delay(earlier: u32) -> Millis {
    Backoff::from_millis(100, MAX_DELAY.0).delay_ms(earlier)
}
