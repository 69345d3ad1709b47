//! Capped exponential delays for retries and polling. Callers do the waiting and add any jitter.

use std::time::Duration;

use crate::Millis;

/// A sequence of delays that grows by a constant factor up to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The first delay.
    pub first: Duration,
    /// The longest delay.
    pub max: Duration,
    factor: u32,
}

impl Backoff {
    /// Delays that double from `first` up to `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            factor: 2,
        }
    }

    /// [`Self::new`] in milliseconds.
    pub const fn from_millis(first: u64, max: u64) -> Self {
        Self::new(Duration::from_millis(first), Duration::from_millis(max))
    }

    /// Grows by `factor` instead of doubling.
    pub const fn with_factor(self, factor: u32) -> Self {
        Self { factor, ..self }
    }

    /// The delay that follows `previous`. The first delay follows zero.
    pub fn after(self, previous: Duration) -> Duration {
        previous
            .saturating_mul(self.factor)
            .max(self.first)
            .min(self.max)
    }

    /// The delay that follows `earlier` consecutive delays.
    pub fn delay(self, earlier: u32) -> Duration {
        self.first
            .saturating_mul(self.factor.saturating_pow(earlier))
            .min(self.max)
    }

    /// [`Self::delay`] in whole milliseconds.
    pub fn delay_ms(self, earlier: u32) -> Millis {
        Millis(u64::try_from(self.delay(earlier).as_millis()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_up_to_the_limit() {
        let backoff = Backoff::from_millis(20, 500);
        let delays = |backoff: Backoff| [0, 1, 2, 5, u32::MAX].map(|n| backoff.delay_ms(n).0);
        assert_eq!(delays(backoff), [20, 40, 80, 500, 500]);
        assert_eq!(delays(backoff.with_factor(4)), [20, 80, 320, 500, 500]);
    }

    #[test]
    fn any_delay_is_followed_by_one_within_the_limits() {
        let backoff = Backoff::from_millis(20, 500);
        assert_eq!(backoff.after(Duration::ZERO), backoff.first);
        assert_eq!(backoff.after(backoff.first), backoff.delay(1));
        assert_eq!(backoff.after(Duration::MAX), backoff.max);
    }
}
