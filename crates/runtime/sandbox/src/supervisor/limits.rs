//! Adds notes to a finished run's report that explain which resource limits it hit: time, memory,
//! processes, CPU or log size.

use prism_types::{ExitStatus, MessageMarker, MilliCpu, Millis, RunNote, RunReport, StopCause};

use super::output::Stream;
use super::run::{Run, RunKind};
use super::shared_limits::SharedLimits;
use crate::cgroup::{self, CgroupOutcome};

/// Formats a size with binary units.
pub fn format_size(bytes: u64) -> String {
    for (shift, unit) in [(30, "GiB"), (20, "MiB"), (10, "KiB")] {
        if bytes >= 1 << shift {
            let tenths = (bytes >> (shift - 10)) * 10 / 1024;
            return match tenths % 10 {
                0 => format!("{} {unit}", tenths / 10),
                tenth => format!("{}.{tenth} {unit}", tenths / 10),
            };
        }
    }
    format!("{bytes} bytes")
}

/// Adds each limit that a finished run hit to its report. `memory` and `pids` are the limits of the
/// run, or of its sandbox.
pub fn add_limit_notes(
    report: &mut RunReport,
    run: &Run,
    outcome: CgroupOutcome,
    (memory, pids, files): (u64, u32, TmpfsUsage),
    has_cgroups: bool,
) {
    if let (StopCause::Timeout, Some(limit)) = (report.cause, run.limits.timeout) {
        report.add_detail(&format!("exceeded its time limit of {limit}"));
    }
    if run.outlived_grace {
        report.add_note(
            RunNote::GraceExceeded,
            MessageMarker::GraceExceeded.as_str(),
        );
    }
    let is_killed_by_guard = report.notes.has(RunNote::SharedMemoryLimit);
    SharedLimits::add_notes(run.limit_hits, report);
    let is_shared_oom = outcome.out_of_memory && outcome.within_limit;
    if report.cause == StopCause::OutOfMemory && is_shared_oom {
        let detail = format!(
            "the node, account or container {ran_out} of memory; this run used {} of its {} limit",
            format_size(report.memory_peak),
            format_size(memory),
            ran_out = MessageMarker::SharedMemoryLimit
        );
        report.add_note(RunNote::SharedMemoryLimit, &detail);
    } else if report.cause == StopCause::OutOfMemory
        && !run.limit_hits.killed
        && !is_killed_by_guard
    {
        let peak = format_size(report.memory_peak);
        let low_usage = report.memory_peak.max(files.bytes) < memory / 4 * 3;
        let shared_hint = match low_usage && matches!(run.kind, RunKind::Exec(_)) {
            true => "; all processes in the sandbox share that limit (--memory)",
            false => "",
        };
        report.add_detail(&format!(
            "limit {}, peak {peak}{shared_hint}",
            format_size(memory)
        ));
    } else if outcome.out_of_memory {
        let detail = format!(
            "{killed}; the limit is {}",
            format_size(memory),
            killed = MessageMarker::ProcessKilled
        );
        report.add_note(RunNote::ProcessKilled, &detail);
    }
    let limit = run.limits.memory.0;
    let reached = outcome.peak.is_some_and(|peak| peak >= limit - limit / 100);
    if limit > 0 && reached && report.cause == StopCause::Timeout {
        // Near its limit, a run thrashes as the kernel keeps rereading its code from disk. Mention
        // the peak only for timeouts, because the page cache also fills the limit.
        report.add_detail(&format!(
            "its memory reached the limit of {}",
            format_size(limit)
        ));
    }
    if let Some(detail) = run.thrashing.report_note() {
        report.add_detail(&detail);
    }
    add_process_limit_notes(report, run, outcome, pids);
    let in_cgroup = run.slot.as_ref().is_some_and(|slot| slot.group.is_some());
    let throttled = throttling_note(report, run.limits.cpu)
        .or_else(|| sampled_throttling_note(run, report.wall));
    if let Some(detail) = throttled.filter(|_| in_cgroup) {
        report.add_detail(&detail);
    }
    if let Some(detail) = allocation_failure_note(report, memory).filter(|_| !has_cgroups) {
        report.add_note(RunNote::MaybeMissing, &detail);
    }
    if let Some(detail) = files.explain(report, memory) {
        report.add_detail(&detail);
    }
    for detail in run.truncation_notes.iter().flatten() {
        report.add_detail(detail);
    }
}

fn add_process_limit_notes(report: &mut RunReport, run: &Run, outcome: CgroupOutcome, pids: u32) {
    if run.hit_pid_limit {
        let detail = format!("the limit of {pids} {}", MessageMarker::ProcessLimit);
        report.add_note(RunNote::ProcessLimit, &detail);
    }
    if outcome.pids_refused > 0 {
        let limit = match run.limits.pids {
            0 => "the sandbox's limit of".to_owned(),
            pids => format!("the limit of {pids}"),
        };
        let times = match outcome.pids_refused {
            1 => "once".to_owned(),
            n => format!("{n} times"),
        };
        let detail = format!("{limit} {} {times}", MessageMarker::ProcessLimit);
        report.add_note(RunNote::ProcessLimit, &detail);
        if let Some(detail) = shared_process_limit(pids.into()) {
            report.add_note(RunNote::SharedProcessLimit, &detail);
        }
    }
}

