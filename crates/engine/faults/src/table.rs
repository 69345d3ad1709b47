//! Lists every failpoint with its process and the step it surrounds.

/// Which process passes a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    /// `prismd`, or the node within `prismctl run`.
    Daemon,
    /// The supervisor of its runs.
    Supervisor,
    /// `prismctl run` itself.
    Command,
}

/// A place where a test can let a process fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// Its name.
    pub name: &'static str,
    /// Who passes it.
    pub process: Process,
    /// The step that it stands before or after.
    pub step: &'static str,
}

const fn d(name: &'static str, step: &'static str) -> Point {
    Point {
        name,
        process: Process::Daemon,
        step,
    }
}

const fn s(name: &'static str, step: &'static str) -> Point {
    Point {
        name,
        process: Process::Supervisor,
        step,
    }
}

const fn c(name: &'static str, step: &'static str) -> Point {
    Point {
        name,
        process: Process::Command,
        step,
    }
}

/// All of them, by process and file.
#[rustfmt::skip]
pub const POINTS: &[Point] = &[
    // crates/plane/daemon
    d("node.dir.before_make", "the data directory is created"),
    d("node.dir.after_make", "the data directory is created"),
    d("node.identity.before_write", "the identity is written to a temporary path"),
    d("node.identity.before_sync", "the new identity is synced"),
    d("node.identity.before_rename", "the new identity is renamed into place"),
    d("node.identity.before_dir_sync", "the directory entry of the identity is synced"),
    d("node.identity.after", "the directory entry of the identity is synced"),
    d("node.microvm.reseed", "reseeding of restored microVMs is enabled; `eio` leaves it off"),
    // crates/engine/raft/src/disk
    d("raft.dir.before_make", "the store's directory is created"),
    d("raft.dir.after_make", "the store's directory is created"),
    d("raft.lock.before_take", "the store is locked"),
    d("raft.lock.after_write", "the holder's name is written to the lock file"),
    d("raft.sweep.before_remove", "temporary files of an interrupted replacement are removed"),
    d("raft.format.before_write", "the format is written to a temporary path"),
    d("raft.format.before_sync", "the new format is synced"),
    d("raft.format.before_rename", "the new format is renamed into place"),
    d("raft.format.after", "the directory entry of the format is synced: the store is created"),
    d("raft.tail_file.before_write", "the first tail is written to a temporary path"),
    d("raft.tail_file.before_sync", "the first tail is synced"),
    d("raft.tail_file.before_rename", "the first tail is renamed into place"),
    d("raft.tail_file.after", "the directory entry of the tail is synced"),
    d("raft.segment.before_write", "a segment's header is written to a temporary path"),
    d("raft.segment.before_sync", "the new segment is synced"),
    d("raft.segment.before_rename", "the new segment is renamed into place"),
    d("raft.segment.after", "the directory entry of the segment is synced"),
    d("raft.vote.before_write", "the vote is written to a temporary path"),
    d("raft.vote.before_sync", "the new vote is synced"),
    d("raft.vote.before_rename", "the new vote is renamed into place"),
    d("raft.vote.after", "the directory entry of the vote is synced"),
    d("raft.snapshot.before_write", "the snapshot is written to a temporary path"),
    d("raft.snapshot.before_sync", "the new snapshot is synced"),
    d("raft.snapshot.before_rename", "the new snapshot is renamed into place"),
    d("raft.snapshot.after", "the directory entry of the snapshot is synced"),
    // crates/engine/raft/src/log
    d("raft.log.before_write", "entries are written"),
    d("raft.log.before_sync", "written entries are synced"),
    d("raft.log.after_sync", "written entries are synced"),
    d("raft.tail.before_note", "the durable length is recorded"),
    d("raft.tail.after_note", "the durable length is recorded but not yet acknowledged"),
    d("raft.rotate.before_truncate", "a full segment is truncated"),
    d("raft.rotate.before_sync", "a truncated segment is synced"),
    d("raft.rotate.after_sync", "a truncated segment is synced; the next does not exist yet"),
    d("raft.purge.before_remove", "segments that a snapshot replaces are removed"),
    d("raft.purge.after_remove", "the removal of segments is synced"),
    d("raft.recover.before_truncate", "a torn write is truncated"),
    d("raft.recover.before_sync", "the segment is synced after truncating a torn write"),
    d("raft.recover.after_sync", "the segment is synced after truncating a torn write"),
    d("raft.open.before_sync", "the newest segment is synced before it is written to again"),
    d("raft.open.after_sync", "the newest segment is synced before it is written to again"),
    // crates/plane/worker
    d("worker.dirs.before_make", "the worker's directories are created"),
    d("worker.dirs.after_make", "the worker's directories are created"),
    d("worker.leftovers.before_remove", "files left by a previous run are removed"),
    d("worker.leftovers.before_discard", "the disk of an instance without a record is removed"),
    d("worker.journal.before_open", "the journal of sandboxes is opened"),
    d("worker.journal.after_open", "the journal of sandboxes is opened"),
    d("worker.journal.before_append", "a record is added to the journal of sandboxes"),
    d("worker.journal.after_append", "a record is added to the journal of sandboxes"),
    d("worker.journal.before_rewrite", "the journal of sandboxes is rewritten"),
    d("worker.journal.before_rename", "the new journal of sandboxes is renamed into place"),
    d("worker.journal.after_rename", "the new journal of sandboxes is renamed into place"),
    d("worker.inputs.before_write", "the files of a job are written to a temporary path"),
    d("worker.inputs.before_rename", "the files of a job are renamed into place"),
    d("worker.inputs.after_rename", "the files of a job are renamed into place"),
    d("worker.record.before_write", "the record of a snapshot is written"),
    d("worker.record.before_rename", "the record of a snapshot is renamed into place"),
    d("worker.record.after_rename", "the record of a snapshot is renamed into place but not yet reported"),
    d("worker.ack.before_forget", "the supervisor is told to discard committed results"),
    d("worker.ack.after_forget", "the supervisor is told to discard committed results"),
    // crates/engine/image
    d("image.store.before_make", "the directories of images are created"),
    d("image.layer.before_unpack", "a layer is unpacked to a temporary path"),
    d("image.layer.before_sync", "the unpacked layer is synced"),
    d("image.layer.before_rename", "the unpacked layer is renamed into place"),
    d("image.layer.after", "the directory entry of the layer is synced"),
    d("image.record.before_write", "an image's record is written to a temporary path"),
    d("image.record.before_sync", "the new record of an image is synced"),
    d("image.record.before_rename", "the new record of an image is renamed into place"),
    d("image.record.after", "the directory entry of the record is synced"),
    d("snapshot.before_write", "a sandbox is saved to a temporary path"),
    d("snapshot.before_sync", "the saved sandbox is synced"),
    d("snapshot.before_rename", "the saved sandbox is renamed into place"),
    d("snapshot.after", "the directory entry of the saved sandbox is synced"),
    d("restore.before_unpack", "a saved sandbox is unpacked to a temporary path"),
    d("restore.before_rename", "the unpacked sandbox is renamed into place"),
    d("restore.after_rename", "the unpacked sandbox is renamed into place"),
    // crates/engine/sandbox, in the daemon
    d("file.before_write", "a file of a sandbox is written to a temporary path"),
    d("file.before_rename", "the new file of a sandbox is renamed into place"),
    d("file.after_rename", "the new file of a sandbox is renamed into place"),
    // crates/engine/sandbox, in the supervisor
    s("sup.home.before_make", "the supervisor's directory is created"),
    s("sup.home.after_lock", "the supervisor's directory is locked"),
    s("sup.journal.before_rewrite", "the journal of runs is rewritten"),
    s("sup.journal.before_rename", "the new journal of runs is renamed into place"),
    s("sup.journal.after_rename", "the new journal of runs is renamed into place"),
    s("sup.journal.before_append", "run starts and results are added to the journal"),
    s("sup.journal.after_append", "run starts and results are added to the journal but not yet reported"),
    s("sup.output.before_create", "a file for a run's output is created"),
    s("sup.output.before_write", "a run's output is written"),
    s("sup.output.after_write", "a run's output is written"),
    s("sup.output.before_remove", "the oldest output of a run is removed"),
    s("sup.scratch.before_make", "a run's disk is created"),
    s("sup.scratch.after_make", "a run's disk is created"),
    s("sup.leave.before_remove", "the socket is removed at the end"),
    // crates/surface/local
    c("run.home.before_make", "the directory of a run is created"),
    c("run.home.after_lock", "the directory of a run is locked"),
    c("run.home.before_mark", "a run is marked unfinished"),
    c("run.home.after_mark", "a run is marked unfinished"),
    c("run.home.before_finish", "the mark of an unfinished run is removed"),
    c("run.home.after_finish", "the mark of an unfinished run is removed"),
];
