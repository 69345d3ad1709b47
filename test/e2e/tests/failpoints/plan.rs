//! Maps each failpoint to a workload that triggers it.

use prism_failpoints::{Point, Process};

/// The failure to inject at a failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Panic,
    Abort,
    Kill,
    Eio,
}

impl Action {
    pub const ALL: [Self; 4] = [Self::Panic, Self::Abort, Self::Kill, Self::Eio];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Panic => "panic",
            Self::Abort => "abort",
            Self::Kill => "kill",
            Self::Eio => "eio",
        }
    }

    /// Whether the action always terminates the process.
    pub const fn is_fatal(self) -> bool {
        matches!(self, Self::Abort | Self::Kill)
    }
}

/// The workload that reaches a failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// The first start in an empty directory.
    FirstStart,
    /// A mixed workload that uses every kind of operation.
    Work,
    /// A restart after `prismd` and its supervisor were killed, leaving stale files.
    Restart,
    /// A restart after a torn write to the log.
    TornWrite,
    /// A server whose log is about to be rotated, snapshotted and purged.
    LargeLog,
    /// Execs with long arguments, until the sandbox journal is compacted.
    JournalRewrite,
    /// A task that exceeds the output retention limit.
    Output,
    /// A flat directory of agent data that is large enough for shards.
    FlatBlobs,
    /// A graceful shutdown.
    Shutdown,
    /// `prismctl run`.
    Run,
}

/// The failpoints that a small workload on one server reaches. The tests of `prism-raft` cover the
/// others, which need a large store or several servers.
pub fn points() -> impl Iterator<Item = &'static Point> {
    let is_elsewhere =
        |name: &str| name.starts_with("database.") || name.starts_with("raft.rebuild.");
    let points = prism_failpoints::POINTS.iter();
    points.filter(move |point| !is_elsewhere(point.name))
}

/// Returns the scenario that reaches the failpoint, and the hit on which to fail.
pub fn plan(point: &Point, action: Action) -> (Scenario, u32) {
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|p| point.name.starts_with(p));
    if point.process == Process::Command {
        return (Scenario::Run, 1);
    }
    // Segments are created both with the store and on rotation. Split the actions between the two.
    let rotated = matches!(action, Action::Kill | Action::Eio);
    match point.name {
        "worker.journal.before_append" | "worker.journal.after_append" => (Scenario::Work, 3),
        "worker.journal.before_open" | "worker.journal.after_open" => (Scenario::FirstStart, 1),
        "sup.journal.before_append" | "sup.journal.after_append" => (Scenario::Work, 2),
        "blobs.shard.before_move" => (Scenario::FlatBlobs, 2000),
        "blobs.shard.before_make" | "blobs.shard.before_sync" => (Scenario::FlatBlobs, 1),
        "sup.output.before_remove" => (Scenario::Output, 1),
        _ if has_prefix(&["raft.segment."]) && rotated => (Scenario::LargeLog, 1),
        _ if has_prefix(&["raft.snapshot.", "raft.rotate.", "raft.purge."]) => {
            (Scenario::LargeLog, 1)
        }
        _ if has_prefix(&["raft.log.", "raft.tail."]) => (Scenario::Work, 9),
        _ if has_prefix(&["raft.recover."]) => (Scenario::TornWrite, 1),
        _ if has_prefix(&["raft.sweep.", "raft.open.", "worker.leftovers."]) => {
            (Scenario::Restart, 1)
        }
        _ if has_prefix(&["worker.journal."]) => (Scenario::JournalRewrite, 1),
        _ if has_prefix(&["sup.leave."]) => (Scenario::Shutdown, 1),
        _ if has_prefix(&["sup.output.", "sup.scratch."]) => (Scenario::Work, 1),
        _ if has_prefix(&["node.", "raft.", "worker.dirs.", "image.store.", "sup."]) => {
            (Scenario::FirstStart, 1)
        }
        _ => (Scenario::Work, 1),
    }
}
