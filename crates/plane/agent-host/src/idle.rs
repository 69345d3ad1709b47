//! Decides when a blocked program has been idle for long enough to suspend it.

use prism_types::Millis;

/// An idle program uses at most one part in this many of a CPU.
const CPU_SHARE: u64 = 50;

/// Covers the granularity of CPU accounting.
const CPU_SLACK_MS: u64 = 10;

/// An observation of a program that is blocked in suspendable waits.
#[derive(Clone, Copy)]
pub(crate) struct IdleSample {
    /// Monotonic time.
    pub at: Millis,
    /// Cumulative CPU time.
    pub cpu: Millis,
    /// Changes whenever a call starts or ends.
    pub epoch: u64,
}

/// Remembers the start of the current idle period.
#[derive(Default)]
pub(crate) struct IdleTracker(Option<IdleSample>);

impl IdleTracker {
    /// Returns whether the program has been idle for `period`.
    pub fn observe(&mut self, now: IdleSample, period: Millis) -> bool {
        if let Some(start) = self.0 {
            let elapsed = now.at.0.saturating_sub(start.at.0);
            let allowed = CPU_SLACK_MS + elapsed.max(period.0) / CPU_SHARE;
            if start.epoch == now.epoch && now.cpu.0.saturating_sub(start.cpu.0) <= allowed {
                return elapsed >= period.0;
            }
        }
        self.0 = Some(now);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which a program counts as idle, given its CPU time and epoch by second.
    fn idle_at(program: impl Fn(u64) -> (u64, u64)) -> Option<u64> {
        let mut tracker = IdleTracker::default();
        (0..60).find(|&second| {
            let (cpu, epoch) = program(second);
            let sample = IdleSample {
                at: Millis(second * 1000),
                cpu: Millis(cpu),
                epoch,
            };
            tracker.observe(sample, Millis(5000))
        })
    }

    #[test]
    fn light_background_work_counts_as_idle() {
        assert_eq!(idle_at(|second| (second * 5, 1)), Some(5));
    }

    #[test]
    fn a_computing_program_is_never_idle() {
        assert_eq!(idle_at(|second| (second * 50, 1)), None);
    }

    #[test]
    fn a_call_restarts_the_period() {
        assert_eq!(idle_at(|second| (0, second.min(3))), Some(8));
    }
}
