//! State of one active run.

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

/// What kind of run it is; decides whose exit ends it and how it is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunKind {
    /// A program in a sandbox of its own; ends with the sandbox's first process, which tells of the program.
    Task,
    /// A sandbox that programs are started in.
    Sandbox,
    /// A program in the sandbox with this index.
    Exec(usize),
    /// A plain child of the host.
    Plain,
}

/// How far it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunPhase {
    /// Being prepared; not told yet.
    Starting,
    /// Told.
    Running,
}

/// A live run. Its index is that of its record in the shared table, and part of its epoll tokens.
#[derive(Debug)]
pub struct Run {
    /// Its name.
    pub id: RunId,
    /// Its kind.
    pub kind: RunKind,
    /// How far it is.
    pub phase: RunPhase,
    /// Its first process: pid 1 of a sandbox, else the program; 0 until known.
    pub pid: u32,
    /// The PID of a command inside its sandbox.
    pub inner_pid: Option<u32>,
    /// The short-lived process that starts a program in a running sandbox.
    pub helper: Option<u32>,
    /// Closes when a plain run's program begins (or it failed to).
    pub beginning: Option<OwnedFd>,
    /// A plain run's program before it has begun, if it was not forked.
    pub apart: Option<VforkChild>,
    /// Whether nobody tells that its program has begun.
    pub silent: bool,
    /// When to look then.
    pub look: Option<Instant>,
    /// Whether its streams are watched.
    pub watched: bool,
    /// When it was launched.
    pub started: TimeMs,
    /// The same, for measuring.
    pub since: Instant,
    /// Whether it has given its job's lane to the next, its program being over.
    pub lane_given: bool,
    /// What it holds of the pool.
    pub slot: Option<Slot>,
    /// Its sandbox, while that lives and may serve another task.
    pub reusable: Option<Box<super::reuse::ReusableSandbox>>,
    /// Standard output (or the terminal) and standard error.
    pub streams: [Option<Stream>; 2],
    /// What the streams have brought before they were closed.
    pub stream_bytes: [u64; 2],
    /// What of them waits for room on the disk.
    pub unsaved: Vec<Segments>,
    /// Standard input.
    pub input: Option<Input>,
    /// Where the terminal's master comes from.
    pub terminal_socket: Option<OwnedFd>,
    /// The terminal's master, for its size.
    pub terminal: Option<OwnedFd>,
    /// Where output goes.
    pub logs: PathBuf,
    /// Output to keep.
    pub log_bytes: u64,
    /// Why it is being ended, if it is.
    pub ending: Option<StopCause>,
    /// What it has to save its work when its time is up.
    pub grace: Millis,
    /// Whether everything in it was asked to end, and has time for it.
    pub saves: bool,
    /// Whether something of a task was killed at the end of its grace.
    pub outlived_grace: bool,
    /// Processor time of a plain run when it was asked to end: a shell that goes before its children does not count theirs.
    pub cpu_us_when_ended: u64,
    /// Since when its program is over and others live that it has left.
    pub left: Option<Instant>,
    /// How a plain run's program ended, while others in it still save their work.
    pub over: Option<ChildExit>,
    /// Sessions that a command had beneath it when it was asked to end: they are still its own when it is gone.
    pub sessions: std::collections::BTreeSet<u32>,
    /// Its limits, for programs that are started in it.
    pub limits: Limits,
    /// Indexes of its active execs.
    pub inner: Vec<usize>,
    /// Set for a launch with [`prism_runtime::WorkloadOptions`].
    pub stop_signal: Option<i32>,
    /// A workload's place in the stop order.
    pub relations: Option<Box<prism_types::ServiceRelations>>,
    /// A workload's settings, for its execs.
    pub process_settings: Option<Box<prism_runtime::ProcessSettings>>,
    /// Whether it has volumes or devices, for its execs.
    pub uses_host_files: bool,
    /// Processor time of programs that were started in it and are over.
    pub inner_cpu_us: u64,
    /// Largest resident size of them.
    pub inner_peak: u64,
    /// What it wrote to disk, if that is limited.
    pub account: Option<DiskAccount>,
    /// Where it writes, if that is on a disk.
    pub scratch: Option<PathBuf>,
    /// Whether it keeps its neighbours from the processors.
    pub crowding: CpuContention,
    /// What is to be told of output that was not kept.
    pub cut: [Option<String>; 2],
    /// Whether the output could not be kept, and why; or why it was ended.
    pub trouble: Option<(RunNotes, String)>,
    /// Whether it ends without processes that could not be killed.
    pub has_survivors: bool,
    /// Set from a freeze request until the thaw.
    pub freeze: Option<Box<super::freezing::RunFreeze>>,
    /// Set while the sandbox is paused.
    pub hold: Option<Box<super::pausing::RunHold>>,
    /// Whether it was seen at its limit of processes, where no group counts refusals.
    pub had_all_pids: bool,
    /// Out-of-memory kills of its sandbox when it began (for programs in sandboxes).
    pub kills_before: u64,
    /// The same of the times that the sandbox's own limit left no room.
    pub ooms_before: u64,
    /// Refused processes of its sandbox when it began (for programs in sandboxes).
    pub refused_before: u64,
    /// Hits of limits that it shares with all others.
    pub hits: super::shared_limits::LimitHits,
    /// How it fares at its limit of memory.
    pub thrashing: super::thrashing::ThrashingState,
}

impl Run {
    /// See [`prism_runtime::Launch::is_instance`]. A workload's kind is `Task` or `Plain`.
    pub fn is_instance(&self) -> bool {
        self.kind == RunKind::Sandbox || self.id.is_instance()
    }

    /// As the contract tells of it.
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
