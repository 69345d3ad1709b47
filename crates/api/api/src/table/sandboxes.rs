//! Routes for sandboxes.

use prism_types::{Noun, Verb};

use crate::route::{Param, ParamKind, Payload, json, lines};
use crate::row::{
    ACCESS_TOKEN, CREATED_AFTER, CREATED_BEFORE, CURSOR, EXEC_ACTIVE, EXEC_EOF, EXEC_PID,
    EXEC_RESENT, EXEC_STREAM, EXEC_TAG, FOLLOW, LABEL, LAST_EVENT, LIMIT, NAMESPACE, OFFSET, ORDER,
    OUTPUT_FORMAT, PATH, STDERR_OFFSET, STDOUT_OFFSET, STREAM, TAIL_BYTES, WITHIN, delete, get,
    param, post, put,
};
use crate::{
    ChannelOpen, ChannelTaken, ChannelView, ExecBody, ExecEvent, ExecView, FORK_MAX, FileList,
    Page, Replay, Role, SandboxForks, SandboxUpdate, SandboxUsage, SandboxView, SignalBody,
    SnapshotView, TimeoutBody, TtySize, Untyped, Written,
};

const ENTRY_LIMIT: Param = param(
    "limit",
    LIMIT.kind,
    "Maximum number of entries. Default: all",
);

const MEMORY: Param = param(
    "memory",
    ParamKind::Flag,
    "Include the memory, so that new sandboxes continue the running processes",
);
const LIFETIME: Param = param(
    "timeout",
    ParamKind::Duration(u32::MAX as u64),
    "Lifetime of the copies, or 0 for no limit. Default: the original's initial lifetime",
);
const COPIES: Param = param(
    "count",
    ParamKind::Integer(FORK_MAX as u64),
    "Number of copies, 1 to 100. Default: 1",
);

