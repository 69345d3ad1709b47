//! The supervisor's state for one active run: a task, a sandbox, a command in a sandbox or an unsandboxed process.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::Instant;

use prism_runtime::{Limits, RunObservation};
use prism_sys::process::ChildExit;
use prism_types::{Millis, RunId, RunNotes, StopCause, TimeMs};

use super::cpu_pinning::CpuContention;
use super::disk::DiskAccount;
use super::output::{Input, Segments, Stream};
use super::plain::VforkChild;
use crate::slots::Slot;

/// The kind of a run, which determines when it finishes and how it is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunKind {
    /// A program in its own sandbox. Finishes with the init process, which reports the program's status.
    Task,
    /// A sandbox that programs are started in.
    Sandbox,
    /// A command in the sandbox with this run index.
    Exec(usize),
    /// An unsandboxed process.
    Unsandboxed,
}

/// A run's startup progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunPhase {
    /// Being set up. No `Started` event has been emitted.
    Starting,
    /// The `Started` event has been emitted.
    Running,
}

/// An active run. Its index also identifies its entry in the shared status table and its epoll tokens.
#[derive(Debug)]
pub struct Run {
    /// The run's ID.
    pub id: RunId,
    /// The kind of run.
    pub kind: RunKind,
    /// Whether the run has started.
    pub phase: RunPhase,
    /// Host PID of the sandbox's init process, or otherwise of the program. Zero until known.
    pub pid: u32,
    /// The PID of a command inside its sandbox.
    pub inner_pid: Option<u32>,
    /// The short-lived process that starts a program in a running sandbox.
    pub helper: Option<u32>,
    /// A pipe that closes when an unsandboxed child execs or fails.
    pub exec_pipe: Option<OwnedFd>,
    /// An unsandboxed child started with vfork, until it execs.
    pub vfork_child: Option<VforkChild>,
    /// Whether the program's start must be polled for, because the child sends no wake-up.
    pub needs_start_poll: bool,
    /// When to next poll for the program's start.
    pub next_poll: Option<Instant>,
    /// Whether the streams are registered with epoll.
    pub watched: bool,
    /// Wall-clock launch time.
    pub started: TimeMs,
    /// Monotonic launch time.
    pub launched_at: Instant,
    /// Whether the job's concurrency slot was already released when the program exited.
    pub job_slot_released: bool,
    /// The pooled cgroup and namespaces.
    pub slot: Option<Slot>,
    /// The run's sandbox, while it may still be reused by another task.
    pub reusable: Option<Box<super::reuse::ReusableSandbox>>,
    /// Standard output (or the terminal) and standard error.
    pub streams: [Option<Stream>; 2],
    /// Total bytes of each stream, recorded when it is closed.
    pub stream_bytes: [u64; 2],
    /// Output of closed streams that is not yet written to disk.
    pub unsaved: Vec<Segments>,
    /// Standard input.
    pub input: Option<Input>,
    /// The socket on which the terminal's master arrives.
    pub terminal_socket: Option<OwnedFd>,
    /// The terminal's master, for resizing.
    pub terminal: Option<OwnedFd>,
    /// The directory for output.
    pub logs: PathBuf,
    /// Bytes of output to retain per stream.
    pub log_bytes: u64,
    /// Why the run is being stopped, if it is.
    pub stop_cause: Option<StopCause>,
    /// The grace period after a timeout.
    pub grace: Millis,
    /// Whether the run's processes have been asked to terminate and are in their grace period.
    pub terminating: bool,
    /// Whether any of a task's processes had to be killed after the grace period.
    pub outlived_grace: bool,
    /// CPU time of an unsandboxed run when it was asked to stop. A shell that exits before its
    /// children does not report their time.
    pub cpu_us_at_stop: u64,
    /// When the program exited, if it left other processes running.
    pub left: Option<Instant>,
    /// The program's exit status, while the run waits for its remaining processes.
    pub program_exit: Option<ChildExit>,
    /// The sessions of the program's descendants when it was asked to stop. They identify its orphans later.
    pub sessions: std::collections::BTreeSet<u32>,
    /// The run's limits, which also apply to commands started in it.
    pub limits: Limits,
    /// Indexes of its active execs.
    pub execs: Vec<usize>,
    /// The signal that requests a graceful stop. Set only for a launch with [`prism_runtime::WorkloadOptions`].
    pub stop_signal: Option<i32>,
    /// A workload's relations to other services, which determine the order in which they stop.
    pub relations: Option<Box<prism_types::ServiceRelations>>,
    /// A workload's settings, for its execs.
    pub process_settings: Option<Box<prism_runtime::ProcessSettings>>,
    /// Whether it has volumes or devices, for its execs.
    pub uses_host_files: bool,
    /// Applies to its commands too.
    pub forbids_setuid: bool,
    /// Whether the run is a step of an image build.
    pub is_build_step: bool,
    /// Total CPU time of its finished commands.
    pub exec_cpu_us: u64,
    /// Highest peak resident size of its finished commands, in bytes.
    pub exec_peak: u64,
    /// Disk usage, if the run has a disk limit.
    pub disk: Option<DiskAccount>,
    /// The scratch directory, if it is on disk.
    pub scratch: Option<PathBuf>,
    /// CPU sampling and pinning state.
    pub pinning: CpuContention,
    /// A report note for each stream that was truncated.
    pub truncation_notes: [Option<String>; 2],
    /// Notes and detail for the report: why output was lost, or why the run was stopped.
    pub problem: Option<(RunNotes, String)>,
    /// Whether the run finishes although some of its processes could not be killed.
    pub has_survivors: bool,
    /// Set from a freeze request until the thaw.
    pub freeze: Option<Box<super::freezing::RunFreeze>>,
    /// Set while the sandbox is paused.
    pub hold: Option<Box<super::pausing::RunHold>>,
    /// Whether the run was seen at its process limit. Used when no cgroup counts rejected forks.
    pub hit_pid_limit: bool,
    /// For a command: its sandbox's OOM kill count when it started.
    pub oom_kills_before: u64,
    /// For a command: the number of OOM events at its sandbox's own limit when it started.
    pub ooms_before: u64,
    /// For a command: the number of forks rejected in its sandbox when it started.
    pub pids_rejected_before: u64,
    /// Which of the limits shared by all runs were hit.
    pub limit_hits: super::shared_limits::LimitHits,
    /// For a sandbox: why a background process was killed. The next command reports it.
    pub unreported_kill: Option<String>,
    /// Whether its processes have the highest OOM score, because it is above its reservation.
    pub is_oom_marked: bool,
    /// Tracks thrashing near the memory limit.
    pub thrashing: super::thrashing::ThrashingState,
}

