//! Routes for sandboxes.

use prism_types::{Noun, Verb};

use crate::route::{Method, Op, Param, ParamKind, Payload, Route, json, lines};
use crate::row::{
    ACCESS_TOKEN, CREATED_AFTER, CREATED_BEFORE, CURSOR, EXEC_ACTIVE, EXEC_EOF, EXEC_PID,
    EXEC_STREAM, EXEC_TAG, FOLLOW, LABEL, LAST_EVENT, LIMIT, NAMESPACE, OFFSET, ORDER,
    OUTPUT_FORMAT, PATH, STDERR_OFFSET, STDOUT_OFFSET, STREAM, TAIL_BYTES, WITHIN, get, param,
    post, row,
};
use crate::{
    ChannelOpen, ChannelTaken, ChannelView, ExecBody, ExecEvent, ExecView, FORK_MAX, FileList,
    Page, Role, SandboxForks, SandboxUpdate, SandboxUsage, SandboxView, SignalBody, SnapshotView,
    TimeoutBody, TtySize, Written,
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

pub(super) const ROUTES: &[Route] = &[
    post(
        Op::SandboxCreate,
        "/api/v1/sandboxes",
        Noun::Sandboxes,
        "Create a sandbox and wait up to 10 seconds for it to start or fail",
    )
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
    .answers(json::<SandboxView>()),
    get(
        Op::SandboxList,
        "/api/v1/sandboxes",
        Noun::Sandboxes,
        "List sandboxes, newest first",
    )
    .query(&[
        LIMIT,
        CURSOR,
        LABEL,
        NAMESPACE,
        crate::row::OWNER,
        ORDER,
        CREATED_AFTER,
        CREATED_BEFORE,
        param("name", ParamKind::Text, "Filter by name"),
        param(
            "state",
            ParamKind::Choices(&[
                "PENDING", "STARTING", "RUNNING", "STOPPING", "STOPPED", "FAILED",
            ]),
            "Filter by state",
        ),
        param("all", ParamKind::Flag, "Include finished sandboxes"),
        param("kept", ParamKind::Flag, "Include all sandboxes whose files are retained"),
    ])
    .answers(json::<Page<SandboxView>>()),
    get(
        Op::SandboxGet,
        "/api/v1/sandboxes/{id}",
        Noun::Sandboxes,
        "Get a sandbox by ID or name",
    )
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
    ])
    .answers(json::<SandboxView>()),
    row(
        Method::Delete,
        Op::SandboxDelete,
        "/api/v1/sandboxes/{id}",
        Noun::Sandboxes,
        "Stop a sandbox and delete its files",
    )
    .answers(json::<SandboxView>()),
    post(
        Op::SandboxTimeout,
        "/api/v1/sandboxes/{id}/timeout",
        Noun::Sandboxes,
        "Reset a sandbox's lifetime",
    )
    .query(&[
        WITHIN,
        param("at_least", ParamKind::Flag, "Keep the current lifetime if it is longer"),
        param("renew", ParamKind::Flag, "With `at_least`, ignore the lifetime that was left when the current pause began"),
    ])
    .takes(json::<TimeoutBody>())
    .answers(json::<SandboxView>()),
    get(
        Op::SandboxLogs,
        "/api/v1/sandboxes/{id}/logs",
        Noun::Sandboxes,
        "Get the output of a sandbox's latest exec, or of a given one",
    )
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
    .answers(Payload::Raw),
    post(
        Op::ExecStart,
        "/api/v1/sandboxes/{id}/exec",
        Noun::Sandboxes,
        "Run a command in a sandbox",
    )
    .query(&[WITHIN, EXEC_STREAM])
    .takes(json::<ExecBody>())
    .answers(json::<ExecView>())
    .or(lines::<ExecEvent>()),
    get(
        Op::ExecList,
        "/api/v1/sandboxes/{id}/execs",
        Noun::Sandboxes,
        "List a sandbox's execs, oldest first",
    )
    .query(&[WITHIN, LIMIT, CURSOR, EXEC_ACTIVE, EXEC_PID, EXEC_TAG])
    .answers(json::<Page<ExecView>>()),
    get(
        Op::ExecGet,
        "/api/v1/sandboxes/{id}/execs/{exec}",
        Noun::Sandboxes,
        "Get an exec",
    )
    .query(&[WITHIN, crate::row::WAIT])
    .answers(json::<ExecView>()),
    get(
        Op::ExecOutput,
        "/api/v1/sandboxes/{id}/execs/{exec}/output",
        Noun::Sandboxes,
        "Get an exec's output",
    )
    .query(&[
        WITHIN,
        STREAM,
        OFFSET,
        FOLLOW,
        OUTPUT_FORMAT,
        LAST_EVENT,
        ACCESS_TOKEN,
    ])
    .answers(Payload::Raw),
    post(
        Op::ExecInput,
        "/api/v1/sandboxes/{id}/execs/{exec}/input",
        Noun::Sandboxes,
        "Write to an exec's standard input",
    )
    .query(&[WITHIN, EXEC_EOF])
    .takes(Payload::Raw)
    .optional(),
    post(
        Op::ExecSignal,
        "/api/v1/sandboxes/{id}/execs/{exec}/signal",
        Noun::Sandboxes,
        "Send a signal to an exec",
    )
    .takes(json::<SignalBody>()),
    post(
        Op::ExecResize,
        "/api/v1/sandboxes/{id}/execs/{exec}/resize",
        Noun::Sandboxes,
        "Resize an exec's terminal",
    )
    .takes(json::<TtySize>()),
    post(
        Op::SandboxSignal,
        "/api/v1/sandboxes/{id}/signal",
        Noun::Sandboxes,
        "Send a signal to all running execs in a sandbox",
    )
    .takes(json::<SignalBody>()),
    get(
        Op::FileGet,
        "/api/v1/sandboxes/{id}/files",
        Noun::Sandboxes,
        "Download a file, list a directory or get a path's metadata",
    )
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
    .answers(Payload::Raw)
    .or(json::<FileList>()),
    get(
        Op::FileEntries,
        "/api/v1/sandboxes/{id}/entries",
        Noun::Sandboxes,
        "List a directory",
    )
    .role(Role::Submitter)
    .query(&[WITHIN, PATH, ENTRY_LIMIT, CURSOR])
    .answers(json::<FileList>()),
    row(
        Method::Put,
        Op::FilePut,
        "/api/v1/sandboxes/{id}/files",
        Noun::Sandboxes,
        "Write a file or create a directory",
    )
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
    .takes(Payload::Raw)
    .optional()
    .answers(json::<Written>()),
    row(
        Method::Delete,
        Op::FileDelete,
        "/api/v1/sandboxes/{id}/files",
        Noun::Sandboxes,
        "Delete a file or a directory tree",
    )
    .verb(Verb::Change)
    .query(&[WITHIN, PATH]),
    get(
        Op::SnapshotList,
        "/api/v1/sandboxes/{id}/snapshots",
        Noun::Sandboxes,
        "List a sandbox's snapshots",
    )
    .query(&[WITHIN, LIMIT, CURSOR])
    .answers(json::<Page<SnapshotView>>()),
    post(
        Op::SnapshotCreate,
        "/api/v1/sandboxes/{id}/snapshots",
        Noun::Sandboxes,
        "Create a snapshot of a sandbox's file system",
    )
    .query(&[WITHIN, param("name", ParamKind::Text, "Snapshot name"), MEMORY])
    .created()
    .answers(json::<SnapshotView>()),
    post(
        Op::SandboxStop,
        "/api/v1/sandboxes/{id}/stop",
        Noun::Sandboxes,
        "Stop a sandbox, keeping its files, and wait for its processes to exit",
    )
    .answers(json::<SandboxView>()),
    post(
        Op::SandboxStart,
        "/api/v1/sandboxes/{id}/start",
        Noun::Sandboxes,
        "Restart a stopped sandbox with its files",
    )
    .answers(json::<SandboxView>()),
    post(
        Op::SandboxPause,
        "/api/v1/sandboxes/{id}/pause",
        Noun::Sandboxes,
        "Freeze a sandbox's processes and lifetime",
    )
    .answers(json::<SandboxView>()),
    post(
        Op::SandboxResume,
        "/api/v1/sandboxes/{id}/resume",
        Noun::Sandboxes,
        "Resume a paused sandbox",
    )
    .answers(json::<SandboxView>()),
    post(Op::SandboxUpdate, "/api/v1/sandboxes/{id}/settings", Noun::Sandboxes, "Change a sandbox's network rules or pause retention")
    .takes(json::<SandboxUpdate>())
    .answers(json::<SandboxView>()),
    get(Op::SandboxUsage, "/api/v1/sandboxes/{id}/usage", Noun::Sandboxes, "Measure a sandbox's CPU, memory and disk use")
    .answers(json::<SandboxUsage>()),
    post(
        Op::SandboxFork,
        "/api/v1/sandboxes/{id}/fork",
        Noun::Sandboxes,
        "Copy a sandbox's files, or a microVM with its processes, and wait up to 10 seconds for the copies to start",
    )
    .verb(Verb::Create)
    .query(&[WITHIN, COPIES, LIFETIME])
    .created()
    .answers(json::<SandboxForks>()),
    get(
        Op::ExecEvents,
        "/api/v1/sandboxes/{id}/execs/{exec}/events",
        Noun::Sandboxes,
        "Stream an exec's output and then its exit status, one JSON event per line",
    )
    .query(&[WITHIN, STDOUT_OFFSET, STDERR_OFFSET, TAIL_BYTES])
    .answers(lines::<ExecEvent>()),
    get(
        Op::ArchiveGet,
        "/api/v1/sandboxes/{id}/archive",
        Noun::Sandboxes,
        "Download a file, directory or glob pattern as a tar archive",
    )
    .role(Role::Submitter)
    .query(&[WITHIN, PATH])
    .answers(Payload::Raw),
    row(
        Method::Put,
        Op::ArchivePut,
        "/api/v1/sandboxes/{id}/archive",
        Noun::Sandboxes,
        "Extract a tar archive into a directory",
    )
    .large()
    .query(&[WITHIN, PATH])
    .takes(Payload::Raw)
    .optional()
    .answers(json::<Written>()),
    post(
        Op::ChannelOpen,
        "/api/v1/sandboxes/{id}/channels",
        Noun::Sandboxes,
        "Open a byte stream to a port or to files in a sandbox",
    )
    .takes(json::<ChannelOpen>())
    .answers(json::<ChannelView>()),
    get(
        Op::ChannelRead,
        "/api/v1/sandboxes/{id}/channels/{channel}",
        Noun::Sandboxes,
        "Read from a channel until it ends",
    )
    .query(&[WITHIN, param("once", ParamKind::Flag, "Return after the next bytes and keep the channel open; an empty body marks its end")])
    .role(Role::Submitter)
    .answers(Payload::Raw),
    post(
        Op::ChannelWrite,
        "/api/v1/sandboxes/{id}/channels/{channel}",
        Noun::Sandboxes,
        "Write to a channel",
    )
    .query(&[WITHIN, param("eof", ParamKind::Flag, "End the stream after this write")])
    .takes(Payload::Raw)
    .optional()
    .answers(json::<ChannelTaken>()),
    row(
        Method::Delete,
        Op::ChannelClose,
        "/api/v1/sandboxes/{id}/channels/{channel}",
        Noun::Sandboxes,
        "Close a channel and report any error from the sandbox side",
    )
    .verb(Verb::Change),
    get(
        Op::SnapshotListAll,
        "/api/v1/snapshots",
        Noun::Sandboxes,
        "List the snapshots on connected nodes, oldest first",
    )
    .query(&[NAMESPACE, LIMIT, CURSOR])
    .answers(json::<Page<SnapshotView>>()),
    row(
        Method::Delete,
        Op::SnapshotDelete,
        "/api/v1/snapshots/{id}",
        Noun::Sandboxes,
        "Delete a snapshot by ID or name",
    )
    .answers(json::<SnapshotView>()),
];
