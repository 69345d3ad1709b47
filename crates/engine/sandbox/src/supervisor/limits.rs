//! Describes the limits that a run hit and its usage in the run report.

use prism_types::{ExitStatus, MessageMarker, MilliCpu, Millis, RunNote, RunReport, StopCause};

use super::output::Stream;
use super::run::{Run, RunKind};
use super::shared_limits::SharedLimits;
use crate::cgroup::{self, CgroupOutcome};

/// A size for people.
pub fn size(bytes: u64) -> String {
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

/// Names, in the report of a run that is over, each limit that it hit. `memory` and `pids` are the limits of the run or of the sandbox that it is in.
pub fn name_them(
    report: &mut RunReport,
    run: &Run,
    outcome: CgroupOutcome,
    (memory, pids, files): (u64, u32, TmpfsUsage),
    has_groups: bool,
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
    SharedLimits::add_notes(run.hits, report);
    let is_of_others = outcome.out_of_memory && outcome.within_limit;
    if report.cause == StopCause::OutOfMemory && is_of_others {
        let why = format!(
            "the node, account or container {ran_out} of memory; this run used {} of its {} limit",
            size(report.memory_peak),
            size(memory),
            ran_out = MessageMarker::SharedMemoryLimit
        );
        report.add_note(RunNote::SharedMemoryLimit, &why);
    } else if report.cause == StopCause::OutOfMemory && !run.hits.killed {
        let peak = size(report.memory_peak);
        let few = report.memory_peak.max(files.bytes) < memory / 4 * 3;
        let others = match few && matches!(run.kind, RunKind::Exec(_)) {
            true => "; all processes in the sandbox share that limit (--memory)",
            false => "",
        };
        report.add_detail(&format!("limit {}, peak {peak}{others}", size(memory)));
    } else if outcome.out_of_memory {
        let why = format!(
            "{killed}; the limit is {}",
            size(memory),
            killed = MessageMarker::ProcessKilled
        );
        report.add_note(RunNote::ProcessKilled, &why);
    }
    let limit = run.limits.memory.0;
    let reached = outcome.peak.is_some_and(|peak| peak >= limit - limit / 100);
    if limit > 0 && reached && report.cause == StopCause::Timeout {
        // Short of the end, the kernel has a run read its own program from disk over and over. For any other end it says nothing: files
        // that were read fill it too.
        report.add_detail(&format!("its memory reached the limit of {}", size(limit)));
    }
    if let Some(why) = run.thrashing.told() {
        report.add_detail(&why);
    }
    name_process_limits(report, run, outcome, pids);
    let grouped = run.slot.as_ref().is_some_and(|slot| slot.group.is_some());
    let throttled =
        held_back(report, run.limits.cpu).or_else(|| held_back_at_times(run, report.wall));
    if let Some(why) = throttled.filter(|_| grouped) {
        report.add_detail(&why);
    }
    if let Some(why) = refused_memory(report, memory).filter(|_| !has_groups) {
        report.add_note(RunNote::MaybeMissing, &why);
    }
    if let Some(why) = files.told(report, memory) {
        report.add_detail(&why);
    }
    for why in run.cut.iter().flatten() {
        report.add_detail(why);
    }
}

fn name_process_limits(report: &mut RunReport, run: &Run, outcome: CgroupOutcome, pids: u32) {
    if run.had_all_pids {
        let why = format!("the limit of {pids} {}", MessageMarker::ProcessLimit);
        report.add_note(RunNote::ProcessLimit, &why);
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
        let why = format!("{limit} {} {times}", MessageMarker::ProcessLimit);
        report.add_note(RunNote::ProcessLimit, &why);
        if let Some(why) = shared_process_limit(pids.into()) {
            report.add_note(RunNote::SharedProcessLimit, &why);
        }
    }
}

/// The kernel also counts a refused fork against a run when a parent cgroup has less room than `pids`.
fn shared_process_limit(pids: u64) -> Option<String> {
    cgroup::free_processes().filter(|free| *free < pids)?;
    let all = cgroup::SharedLimit::processes().limit?;
    Some(format!(
        "the more likely cause is the shared limit of {all} for this account, service or container {}",
        MessageMarker::LikelySharedLimit
    ))
}

/// What a run's files took of its memory when its program was over; nothing for those on a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct TmpfsUsage {
    bytes: u64,
    room: [u64; 4],
    /// The most that one of its programs had.
    largest: u64,
    /// Whether the run keeps files in memory. `room` stays empty if the kernel kills its init.
    pub in_memory: bool,
}

