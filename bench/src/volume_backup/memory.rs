//! Samples resident memory. Every tool is sampled, so all pay the same overhead.

use std::fs;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use prism_protocol::data_tasks::child::COMMAND;

use super::testbed::RESTIC;
use crate::procs;

const INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub struct PeakMemory {
    /// Prism's data tasks, or restic.
    pub tasks_kib: u64,
    /// The tasks and both daemons.
    pub total_kib: u64,
}

pub fn peak_during<T>(daemons: &[u32], work: impl FnOnce() -> T) -> (T, PeakMemory) {
    let mut peak = PeakMemory::default();
    let result = std::thread::scope(|scope| {
        let (_running, finished) = channel::<()>();
        let peak = &mut peak;
        scope.spawn(move || {
            while finished.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let processes = procs::with_descendants(|pid| pid == std::process::id());
                let tasks: u64 = processes.into_iter().filter_map(task_peak_kib).sum();
                let resident: u64 = daemons.iter().copied().map(procs::rss_kib).sum();
                peak.tasks_kib = peak.tasks_kib.max(tasks);
                peak.total_kib = peak.total_kib.max(tasks + resident);
            }
        });
        work()
    });
    (result, peak)
}

fn task_peak_kib(pid: u32) -> Option<u64> {
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    if !line
        .split('\0')
        .any(|word| word == COMMAND || word == RESTIC)
    {
        return None;
    }
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    procs::field_kib(&status, "VmHWM:")
}