/// Returns a note if a parent cgroup has capacity for fewer than `pids` more processes. The kernel
/// counts forks that fail at that shared limit against the run too.
fn shared_process_limit(pids: u64) -> Option<String> {
    cgroup::free_processes().filter(|free| *free < pids)?;
    let total = cgroup::SharedLimit::processes().limit?;
    Some(format!(
        "the more likely cause is the shared limit of {total} for this account, service or container {}",
        MessageMarker::LikelySharedLimit
    ))
}

/// Memory used by a run's files when its program exited. Empty for files on disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct TmpfsUsage {
    bytes: u64,
    fs_stats: [u64; 4],
    /// The highest peak memory of any single process, in bytes.
    process_peak: u64,
    /// Whether the run keeps files in memory. `fs_stats` stays empty if the kernel kills its init.
    pub in_memory: bool,
}

impl TmpfsUsage {
    /// Builds the usage from the `statvfs` counts and the process peak that the init process reported.
    pub fn new(fs_stats: [u64; 4], process_peak: u64) -> Self {
        let [blocks, free, ..] = fs_stats;
        let page = rustix::param::page_size() as u64;
        Self {
            bytes: blocks.saturating_sub(free) * page,
            fs_stats,
            process_peak,
            in_memory: blocks > 0,
        }
    }

    /// Whether the tmpfs had no free blocks.
    pub fn is_full(self) -> bool {
        self.fs_stats[0] > 0 && self.fs_stats[1] == 0
    }

    /// Explains how in-memory files contributed to a failure, if they did.
    fn explain(self, report: &RunReport, memory: u64) -> Option<String> {
        let [blocks, free, inodes, free_inodes] = self.fs_stats;
        let failed = report.cause != StopCause::None || report.exit != ExitStatus::Code(0);
        let files_are_large = memory > 0 && self.bytes >= memory / 4;
        let processes_are_small =
            self.process_peak < memory / 4 * 3 && report.memory_peak >= memory / 4 * 3;
        let problem = if report.cause == StopCause::OutOfMemory && files_are_large {
            format!("in-memory files use {} of that", format_size(self.bytes))
        } else if report.cause == StopCause::OutOfMemory && blocks > 0 && processes_are_small {
            // A shell that outlives the killed program may have removed the files already.
            let process_peak = format_size(self.process_peak);
            format!("no process used more than {process_peak}, but in-memory files also count")
        } else if report.cause == StopCause::OutOfMemory && blocks == 0 && self.in_memory {
            "in-memory files also count".to_owned()
        } else if failed && blocks > 0 && free <= blocks / 100 {
            "its in-memory file system is full".to_owned()
        } else if failed && inodes > 0 && free_inodes == 0 {
            "its in-memory file system has no free inodes".to_owned()
        } else {
            return None;
        };
        Some(format!(
            "{problem}; set `resources.disk` to store files on disk"
        ))
    }
}

/// Warns that output may be incomplete. Without cgroups, the memory limit makes allocations fail
/// instead of killing the run, so a pipeline may continue with partial data.
fn allocation_failure_note(report: &RunReport, limit: u64) -> Option<String> {
    // The peak counts a program's code and the files that it maps, and the limit does not.
    const CODE_ALLOWANCE: u64 = 32 << 20;
    let failed = report.exit != ExitStatus::Code(0);
    let peak_is_from_allocations = failed
        || (CODE_ALLOWANCE..=limit.saturating_add(CODE_ALLOWANCE)).contains(&report.memory_peak);
    let is_near_limit =
        limit > 0 && report.memory_peak >= limit / 10 * 9 && peak_is_from_allocations;
    (is_near_limit && report.cause == StopCause::None).then(|| {
        let (peak, limit) = (format_size(report.memory_peak), format_size(limit));
        format!(
            "a process reached {peak}; allocations fail above {limit} per process, so some output {may_be_missing}",
            may_be_missing = MessageMarker::MaybeMissing
        )
    })
}

/// Reports throttling if a run used up a fractional CPU limit. With whole CPUs, it may simply have
/// had that many threads.
fn throttling_note(report: &RunReport, limit: MilliCpu) -> Option<String> {
    const WALL_TIME_MIN: Millis = Millis(1_000);
    if limit.0.is_multiple_of(1_000) || report.wall < WALL_TIME_MIN {
        return None;
    }
    let allowed = report.wall.0 * u64::from(limit.0);
    let used = report.cpu_us;
    (allowed / 10 * 9..=allowed / 10 * 11)
        .contains(&used)
        .then(|| {
            let used = Millis(used / 1_000);
            format!(
                "throttled by its limit of {limit} cpu: it got {used} of CPU time in {}",
                report.wall
            )
        })
}