impl TmpfsUsage {
    /// By what its first process has told of room and of its programs.
    pub fn of(room: [u64; 4], largest: u64) -> Self {
        let [blocks, free, ..] = room;
        let page = rustix::param::page_size() as u64;
        Self {
            bytes: blocks.saturating_sub(free) * page,
            room,
            largest,
            in_memory: blocks > 0,
        }
    }

    /// Whether there was no room at all for more of a file.
    pub fn refused(self) -> bool {
        self.room[0] > 0 && self.room[1] == 0
    }

    /// What is to be told of them: that they were in the way.
    fn told(self, report: &RunReport, memory: u64) -> Option<String> {
        let [blocks, free, inodes, free_inodes] = self.room;
        let failed = report.cause != StopCause::None || report.exit != ExitStatus::Code(0);
        let much = memory > 0 && self.bytes >= memory / 4;
        let small = self.largest < memory / 4 * 3 && report.memory_peak >= memory / 4 * 3;
        let what = if report.cause == StopCause::OutOfMemory && much {
            format!("in-memory files use {} of that", size(self.bytes))
        } else if report.cause == StopCause::OutOfMemory && blocks > 0 && small {
            // A shell that outlives the killed program may have removed them.
            let largest = size(self.largest);
            format!("no process used more than {largest}, but in-memory files also count")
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
            "{what}; set `resources.disk` to store files on disk"
        ))
    }
}

/// Without control groups a program that is refused memory is not killed, and whoever reads its output may go on without the rest.
fn refused_memory(report: &RunReport, limit: u64) -> Option<String> {
    // The peak counts a program's code and the files that it maps, and the limit does not.
    const CODE: u64 = 32 << 20;
    let failed = report.exit != ExitStatus::Code(0);
    let is_data = failed || (CODE..=limit.saturating_add(CODE)).contains(&report.memory_peak);
    let near = limit > 0 && report.memory_peak >= limit / 10 * 9 && is_data;
    (near && report.cause == StopCause::None).then(|| {
        let (peak, limit) = (size(report.memory_peak), size(limit));
        format!(
            "a process reached {peak}; allocations fail above {limit} per process, so some output {may_be_missing}",
            may_be_missing = MessageMarker::MaybeMissing
        )
    })
}

