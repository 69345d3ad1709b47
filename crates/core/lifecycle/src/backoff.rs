//! Delays between restarts and between attempts of a failed operation.

use prism_types::Millis;

const FIRST_DELAY: Millis = Millis(100);
pub(crate) const MAX_DELAY: Millis = Millis(60_000);

/// A run that lasts this long resets the restart delay.
pub(crate) const STABLE_RUN: Millis = Millis(10_000);

/// The delay that follows `earlier` consecutive delays.
pub(crate) fn delay(earlier: u32) -> Millis {
    Millis(FIRST_DELAY.0.saturating_mul(2_u64.saturating_pow(earlier))).min(MAX_DELAY)
}
