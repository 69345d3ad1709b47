//! Decides from polls and requests when a sandbox has been idle for long enough to pause.

use std::time::{Duration, Instant};

/// A sandbox is polled this many times in its idle time, within the next two bounds.
const POLLS: u32 = 4;
pub(super) const POLL_INTERVAL_MIN: Duration = Duration::from_millis(250);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(15);
/// Background processes count as use above one part in this many of a CPU.
const CPU_SHARE_DIVISOR: u32 = 50;

/// The leader's record of one sandbox's use. A new leader counts the idle time from zero.
#[derive(Clone, Copy, Debug, Default)]
pub struct IdleClock {
    /// The first poll that found no use. Use may have ended only just before it.
    quiet_since: Option<Instant>,
    /// The latest poll, with the CPU time that it found in an unused sandbox.
    last_poll: Option<(Instant, Option<Duration>)>,
}

impl IdleClock {
    /// Whether the sandbox should be polled.
    pub fn is_due(&self, idle: Duration, now: Instant) -> bool {
        let interval = (idle / POLLS).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX);
        self.last_poll.is_none_or(|(at, _)| now - at >= interval)
    }

    /// Records a poll, and returns how long the sandbox has been idle. `cpu` is `None` while it is in use.
    pub fn observe(&mut self, cpu: Option<Duration>, now: Instant) -> Duration {
        let has_computed = match (self.last_poll.replace((now, cpu)), cpu) {
            (Some((at, Some(before))), Some(cpu)) => {
                cpu.abs_diff(before) > (now - at) / CPU_SHARE_DIVISOR
            }
            _ => true,
        };
        if has_computed {
            self.quiet_since = cpu.map(|_| now);
        }
        self.quiet_since.map_or(Duration::ZERO, |since| now - since)
    }
}
