//! The report of a finished run.

use serde::{Deserialize, Serialize};

use crate::{Millis, Reason, RunNotes, TimeMs};

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExitStatus {
    /// `exit(n)`.
    Code(i32),
    /// Killed by a signal.
    Signal(i32),
    /// The process never ran (see the report's `detail`), or its exit was not observed.
    Unknown,
}

/// Formats a signal for display: `signal 11 (segmentation fault)`.
pub fn signal_text(signal: i32) -> String {
    // These numbers are the same on every Linux architecture that Prism supports.
    let description = match signal {
        1 => "hangup",
        2 => "interrupt",
        3 => "quit",
        4 => "illegal instruction",
        5 => "trace trap",
        6 => "aborted",
        7 => "bus error",
        8 => "arithmetic error",
        9 => "killed",
        11 => "segmentation fault",
        13 => "broken pipe",
        14 => "alarm clock",
        15 => "terminated",
        24 => "cpu time limit",
        25 => "file size limit",
        31 => "bad system call",
        _ => return format!("signal {signal}"),
    };
    format!("signal {signal} ({description})")
}

/// Formats an exit code for display. Shells exit with 128 + N when signal N kills a child.
pub fn exit_text(code: i32) -> String {
    match code {
        129..=159 => format!(
            "{code}, a child process was killed by {}",
            signal_text(code - 128)
        ),
        _ => code.to_string(),
    }
}

/// Why a run was stopped, if it did not exit on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopCause {
    /// The process exited on its own.
    None,
    /// The kernel killed the run at its memory limit.
    OutOfMemory,
    /// The run exceeded its time limit.
    Timeout,
    /// The run was stopped on request.
    Requested,
    /// The run could not be started.
    StartFailed,
    /// The supervisor died, so the exit was not observed.
    Lost,
    /// The run exceeded its disk limit.
    DiskExceeded,
    /// A single-instance task was killed because its node could not renew its lease, so another node may soon run it.
    LeaseExpired,
}

/// The report of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunReport {
    /// The exit status. After a [`crate::LateFailure`], see [`Self::program_exit`].
    pub exit: ExitStatus,
    /// Why the run was stopped, if it was.
    pub cause: StopCause,
    /// Start time.
    pub started: TimeMs,
    /// Elapsed wall-clock time.
    pub wall: Millis,
    /// CPU time of all processes, in microseconds.
    pub cpu_us: u64,
    /// Peak memory of the run's cgroup in bytes, or of its largest process if there is no cgroup.
    pub memory_peak: u64,
    /// Bytes written to standard output.
    pub stdout_bytes: u64,
    /// Bytes written to standard error.
    pub stderr_bytes: u64,
    /// A human-readable explanation of any problem.
    pub detail: String,
    /// The conditions that `detail` describes. postcard omits them; see [`Self::infer_legacy_notes`].
    #[serde(default, with = "crate::named::only")]
    pub notes: RunNotes,
}

impl RunReport {
    /// A report of a run that never started.
    pub fn not_started(now: TimeMs, detail: impl Into<String>) -> Self {
        Self {
            exit: ExitStatus::Unknown,
            cause: StopCause::StartFailed,
            started: now,
            wall: Millis(0),
            cpu_us: 0,
            memory_peak: 0,
            stdout_bytes: 0,
            stderr_bytes: 0,
            detail: detail.into(),
            notes: RunNotes::NONE,
        }
    }

    /// Appends `text` to the detail and records the conditions that it describes.
    pub fn add_note(&mut self, notes: impl Into<RunNotes>, text: &str) {
        self.notes.insert(notes);
        self.add_detail(text);
    }

    /// Appends purely informational text to the detail.
    pub fn add_detail(&mut self, text: &str) {
        if !self.detail.is_empty() {
            self.detail.push_str("; ");
        }
        self.detail.push_str(text);
    }

    /// Replaces the detail and clears its notes.
    pub fn replace_detail(&mut self, text: String) {
        self.detail = text;
        self.notes = RunNotes::NONE;
    }

    /// Why the run failed, or `None` if it succeeded.
    pub fn failure(&self) -> Option<Reason> {
        if let Some(late) = self.late_failure() {
            return Some(late.reason());
        }
        match (self.cause, self.exit) {
            (StopCause::OutOfMemory, _) => Some(Reason::OutOfMemory),
            (StopCause::DiskExceeded, _) => Some(Reason::DiskExceeded),
            (StopCause::Timeout, _) => Some(Reason::Timeout),
            (StopCause::Requested, _) => Some(Reason::Cancelled),
            (StopCause::StartFailed, _) => Some(Reason::StartFailed),
            (StopCause::Lost | StopCause::LeaseExpired, _) => Some(Reason::Lost),
            (StopCause::None, ExitStatus::Code(0)) => None,
            (StopCause::None, ExitStatus::Code(_)) => Some(Reason::ExitCode),
            (StopCause::None, ExitStatus::Signal(_)) => Some(Reason::Signal),
            (StopCause::None, ExitStatus::Unknown) => Some(Reason::Lost),
        }
    }
}