impl Run {
    /// See [`prism_runtime::ProcessSettings::docker_defaults`].
    pub fn has_docker_defaults(&self) -> bool {
        self.process_settings
            .as_ref()
            .is_some_and(|it| it.docker_defaults)
    }

    /// Whether the run is a sandbox that may use more memory than it has reserved.
    pub fn is_overcommitted_sandbox(&self) -> bool {
        self.kind == RunKind::Sandbox && self.limits.memory_reserved.is_some()
    }

    /// The OOM score that the run's processes start with, unless that is the supervisor's.
    pub fn oom_score(&self) -> Option<u64> {
        let reserved = self.limits.memory_reserved?;
        match self.kind {
            RunKind::Sandbox => Some(crate::oom_score::of_reservation(reserved.0)),
            _ => self.is_build_step.then_some(crate::oom_score::SCORE_MAX),
        }
    }

    /// See [`prism_runtime::Launch::is_instance`]. A workload's kind is `Task` or `Unsandboxed`.
    pub fn is_instance(&self) -> bool {
        self.kind == RunKind::Sandbox || self.id.is_instance()
    }

    /// The run as reported through the runtime interface.
    pub fn observed(&self) -> RunObservation {
        RunObservation {
            id: self.id.clone(),
            started: self.started,
            pid: self.pid,
            logs: self.logs.clone(),
            exited: None,
        }
    }
}
