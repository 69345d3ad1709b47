//! Decides when a disk scan can be skipped. A sandbox cannot write without using CPU time, so its
//! files stay as they are while its cgroup's CPU counter does.
//!
//! File transfers write from outside the cgroup, so no scan is skipped once one may have begun.

use std::time::{Duration, Instant};

/// The time between the full scans of an idle run. Some file systems count blocks late.
const RESCAN_INTERVAL: Duration = Duration::from_secs(30);

/// The low bits of a CPU counter, which fit into the status of a scan's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CpuMark(i32);

impl CpuMark {
    /// `None` unless the counter has passed its value at the run's start, which shows that it counts this run.
    pub(super) fn new(counter_us: u64, at_start_us: u64) -> Option<Self> {
        (counter_us > at_start_us).then_some(Self((counter_us & 0x7fff_ffff) as i32))
    }

    pub(super) fn to_status(mark: Option<Self>) -> i32 {
        mark.map_or(-1, |mark| mark.0)
    }

    pub(super) fn from_status(status: i32) -> Option<Self> {
        (status >= 0).then_some(Self(status))
    }
}

/// Tracks whether one run's last scan still holds.
#[derive(Clone, Debug, Default)]
pub(super) struct IdleDisk {
    has_outside_writer: bool,
    /// The counter just before the last full scan, and when the next full scan is due.
    settled: Option<(CpuMark, Instant)>,
}

impl IdleDisk {
    pub(super) fn on_outside_writer(&mut self) {
        self.has_outside_writer = true;
    }

    /// The scan may be skipped if the counter still has this value.
    pub(super) fn skips_at(&self, now: Instant) -> Option<CpuMark> {
        let (mark, rescan_at) = self.settled?;
        (now < rescan_at && !self.has_outside_writer).then_some(mark)
    }

    /// Records a full scan that started at `began`. `mark` is `None` if usage has changed or is over the limit.
    pub(super) fn on_scanned(&mut self, mark: Option<CpuMark>, began: Instant) {
        self.settled = mark.map(|mark| (mark, began + RESCAN_INTERVAL));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The full scans among checks every two seconds, for a run with this CPU counter.
    fn full_scans(checks: u64, counter: impl Fn(u64) -> u64) -> u64 {
        let start = Instant::now();
        let (mut idle, mut scans) = (IdleDisk::default(), 0);
        for check in 1..=checks {
            let now = start + Duration::from_secs(2 * check);
            let mark = CpuMark::new(counter(check), 5);
            if mark.is_none() || mark != idle.skips_at(now) {
                scans += 1;
                idle.on_scanned(CpuMark::from_status(CpuMark::to_status(mark)), now);
            }
        }
        scans
    }

    #[test]
    fn an_idle_run_is_scanned_rarely_but_still_scanned() {
        assert_eq!([10, 1_000].map(|checks| full_scans(checks, |_| 9)), [1, 67]);
    }

    #[test]
    fn a_run_that_uses_any_cpu_time_is_always_scanned() {
        assert_eq!(full_scans(100, |check| 9 + check), 100);
    }

    #[test]
    fn a_counter_that_has_never_moved_proves_nothing() {
        assert_eq!(full_scans(100, |_| 5), 100);
    }

    #[test]
    fn no_scan_is_skipped_after_a_file_transfer() {
        let (now, mut idle) = (Instant::now(), IdleDisk::default());
        idle.on_outside_writer();
        idle.on_scanned(CpuMark::new(9, 5), now);
        assert_eq!(idle.skips_at(now), None);
    }
}