declare_routes! {
    /// Create a sandbox and wait up to 10 seconds for it to start or fail
    SandboxCreate(Untyped) -> SandboxView = post("/api/v1/sandboxes", Noun::Sandboxes)
        .query(&[
            crate::row::FIT,
            crate::row::INTO,
            param(
                "wait",
                ParamKind::Flag,
                "`false` returns as soon as the request is accepted",
            ),
        ])
        .takes(Payload::Spec("sandbox"))
        .optional()
        .created()
        .needs_disk()
        .namespace_in_body();

    /// List sandboxes, newest first
    SandboxList() -> Page<SandboxView> = get("/api/v1/sandboxes", Noun::Sandboxes)
        .query(&[
            LIMIT,
            CURSOR,
            LABEL,
            NAMESPACE,
            crate::row::OWNER,
            ORDER,
            CREATED_AFTER,
            CREATED_BEFORE,
            param("name", ParamKind::Name, "Filter by name"),
            crate::row::SEARCH,
            param(
                "state",
                ParamKind::Choices(&[
                    "PENDING", "STARTING", "RUNNING", "STOPPING", "STOPPED", "FAILED",
                ]),
                "Filter by state",
            ),
            param("all", ParamKind::Flag, "Include finished sandboxes"),
            param("kept", ParamKind::Flag, "Include all sandboxes whose files are retained"),
        ]);

    /// Get a sandbox by ID or name
    SandboxGet() -> SandboxView = get("/api/v1/sandboxes/{id}", Noun::Sandboxes)
        .query(&[
            WITHIN,
            param(
                "wait",
                ParamKind::Duration(600),
                "Wait up to this long for the sandbox to start or finish, then return its current state",
            ),
            param(
                "env",
                ParamKind::Flag,
                "Include the environment variables. Requires the right to run commands",
            ),
        ]);

    /// Stop a sandbox and delete its files
    SandboxDelete() -> SandboxView = delete("/api/v1/sandboxes/{id}", Noun::Sandboxes);

    /// Reset a sandbox's lifetime
    SandboxTimeout(TimeoutBody) -> SandboxView =
        post("/api/v1/sandboxes/{id}/timeout", Noun::Sandboxes)
        .query(&[
            WITHIN,
            param("at_least", ParamKind::Flag, "Keep the current lifetime if it is longer"),
            param("renew", ParamKind::Flag, "With `at_least`, ignore the lifetime that was left when the current pause began"),
        ]);

    /// Get the output of a sandbox's latest exec, or of a given one
    SandboxLogs() -> Untyped = get("/api/v1/sandboxes/{id}/logs", Noun::Sandboxes)
        .query(&[
            WITHIN,
            param("exec", ParamKind::Text, "Exec ID"),
            STREAM,
            OFFSET,
            FOLLOW,
            OUTPUT_FORMAT,
            LAST_EVENT,
            ACCESS_TOKEN,
        ])
        .output();

    /// Run a command in a sandbox
    ExecStart(ExecBody) -> ExecView = post("/api/v1/sandboxes/{id}/exec", Noun::Sandboxes)
        .query(&[WITHIN, EXEC_STREAM])
        .or(lines::<ExecEvent>());

    /// List a sandbox's execs, oldest first
    ExecList() -> Page<ExecView> = get("/api/v1/sandboxes/{id}/execs", Noun::Sandboxes)
        .query(&[WITHIN, LIMIT, CURSOR, EXEC_ACTIVE, EXEC_PID, EXEC_TAG]);

    /// Get an exec
    ExecGet() -> ExecView = get("/api/v1/sandboxes/{id}/execs/{exec}", Noun::Sandboxes)
        .query(&[WITHIN, crate::row::WAIT]);

    /// Get an exec's output
    ExecOutput() -> Untyped = get("/api/v1/sandboxes/{id}/execs/{exec}/output", Noun::Sandboxes)
        .query(&[
            WITHIN,
            STREAM,
            OFFSET,
            TAIL_BYTES,
            FOLLOW,
            OUTPUT_FORMAT,
            LAST_EVENT,
            ACCESS_TOKEN,
        ])
        .output();

    /// Write to an exec's standard input
    ExecInput(Untyped) = post("/api/v1/sandboxes/{id}/execs/{exec}/input", Noun::Sandboxes)
        .query(&[WITHIN, EXEC_EOF, EXEC_RESENT])
        .stream_input();

    /// Send a signal to an exec
    ExecSignal(SignalBody) = post("/api/v1/sandboxes/{id}/execs/{exec}/signal", Noun::Sandboxes)
        .replay(Replay::Cached)
        .no_failover();

    /// Resize an exec's terminal
    ExecResize(TtySize) = post("/api/v1/sandboxes/{id}/execs/{exec}/resize", Noun::Sandboxes)
        .replay(Replay::Cached)
        .unaudited();

    /// Send a signal to all running execs in a sandbox
    SandboxSignal(SignalBody) = post("/api/v1/sandboxes/{id}/signal", Noun::Sandboxes)
        .replay(Replay::Cached)
        .no_failover();

    /// Download a file, list a directory or get a path's metadata
    FileGet() -> Untyped = get("/api/v1/sandboxes/{id}/files", Noun::Sandboxes)
        .role(Role::Submitter)
        .query(&[
            WITHIN,
            PATH,
            param("list", ParamKind::Flag, "List the directory's entries"),
            param(
                "stat",
                ParamKind::Flag,
                "Return the path's metadata as a listing with one entry",
            ),
            OFFSET,
        ])
        .or(json::<FileList>())
        .etag()
        .cacheable();

    /// List a directory
    FileEntries() -> FileList = get("/api/v1/sandboxes/{id}/entries", Noun::Sandboxes)
        .role(Role::Submitter)
        .query(&[WITHIN, PATH, ENTRY_LIMIT, CURSOR]);

    /// Write a file or create a directory
    FilePut(Untyped) -> Written = put("/api/v1/sandboxes/{id}/files", Noun::Sandboxes)
        .large()
        .query(&[
            WITHIN,
            PATH,
            param("mkdir", ParamKind::Flag, "Create a directory and its parents"),
            param(
                "mode",
                ParamKind::Text,
                "Permission bits in octal. Default: 644",
            ),
        ])
        .optional()
        .replay(Replay::Cached)
        .needs_disk()
        .etag()
        .direct_body();

    /// Delete a file or a directory tree
    FileDelete() = delete("/api/v1/sandboxes/{id}/files", Noun::Sandboxes)
        .verb(Verb::Change)
        .query(&[WITHIN, PATH])
        .replay(Replay::Cached)
        .etag();

    /// List a sandbox's snapshots
    SnapshotList() -> Page<SnapshotView> = get("/api/v1/sandboxes/{id}/snapshots", Noun::Sandboxes)
        .query(&[WITHIN, LIMIT, CURSOR]);

    /// Create a snapshot of a sandbox's file system
    SnapshotCreate() -> SnapshotView = post("/api/v1/sandboxes/{id}/snapshots", Noun::Sandboxes)
        .query(&[WITHIN, param("name", ParamKind::Name, "Snapshot name"), MEMORY])
        .created()
        .replay(Replay::Cached)
        .no_failover()
        .needs_disk();

    /// Stop a sandbox, keeping its files, and wait for its processes to exit
    SandboxStop() -> SandboxView = post("/api/v1/sandboxes/{id}/stop", Noun::Sandboxes);

    /// Restart a stopped sandbox with its files
    SandboxStart() -> SandboxView = post("/api/v1/sandboxes/{id}/start", Noun::Sandboxes)
        .wakes_sandbox();

    /// Freeze a sandbox's processes and lifetime
    SandboxPause() -> SandboxView = post("/api/v1/sandboxes/{id}/pause", Noun::Sandboxes)
        .replay(Replay::Cached);

    /// Resume a paused sandbox
    SandboxResume() -> SandboxView = post("/api/v1/sandboxes/{id}/resume", Noun::Sandboxes)
        .replay(Replay::Cached);

    /// Change a sandbox's network rules or pause retention
    SandboxUpdate(SandboxUpdate) -> SandboxView =
        post("/api/v1/sandboxes/{id}/settings", Noun::Sandboxes);

    /// Measure a sandbox's CPU, memory and disk use
    SandboxUsage() -> SandboxUsage = get("/api/v1/sandboxes/{id}/usage", Noun::Sandboxes);

    /// Copy a sandbox's files, or a microVM with its processes, and wait up to 10 seconds for the copies to start
    SandboxFork() -> SandboxForks = post("/api/v1/sandboxes/{id}/fork", Noun::Sandboxes)
        .verb(Verb::Create)
        .query(&[WITHIN, COPIES, LIFETIME])
        .created()
        .needs_disk();

    /// Stream an exec's output and then its exit status, one JSON event per line
    ExecEvents() -> Untyped = get("/api/v1/sandboxes/{id}/execs/{exec}/events", Noun::Sandboxes)
        .query(&[WITHIN, STDOUT_OFFSET, STDERR_OFFSET, TAIL_BYTES])
        .answers(lines::<ExecEvent>());

    /// Download a file, directory or glob pattern as a tar archive
    ArchiveGet() -> Untyped = get("/api/v1/sandboxes/{id}/archive", Noun::Sandboxes)
        .role(Role::Submitter)
        .query(&[WITHIN, PATH]);

    /// Extract a tar archive into a directory
    ArchivePut(Untyped) -> Written = put("/api/v1/sandboxes/{id}/archive", Noun::Sandboxes)
        .large()
        .query(&[WITHIN, PATH])
        .optional()
        .replay(Replay::Cached)
        .needs_disk()
        .direct_body();

    /// Open a byte stream to a port or to files in a sandbox
    ChannelOpen(ChannelOpen) -> ChannelView =
        post("/api/v1/sandboxes/{id}/channels", Noun::Sandboxes)
        .replay(Replay::CachedCancellable);

    /// Read from a channel until it ends
    ChannelRead() -> Untyped = get("/api/v1/sandboxes/{id}/channels/{channel}", Noun::Sandboxes)
        .query(&[WITHIN, param("once", ParamKind::Flag, "Return after the next bytes and keep the channel open; an empty body marks its end")])
        .role(Role::Submitter);

    /// Write to a channel
    ChannelWrite(Untyped) -> ChannelTaken =
        post("/api/v1/sandboxes/{id}/channels/{channel}", Noun::Sandboxes)
        .query(&[WITHIN, param("eof", ParamKind::Flag, "End the stream after this write")])
        .stream_input()
        .unlogged();

    /// Close a channel and report any error from the sandbox side
    ChannelClose() = delete("/api/v1/sandboxes/{id}/channels/{channel}", Noun::Sandboxes)
        .verb(Verb::Change)
        .replay(Replay::CachedCancellable)
        .unaudited();

    /// List the snapshots on connected nodes, oldest first
    SnapshotListAll() -> Page<SnapshotView> = get("/api/v1/snapshots", Noun::Sandboxes)
        .query(&[NAMESPACE, LIMIT, CURSOR]);

    /// Delete a snapshot by ID or name
    SnapshotDelete() -> SnapshotView = delete("/api/v1/snapshots/{id}", Noun::Sandboxes)
        .replay(Replay::Cached);
}
