//! Shows where a run spends its time: the length and CPU use of each phase, and the slowest tests.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The durations measured so far.
#[derive(Default)]
pub struct Timings {
    phases: Mutex<Vec<String>>,
    tests: Mutex<Vec<(Duration, String)>>,
}

/// The start of a phase.
pub struct PhaseStart {
    time: Instant,
    ticks: CpuTicks,
}

impl PhaseStart {
    /// Starts measuring.
    pub fn now() -> Self {
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        Self {
            time: Instant::now(),
            ticks: CpuTicks::parse(&stat),
        }
    }
}

impl Timings {
    /// Records a phase that ends now, and returns its length.
    pub fn end_phase(&self, name: &str, start: &PhaseStart) -> Duration {
        let took = start.time.elapsed();
        if took.as_secs() > 0 {
            let busy = PhaseStart::now().ticks.busy_percent_since(start.ticks);
            let line = format!(
                "{:>8.1} s  phase {name}, CPUs {busy}% busy",
                took.as_secs_f64()
            );
            self.phases.lock().push(line);
        }
        took
    }

    /// Records a test, if it took a second or more.
    pub fn add_test(&self, took: Duration, label: &str) {
        if took.as_secs() > 0 {
            self.tests.lock().push((took, label.to_owned()));
        }
    }

    /// Prints the phases, and the recorded tests, slowest first.
    pub fn print(&self) {
        let phases = self.phases.lock();
        for line in phases.iter() {
            println!("{line}");
        }
        let mut tests = self.tests.lock();
        tests.sort();
        for (took, label) in tests.iter().rev() {
            println!("{:>8.1} s  {label}", took.as_secs_f64());
        }
    }
}

/// The host's CPU time since boot.
#[derive(Clone, Copy)]
struct CpuTicks {
    busy: u64,
    total: u64,
}

impl CpuTicks {
    fn parse(stat: &str) -> Self {
        // user, nice, system, idle, iowait, irq, softirq and steal
        let fields = stat.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = fields.filter_map(|field| field.parse().ok()).collect();
        let total: u64 = ticks.iter().sum();
        let idle: u64 = ticks.iter().skip(3).take(2).sum();
        Self {
            busy: total - idle,
            total,
        }
    }

    fn busy_percent_since(self, earlier: Self) -> u64 {
        let total = self.total.saturating_sub(earlier.total).max(1);
        100 * self.busy.saturating_sub(earlier.busy) / total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_the_disk_counts_as_idle() {
        let before = CpuTicks::parse("cpu  10 0 10 10 10 0 0 0 0 0\ncpu0 1");
        let after = CpuTicks::parse("cpu  50 10 20 40 20 0 0 0 5 0\ncpu0 1");
        assert_eq!(after.busy_percent_since(before), 60);
        assert_eq!(after.busy_percent_since(after), 0);
    }
}
