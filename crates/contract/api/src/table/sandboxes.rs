//! The rows about sandboxes.

use prism_types::{Noun, Verb};

use crate::route::{Method, Op, ParamKind, Payload, Route, json, lines};
use crate::row::{
    ACCESS_TOKEN, CREATED_AFTER, CREATED_BEFORE, CURSOR, FOLLOW, LABEL, LAST_EVENT, LIMIT,
    NAMESPACE, OFFSET, ORDER, OUTPUT_FORMAT, PATH, STREAM, WITHIN, get, param, post, row,
};
use crate::{
    ChannelOpen, ChannelTaken, ChannelView, ExecBody, ExecEvent, ExecView, FileList, Page, Role,
    SandboxView, SignalBody, SnapshotView, TimeoutBody, TtySize, Written,
};

pub(super) const ROUTES: &[Route] = &[
    post(
        Op::SandboxCreate,
        "/api/v1/sandboxes",
        Noun::Sandboxes,
        "make a sandbox; answers when it runs or has failed, or after 10 s with what it waits for",
    )
    .query(&[
        crate::row::FIT,
        crate::row::INTO,
        param(
            "wait",
            ParamKind::Flag,
            "`false` answers as soon as it is accepted",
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
        "sandboxes, newest first",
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
        param("name", ParamKind::Text, "only those with this name"),
        param(
            "state",
            ParamKind::Choices(&[
                "PENDING", "STARTING", "RUNNING", "STOPPING", "STOPPED", "FAILED",
            ]),
            "only those in one of these states",
        ),
        param("all", ParamKind::Flag, "those that are over as well"),
        param("kept", ParamKind::Flag, "all whose files are kept as well"),
    ])
    .answers(json::<Page<SandboxView>>()),
    get(
        Op::SandboxGet,
        "/api/v1/sandboxes/{id}",
        Noun::Sandboxes,
        "a sandbox, by id or name",
    )
    .query(&[
        WITHIN,
        param(
            "wait",
            ParamKind::Duration(600),
            "answer when it runs or is over, or as it is after this time",
        ),
    ])
    .answers(json::<SandboxView>()),
    row(
        Method::Delete,
        Op::SandboxDelete,
        "/api/v1/sandboxes/{id}",
        Noun::Sandboxes,
        "end it and remove its files",
    )
    .answers(json::<SandboxView>()),
    post(
        Op::SandboxTimeout,
        "/api/v1/sandboxes/{id}/timeout",
        Noun::Sandboxes,
        "give it a new lease of life",
    )
    .takes(json::<TimeoutBody>())
    .answers(json::<SandboxView>()),
    get(
        Op::SandboxLogs,
        "/api/v1/sandboxes/{id}/logs",
        Noun::Sandboxes,
        "the output of its last exec, or of one",
    )
    .query(&[
        WITHIN,
        param("exec", ParamKind::Text, "which exec"),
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
        "run a program in it",
    )
    .query(&[
        WITHIN,
        param(
            "stream",
            ParamKind::Flag,
            "answer with the output as it comes, one JSON event per line, and the exit at the end",
        ),
    ])
    .takes(json::<ExecBody>())
    .answers(json::<ExecView>())
    .or(lines::<ExecEvent>()),
    get(
        Op::ExecList,
        "/api/v1/sandboxes/{id}/execs",
        Noun::Sandboxes,
        "what was run in it, oldest first",
    )
    .query(&[WITHIN, LIMIT, CURSOR])
    .answers(json::<Page<ExecView>>()),
    get(
        Op::ExecGet,
        "/api/v1/sandboxes/{id}/execs/{exec}",
        Noun::Sandboxes,
        "an exec",
    )
    .query(&[WITHIN, crate::row::WAIT])
    .answers(json::<ExecView>()),
    get(
        Op::ExecOutput,
        "/api/v1/sandboxes/{id}/execs/{exec}/output",
        Noun::Sandboxes,
        "its output",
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
        "feed its standard input",
    )
    .query(&[WITHIN, param("eof", ParamKind::Flag, "close it afterwards")])
    .takes(Payload::Raw)
    .optional(),
    post(
        Op::ExecSignal,
        "/api/v1/sandboxes/{id}/execs/{exec}/signal",
        Noun::Sandboxes,
        "send it a signal",
    )
    .takes(json::<SignalBody>()),
    post(
        Op::ExecResize,
        "/api/v1/sandboxes/{id}/execs/{exec}/resize",
        Noun::Sandboxes,
        "change the size of its terminal",
    )
    .takes(json::<TtySize>()),
    post(
        Op::SandboxSignal,
        "/api/v1/sandboxes/{id}/signal",
        Noun::Sandboxes,
        "send a signal to every exec that runs in it",
    )
    .takes(json::<SignalBody>()),
    get(
        Op::FileGet,
        "/api/v1/sandboxes/{id}/files",
        Noun::Sandboxes,
        "a file as it is, a listing, or what a path is",
    )
    .role(Role::Submitter)
    .query(&[
        WITHIN,
        PATH,
        param("list", ParamKind::Flag, "entries of a directory"),
        param(
            "stat",
            ParamKind::Flag,
            "what the path is, as a listing of one",
        ),
        OFFSET,
    ])
    .answers(Payload::Raw)
    .or(json::<FileList>()),
    get(
        Op::FileEntries,
        "/api/v1/sandboxes/{id}/entries",
        Noun::Sandboxes,
        "the entries of a directory",
    )
    .role(Role::Submitter)
    .query(&[WITHIN, PATH])
    .answers(json::<FileList>()),
    row(
        Method::Put,
        Op::FilePut,
        "/api/v1/sandboxes/{id}/files",
        Noun::Sandboxes,
        "replace a file, or make a directory",
    )
    .large()
    .query(&[
        WITHIN,
        PATH,
        param("mkdir", ParamKind::Flag, "make a directory and its parents"),
        param(
            "mode",
            ParamKind::Text,
            "permission bits in octal; 644 unless said",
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
        "remove a file, or a directory with all in it",
    )
    .verb(Verb::Change)
    .query(&[WITHIN, PATH]),
    get(
        Op::SnapshotList,
        "/api/v1/sandboxes/{id}/snapshots",
        Noun::Sandboxes,
        "saved file systems of it",
    )
    .query(&[WITHIN, LIMIT, CURSOR])
    .answers(json::<Page<SnapshotView>>()),
    post(
        Op::SnapshotCreate,
        "/api/v1/sandboxes/{id}/snapshots",
        Noun::Sandboxes,
        "save its file system",
    )
    .query(&[WITHIN, param("name", ParamKind::Text, "what to call it")])
    .created()
    .answers(json::<SnapshotView>()),
    post(
        Op::SandboxStop,
        "/api/v1/sandboxes/{id}/stop",
        Noun::Sandboxes,
        "end its programs and keep its files; answers when they are over",
    )
    .answers(json::<SandboxView>()),
    post(
        Op::SandboxStart,
        "/api/v1/sandboxes/{id}/start",
        Noun::Sandboxes,
        "start it again with the files that were kept",
    )
    .answers(json::<SandboxView>()),
    get(
        Op::ExecEvents,
        "/api/v1/sandboxes/{id}/execs/{exec}/events",
        Noun::Sandboxes,
        "its output from the beginning and its exit, one JSON event per line",
    )
    .answers(lines::<ExecEvent>()),
    get(
        Op::ArchiveGet,
        "/api/v1/sandboxes/{id}/archive",
        Noun::Sandboxes,
        "a file, a directory or what a pattern matches, as a tar archive",
    )
    .role(Role::Submitter)
    .query(&[WITHIN, PATH])
    .answers(Payload::Raw),
    row(
        Method::Put,
        Op::ArchivePut,
        "/api/v1/sandboxes/{id}/archive",
        Noun::Sandboxes,
        "unpack a tar archive into a directory",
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
        "open a stream of bytes to a port or to files in it",
    )
    .takes(json::<ChannelOpen>())
    .answers(json::<ChannelView>()),
    get(
        Op::ChannelRead,
        "/api/v1/sandboxes/{id}/channels/{channel}",
        Noun::Sandboxes,
        "all that comes out of a channel",
    )
    .role(Role::Submitter)
    .answers(Payload::Raw),
    post(
        Op::ChannelWrite,
        "/api/v1/sandboxes/{id}/channels/{channel}",
        Noun::Sandboxes,
        "send bytes into a channel",
    )
    .query(&[WITHIN, param("eof", ParamKind::Flag, "they are the last")])
    .takes(Payload::Raw)
    .optional()
    .answers(json::<ChannelTaken>()),
    row(
        Method::Delete,
        Op::ChannelClose,
        "/api/v1/sandboxes/{id}/channels/{channel}",
        Noun::Sandboxes,
        "close a channel; fails as its far end did",
    )
    .verb(Verb::Change),
    get(
        Op::SnapshotListAll,
        "/api/v1/snapshots",
        Noun::Sandboxes,
        "snapshots on the nodes that are connected, oldest first",
    )
    .query(&[NAMESPACE, LIMIT, CURSOR])
    .answers(json::<Page<SnapshotView>>()),
    row(
        Method::Delete,
        Op::SnapshotDelete,
        "/api/v1/snapshots/{id}",
        Noun::Sandboxes,
        "remove a snapshot, by id or name",
    )
    .answers(json::<SnapshotView>()),
];