/// Reports throttling seen by CPU sampling, if it covered at least a fifth of the run.
fn sampled_throttling_note(run: &Run, wall: Millis) -> Option<String> {
    let seconds = run.pinning.throttled_time.as_secs();
    let (limit, time) = (run.limits.cpu, Millis(seconds * 1_000));
    (seconds > 0 && time.0 >= wall.0 / 5)
        .then(|| format!("throttled by its limit of {limit} cpu for at least {time}"))
}

/// Describes the truncation of a stream, if output was dropped.
pub fn truncation_note(stream: &Stream) -> Option<String> {
    let (dropped, total) = (stream.dropped(), stream.bytes());
    (dropped > 0).then(|| {
        format!(
            "the first {dropped} of {total} bytes of {} {}",
            stream.name(),
            MessageMarker::LogTruncated
        )
    })
}

#[cfg(test)]
mod tests {
    use prism_types::{ExitStatus, MilliCpu, Millis, RunReport, StopCause, TimeMs};

    use super::{TmpfsUsage, allocation_failure_note, format_size, throttling_note};

    #[test]
    fn saturating_a_fractional_cpu_is_reported_as_throttling() {
        let report = |wall, cpu_us| RunReport {
            wall: Millis(wall),
            cpu_us,
            ..RunReport::not_started(TimeMs(0), "")
        };
        let detail = throttling_note(&report(2_800, 674_000), MilliCpu(250)).unwrap();
        assert!(
            detail.contains("250m") && detail.contains("2.8s"),
            "{detail}"
        );
        assert_eq!(
            throttling_note(&report(2_800, 300_000), MilliCpu(250)),
            None
        );
        assert_eq!(
            throttling_note(&report(2_800, 2_790_000), MilliCpu(1_000)),
            None
        );
        assert_eq!(throttling_note(&report(100, 25_000), MilliCpu(250)), None);
    }

    #[test]
    fn nearing_the_memory_limit_warns_of_missing_output() {
        let report = |memory_peak| RunReport {
            memory_peak,
            cause: StopCause::None,
            exit: ExitStatus::Code(0),
            ..RunReport::not_started(TimeMs(0), "")
        };
        assert_eq!(
            allocation_failure_note(&report(410 << 20), 256 << 20),
            None,
            "it has mapped files"
        );
        assert_eq!(allocation_failure_note(&report(9 << 20), 8 << 20), None);
        assert!(allocation_failure_note(&report(254 << 20), 256 << 20).is_some());
        assert_eq!(allocation_failure_note(&report(100 << 20), 256 << 20), None);
        assert_eq!(allocation_failure_note(&report(100 << 20), 0), None);
    }

    #[test]
    fn tmpfs_usage_is_reported_when_it_explains_a_failure() {
        let page = rustix::param::page_size() as u64;
        let fs_stats = |used: u64, total: u64| [total / page, (total - used) / page, 9, 3];
        let files = |used, total| TmpfsUsage::new(fs_stats(used, total), 60 << 20);
        let explain = |files: TmpfsUsage, cause, code| {
            let report = RunReport {
                exit: ExitStatus::Code(code),
                cause,
                memory_peak: 64 << 20,
                ..RunReport::not_started(TimeMs(0), "")
            };
            files.explain(&report, 64 << 20).unwrap_or_default()
        };
        let many = files(60 << 20, 64 << 20);
        let text = explain(many, StopCause::OutOfMemory, 0);
        assert!(text.contains("60 MiB"), "{text}");
        assert!(text.contains("`resources.disk`"), "{text}");
        assert_eq!(explain(many, StopCause::None, 1), "");
        assert_eq!(
            explain(files(1 << 20, 64 << 20), StopCause::OutOfMemory, 0),
            ""
        );
        assert_eq!(
            explain(TmpfsUsage::default(), StopCause::OutOfMemory, 0),
            ""
        );
        let removed = TmpfsUsage::new(fs_stats(0, 64 << 20), 2 << 20);
        let text = explain(removed, StopCause::OutOfMemory, 0);
        assert!(text.contains("2 MiB, but in-memory files"), "{text}");
        let unmeasured = TmpfsUsage {
            in_memory: true,
            ..TmpfsUsage::default()
        };
        assert!(explain(unmeasured, StopCause::OutOfMemory, 0).contains("`resources.disk`"));
        let full = files(16 << 20, 16 << 20);
        assert!(full.is_full() && !many.is_full() && !TmpfsUsage::default().is_full());
        assert!(explain(full, StopCause::None, 1).contains("is full"));
        assert_eq!(explain(full, StopCause::None, 0), "");
    }

    #[test]
    fn sizes_use_binary_units() {
        for (bytes, text) in [
            (12, "12 bytes"),
            (1 << 20, "1 MiB"),
            ((3 << 20) + (1 << 19), "3.5 MiB"),
            (10 << 30, "10 GiB"),
            (1_500, "1.4 KiB"),
        ] {
            assert_eq!(format_size(bytes), text);
        }
    }
}
