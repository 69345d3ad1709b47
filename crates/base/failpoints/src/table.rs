//! Lists every failpoint (a place where tests can inject a crash or I/O error), with its process
//! and the step that it precedes or follows.

/// The process that hits a failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    /// `prismd`, or the node within `prismctl run`.
    Daemon,
    /// The supervisor process, which runs the daemon's tasks and sandboxes.
    Supervisor,
    /// `prismctl run` itself.
    Command,
}

/// A location where a test can inject a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// The name used in `PRISM_FAULTS`.
    pub name: &'static str,
    /// The process that hits the failpoint.
    pub process: Process,
    /// The step that the failpoint precedes or follows.
    pub step: &'static str,
}

const fn daemon(name: &'static str, step: &'static str) -> Point {
    Point {
        name,
        process: Process::Daemon,
        step,
    }
}

const fn supervisor(name: &'static str, step: &'static str) -> Point {
    Point {
        name,
        process: Process::Supervisor,
        step,
    }
}

const fn command(name: &'static str, step: &'static str) -> Point {
    Point {
        name,
        process: Process::Command,
        step,
    }
}

/// All failpoints, grouped by process and source directory.
#[rustfmt::skip]
pub const POINTS: &[Point] = &[
    // crates/node/daemon
    daemon("node.dir.before_make", "the data directory is created"),
    daemon("node.dir.after_make", "the data directory is created"),
    daemon("node.identity.before_write", "the identity is written to a temporary path"),
    daemon("node.identity.before_sync", "the new identity is synced"),
    daemon("node.identity.before_rename", "the new identity is renamed into place"),
    daemon("node.identity.before_dir_sync", "the directory entry of the identity is synced"),
    daemon("node.identity.after", "the directory entry of the identity is synced"),
    daemon("node.microvm.reseed", "reseeding of restored microVMs is enabled; `eio` leaves it off"),
    // crates/store/raft/src/disk
    daemon("raft.dir.before_make", "the store's directory is created"),
    daemon("raft.dir.after_make", "the store's directory is created"),
    daemon("raft.lock.before_take", "the store is locked"),
    daemon("raft.lock.after_write", "the holder's name is written to the lock file"),
    daemon("raft.sweep.before_remove", "temporary files of an interrupted replacement are removed"),
    daemon("raft.format.before_write", "the format is written to a temporary path"),
    daemon("raft.format.before_sync", "the new format is synced"),
    daemon("raft.format.before_rename", "the new format is renamed into place"),
    daemon("raft.format.after", "the directory entry of the format is synced: the store is created"),
    daemon("raft.tail_file.before_write", "the first tail is written to a temporary path"),
    daemon("raft.tail_file.before_sync", "the first tail is synced"),
    daemon("raft.tail_file.before_rename", "the first tail is renamed into place"),
    daemon("raft.tail_file.after", "the directory entry of the tail is synced"),
    daemon("raft.segment.before_write", "a segment's header is written to a temporary path"),
    daemon("raft.segment.before_sync", "the new segment is synced"),
    daemon("raft.segment.before_rename", "the new segment is renamed into place"),
    daemon("raft.segment.after", "the directory entry of the segment is synced"),
    daemon("raft.vote.before_write", "the vote is written to a temporary path"),
    daemon("raft.vote.before_sync", "the new vote is synced"),
    daemon("raft.vote.before_rename", "the new vote is renamed into place"),
    daemon("raft.vote.after", "the directory entry of the vote is synced"),
    daemon("raft.snapshot.before_write", "the snapshot is written to a temporary path"),
    daemon("raft.snapshot.before_sync", "the new snapshot is synced"),
    daemon("raft.snapshot.before_rename", "the new snapshot is renamed into place"),
    daemon("raft.snapshot.after", "the directory entry of the snapshot is synced"),
    // crates/store/raft/src/rebuild
    daemon("raft.rebuild.before_write", "the marker of a rebuild is written to a temporary path"),
    daemon("raft.rebuild.before_sync", "the marker of a rebuild is synced"),
    daemon("raft.rebuild.before_rename", "the marker of a rebuild is renamed into place"),
    daemon("raft.rebuild.after", "the directory entry of the marker is synced"),
    daemon("raft.rebuild.before_move", "a file of a damaged store is moved aside"),
    daemon("raft.rebuild.before_finish", "the emptied store is marked ready for the leader's state"),
    // crates/store/disk
    daemon("database.before_create", "the database of disk keys is created"),
    daemon("database.before_write", "disk keys are written to the database"),
    daemon("database.before_commit", "written disk keys are committed and synced"),
    daemon("database.after_commit", "disk keys are synced but still in memory"),
    daemon("database.before_remove", "a database that no snapshot names is removed"),
    // crates/store/raft/src/log
    daemon("raft.log.before_write", "entries are written"),
    daemon("raft.log.before_sync", "written entries are synced"),
    daemon("raft.log.after_sync", "written entries are synced"),
    daemon("raft.tail.before_note", "the durable length is recorded"),
    daemon("raft.tail.after_note", "the durable length is recorded but not yet acknowledged"),
    daemon("raft.rotate.before_truncate", "a full segment is truncated"),
    daemon("raft.rotate.before_sync", "a truncated segment is synced"),
    daemon("raft.rotate.after_sync", "a truncated segment is synced; the next does not exist yet"),
    daemon("raft.purge.before_remove", "segments that a snapshot replaces are removed"),
    daemon("raft.purge.after_remove", "the removal of segments is synced"),
    daemon("raft.recover.before_truncate", "a torn write is truncated"),
    daemon("raft.recover.before_sync", "the segment is synced after truncating a torn write"),
    daemon("raft.recover.after_sync", "the segment is synced after truncating a torn write"),
    daemon("raft.open.before_sync", "the newest segment is synced before it is written to again"),
    daemon("raft.open.after_sync", "the newest segment is synced before it is written to again"),
    // crates/node/worker
    daemon("worker.dirs.before_make", "the worker's directories are created"),
    daemon("worker.dirs.after_make", "the worker's directories are created"),
    daemon("worker.leftovers.before_remove", "files left by a previous run are removed"),
    daemon("worker.leftovers.before_discard", "the disk of an instance without a record is removed"),
    daemon("worker.journal.before_open", "the journal of sandboxes is opened"),
    daemon("worker.journal.after_open", "the journal of sandboxes is opened"),
    daemon("worker.journal.before_append", "a record is added to the journal of sandboxes"),
    daemon("worker.journal.after_append", "a record is added to the journal of sandboxes"),
    daemon("worker.journal.before_rewrite", "the journal of sandboxes is rewritten"),
    daemon("worker.journal.before_rename", "the new journal of sandboxes is renamed into place"),
    daemon("worker.journal.after_rename", "the new journal of sandboxes is renamed into place"),
    daemon("worker.inputs.before_write", "the files of a job are written to a temporary path"),
    daemon("worker.inputs.before_rename", "the files of a job are renamed into place"),
    daemon("worker.inputs.after_rename", "the files of a job are renamed into place"),
    daemon("worker.record.before_write", "the record of a snapshot is written"),
    daemon("worker.record.before_rename", "the record of a snapshot is renamed into place"),
    daemon("worker.record.after_rename", "the record of a snapshot is renamed into place but not yet reported"),
    daemon("worker.ack.before_forget", "the supervisor is told to discard committed results"),
    daemon("worker.ack.after_forget", "the supervisor is told to discard committed results"),
    // crates/agents/agent-files
    daemon("blobs.shard.before_make", "the shards of a namespace's agent data are created"),
    daemon("blobs.shard.before_move", "an object of agent data is renamed into its shard"),
    daemon("blobs.shard.before_sync", "the shards that received objects are synced"),
    // crates/images/image
    daemon("image.store.before_make", "the directories of images are created"),
    daemon("image.layer.before_unpack", "a layer is unpacked to a temporary path"),
    daemon("image.layer.before_sync", "the unpacked layer is synced"),
    daemon("image.layer.before_rename", "the unpacked layer is renamed into place"),
    daemon("image.layer.after", "the directory entry of the layer is synced"),
    daemon("image.record.before_write", "an image's record is written to a temporary path"),
    daemon("image.record.before_sync", "the new record of an image is synced"),
    daemon("image.record.before_rename", "the new record of an image is renamed into place"),
    daemon("image.record.after", "the directory entry of the record is synced"),
    daemon("snapshot.before_write", "a sandbox is saved to a temporary path"),
    daemon("snapshot.before_sync", "the saved sandbox is synced"),
    daemon("snapshot.before_rename", "the saved sandbox is renamed into place"),
    daemon("snapshot.after", "the directory entry of the saved sandbox is synced"),
    daemon("restore.before_unpack", "a saved sandbox is unpacked to a temporary path"),
    daemon("restore.before_rename", "the unpacked sandbox is renamed into place"),
    daemon("restore.after_rename", "the unpacked sandbox is renamed into place"),
    // crates/runtime/sandbox, in the daemon
    daemon("file.before_write", "a helper writes a file of a sandbox"),
    daemon("file.after_write", "a helper writes a file of a sandbox"),
    // crates/runtime/sandbox, in the supervisor
    supervisor("sup.home.before_make", "the supervisor's directory is created"),
    supervisor("sup.home.after_lock", "the supervisor's directory is locked"),
    supervisor("sup.journal.before_rewrite", "the journal of runs is rewritten"),
    supervisor("sup.journal.before_rename", "the new journal of runs is renamed into place"),
    supervisor("sup.journal.after_rename", "the new journal of runs is renamed into place"),
    supervisor("sup.journal.before_append", "run starts and results are added to the journal"),
    supervisor("sup.journal.after_append", "run starts and results are added to the journal but not yet reported"),
    supervisor("sup.output.before_create", "a file for a run's output is created"),
    supervisor("sup.output.before_write", "a run's output is written"),
    supervisor("sup.output.after_write", "a run's output is written"),
    supervisor("sup.output.before_remove", "the oldest output of a run is removed"),
    supervisor("sup.scratch.before_make", "a run's disk is created"),
    supervisor("sup.scratch.after_make", "a run's disk is created"),
    supervisor("sup.leave.before_remove", "the socket is removed at the end"),
    // crates/cli/local-runs
    command("run.home.before_make", "the directory of a run is created"),
    command("run.home.after_lock", "the directory of a run is locked"),
    command("run.home.before_mark", "a run is marked unfinished"),
    command("run.home.after_mark", "a run is marked unfinished"),
    command("run.home.before_finish", "the mark of an unfinished run is removed"),
    command("run.home.after_finish", "the mark of an unfinished run is removed"),
];