/// Says so where a part of a processor was all that a run had, and it used it up. Of whole ones it may just have used as many.
fn held_back(report: &RunReport, limit: MilliCpu) -> Option<String> {
    const LONG: Millis = Millis(1_000);
    if limit.0.is_multiple_of(1_000) || report.wall < LONG {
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

/// The same by the looks at it while it ran, if that was a good part of its time.
fn held_back_at_times(run: &Run, wall: Millis) -> Option<String> {
    let seconds = run.crowding.held_back.as_secs();
    let (limit, time) = (run.limits.cpu, Millis(seconds * 1_000));
    (seconds > 0 && time.0 >= wall.0 / 5)
        .then(|| format!("throttled by its limit of {limit} cpu for at least {time}"))
}

/// What is to be told of a stream of which not all was kept.
pub fn cut(stream: &Stream) -> Option<String> {
    let (dropped, all) = (stream.dropped(), stream.bytes());
    (dropped > 0).then(|| {
        format!(
            "the first {dropped} of {all} bytes of {} {}",
            stream.name(),
            MessageMarker::LogTruncated
        )
    })
}

#[cfg(test)]
mod tests {
    use prism_types::{ExitStatus, MilliCpu, Millis, RunReport, StopCause, TimeMs};

    use super::{TmpfsUsage, held_back, refused_memory, size};

    #[test]
    fn who_used_all_of_a_part_was_held_back() {
        let report = |wall, cpu_us| RunReport {
            wall: Millis(wall),
            cpu_us,
            ..RunReport::not_started(TimeMs(0), "")
        };
        let told = held_back(&report(2_800, 674_000), MilliCpu(250)).unwrap();
        assert!(told.contains("250m") && told.contains("2.8s"), "{told}");
        assert_eq!(held_back(&report(2_800, 300_000), MilliCpu(250)), None);
        assert_eq!(held_back(&report(2_800, 2_790_000), MilliCpu(1_000)), None);
        assert_eq!(held_back(&report(100, 25_000), MilliCpu(250)), None);
    }

    #[test]
    fn whoever_came_to_its_memory_limit_may_lack_output() {
        let report = |memory_peak| RunReport {
            memory_peak,
            cause: StopCause::None,
            exit: ExitStatus::Code(0),
            ..RunReport::not_started(TimeMs(0), "")
        };
        assert_eq!(
            refused_memory(&report(410 << 20), 256 << 20),
            None,
            "it has mapped files"
        );
        assert_eq!(refused_memory(&report(9 << 20), 8 << 20), None);
        assert!(refused_memory(&report(254 << 20), 256 << 20).is_some());
        assert_eq!(refused_memory(&report(100 << 20), 256 << 20), None);
        assert_eq!(refused_memory(&report(100 << 20), 0), None);
    }

    #[test]
    fn files_in_memory_are_told_where_they_were_in_the_way() {
        let page = rustix::param::page_size() as u64;
        let room = |used: u64, all: u64| [all / page, (all - used) / page, 9, 3];
        let files = |used, all| TmpfsUsage::of(room(used, all), 60 << 20);
        let told = |files: TmpfsUsage, cause, code| {
            let report = RunReport {
                exit: ExitStatus::Code(code),
                cause,
                memory_peak: 64 << 20,
                ..RunReport::not_started(TimeMs(0), "")
            };
            files.told(&report, 64 << 20).unwrap_or_default()
        };
        let many = files(60 << 20, 64 << 20);
        let text = told(many, StopCause::OutOfMemory, 0);
        assert!(text.contains("60 MiB"), "{text}");
        assert!(text.contains("`resources.disk`"), "{text}");
        assert_eq!(told(many, StopCause::None, 1), "");
        assert_eq!(
            told(files(1 << 20, 64 << 20), StopCause::OutOfMemory, 0),
            ""
        );
        assert_eq!(told(TmpfsUsage::default(), StopCause::OutOfMemory, 0), "");
        let removed = TmpfsUsage::of(room(0, 64 << 20), 2 << 20);
        let text = told(removed, StopCause::OutOfMemory, 0);
        assert!(text.contains("2 MiB, but in-memory files"), "{text}");
        let unmeasured = TmpfsUsage {
            in_memory: true,
            ..TmpfsUsage::default()
        };
        assert!(told(unmeasured, StopCause::OutOfMemory, 0).contains("`resources.disk`"));
        let full = files(16 << 20, 16 << 20);
        assert!(full.refused() && !many.refused() && !TmpfsUsage::default().refused());
        assert!(told(full, StopCause::None, 1).contains("is full"));
        assert_eq!(told(full, StopCause::None, 0), "");
    }

    #[test]
    fn sizes_read_well() {
        for (bytes, text) in [
            (12, "12 bytes"),
            (1 << 20, "1 MiB"),
            ((3 << 20) + (1 << 19), "3.5 MiB"),
            (10 << 30, "10 GiB"),
            (1_500, "1.4 KiB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }
}
