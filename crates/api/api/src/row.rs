//! Route builders and shared query parameters. A route's defaults follow from its method and
//! resource type.

use prism_types::{Noun, Verb};

use crate::route::{Access, Method, Op, Param, ParamKind, Payload, Route, RouteScope};
use crate::{BODY_MAX, BODY_MAX_LARGE, LIMIT_MAX, Policy, Role};

pub(crate) const fn param(name: &'static str, kind: ParamKind, doc: &'static str) -> Param {
    Param {
        name,
        kind,
        doc,
        required: false,
    }
}

impl Param {
    pub(crate) const fn required(mut self) -> Self {
        self.required = true;
        self
    }
}

pub(crate) const LIMIT: Param = param(
    "limit",
    ParamKind::PageSize(LIMIT_MAX),
    "Page size, up to 1000. Default: 100",
);
pub(crate) const FIT: Param = param(
    "fit",
    ParamKind::Flag,
    "`true` rejects work that no current node could ever run; `false` queues it. By default, only work with GPUs, devices, named volumes or `constraints` is checked",
);
pub(crate) const CURSOR: Param = param(
    "cursor",
    ParamKind::Cursor,
    "The opaque `next` value from the previous page",
);
pub(crate) const LABEL: Param = param(
    "label",
    ParamKind::Texts,
    "Filter by label, as `key=value`; may be repeated",
);
pub(crate) const NAMESPACE: Param = param("namespace", ParamKind::Name, "Filter by namespace");
/// Applies only to names, because IDs are unique across namespaces.
pub(crate) const WITHIN: Param = param(
    "namespace",
    ParamKind::Name,
    "Namespace in which to look up the name",
);
pub(crate) const FOLLOW: Param = param(
    "follow",
    ParamKind::Flag,
    "Keep streaming until no more data can arrive",
);
pub(crate) const PATH: Param = param(
    "path",
    ParamKind::Text,
    "Path in the sandbox, absolute or relative to its working directory",
)
.required();
pub(crate) const OFFSET: Param = param(
    "offset",
    ParamKind::Integer(u64::MAX),
    "Byte offset to start at",
);
pub(crate) const TAIL_BYTES: Param = param(
    "tail_bytes",
    ParamKind::Integer(u32::MAX as u64),
    "Start at most this many bytes before the current end, also when resuming",
);
pub(crate) const STREAM: Param = param(
    "stream",
    ParamKind::Choice(&["stdout", "stderr"]),
    "Output stream. Default: `stdout`",
);
pub(crate) const TASKS: Param = param(
    "tasks",
    ParamKind::Text,
    "Task names or indexes, such as `2,5,7-9`; names take precedence. Default: all tasks",
);
pub(crate) const INDEXES: Param = param(
    "indexes",
    ParamKind::Text,
    "Like `tasks`, but numbers always mean indexes",
);
pub(crate) const INTO: Param = param(
    "namespace",
    ParamKind::Name,
    "Namespace to use instead of `default`",
);
pub(crate) const TASK_STATE: Param = param(
    "state",
    ParamKind::Choices(&[
        "QUEUED",
        "ASSIGNED",
        "RUNNING",
        "COMPLETED",
        "FAILED",
        "RETRYING",
        "CANCELLED",
    ]),
    "Filter by task state",
);
pub(crate) const JOB_STATE: Param = param(
    "state",
    ParamKind::Choices(&[
        "QUEUED",
        "RUNNING",
        "COMPLETED",
        "FAILED",
        "PARTIALLY_COMPLETED",
        "CANCELLED",
    ]),
    "Filter by state",
);
pub(crate) const OWNER: Param = param(
    "owner",
    ParamKind::Text,
    "Filter by the name or ID of the creator's token",
);
pub(crate) const ORDER: Param = param(
    "order",
    ParamKind::Choice(&["asc", "desc"]),
    "`asc` is oldest first, `desc` newest first",
);
pub(crate) const CREATED_AFTER: Param = param(
    "created_after",
    ParamKind::Time,
    "Only items created at or after this time",
);
pub(crate) const CREATED_BEFORE: Param = param(
    "created_before",
    ParamKind::Time,
    "Only items created before this time",
);
pub(crate) const WAIT: Param = param(
    "wait",
    ParamKind::Duration(600),
    "Wait up to this long for the work to finish, then return its current state; for example `60s`, at most `10m`",
);
pub(crate) const ACCESS_TOKEN: Param = param(
    "access_token",
    ParamKind::Text,
    "A viewer or submitter token, for a browser's `EventSource`, which cannot set headers",
);
pub(crate) const LAST_EVENT: Param = param(
    "last_event_id",
    ParamKind::Cursor,
    "Resume after this server-sent event. The `Last-Event-ID` header overrides this parameter",
);
pub(crate) const OUTPUT_FORMAT: Param = param(
    "format",
    ParamKind::Choice(&["raw", "sse"]),
    "Raw bytes or server-sent events. Overrides `Accept`",
);
pub(crate) const EXEC_STREAM: Param = param(
    "stream",
    ParamKind::Flag,
    "Stream the output and then the exit status, one JSON event per line",
);
pub(crate) const EXEC_ACTIVE: Param = param("active", ParamKind::Flag, "Omit finished execs");
pub(crate) const EXEC_PID: Param = param(
    "pid",
    ParamKind::Integer(u32::MAX as u64),
    "Filter by process ID",
);
pub(crate) const EXEC_TAG: Param = param("tag", ParamKind::Text, "Filter by tag");
pub(crate) const STDOUT_OFFSET: Param = param(
    "stdout_offset",
    ParamKind::Integer(u64::MAX),
    "Byte offset at which to resume standard output",
);
pub(crate) const STDERR_OFFSET: Param = param(
    "stderr_offset",
    ParamKind::Integer(u64::MAX),
    "Byte offset at which to resume standard error",
);
pub(crate) const EXEC_EOF: Param =
    param("eof", ParamKind::Flag, "Close standard input after writing");
pub(crate) const EXEC_RESENT: Param = param(
    "resent",
    ParamKind::Flag,
    "Write only if the chunk that `x-prism-input-position` names has not arrived before",
);
pub(crate) const SEARCH: Param = param(
    "search",
    ParamKind::Text,
    "Filter by part of the name, ignoring case, or by ID",
);
pub(crate) const SCAN_LIMIT: Param = param(
    "scan_limit",
    ParamKind::Positive,
    "Stop after examining this many records. The page can then be short or empty, and `next` continues the search. Default: no limit",
);
pub(crate) const LIST: &[Param] = &[LIMIT, CURSOR, LABEL, NAMESPACE];
pub(crate) const LIST_SEARCH: &[Param] = &[LIMIT, CURSOR, LABEL, NAMESPACE, SEARCH];
pub(crate) const LIST_JOBS: &[Param] = &[
    LIMIT,
    CURSOR,
    LABEL,
    NAMESPACE,
    JOB_STATE,
    ORDER,
    CREATED_AFTER,
    CREATED_BEFORE,
    param(
        "finished_after",
        ParamKind::Time,
        "Only items that finished at or after this time",
    ),
    param(
        "finished_before",
        ParamKind::Time,
        "Only items that finished before this time",
    ),
    OWNER,
    param("name", ParamKind::Name, "Filter by name"),
    param("group", ParamKind::Name, "Filter by group"),
    SEARCH,
    SCAN_LIMIT,
    param(
        "failures",
        ParamKind::Flag,
        "Filter by whether any task has failed",
    ),
    param(
        "sort",
        ParamKind::Choice(&["created", "name", "finished", "tasks", "failed"]),
        "The value that `order` applies to. Default: `created`",
    ),
    param(
        "counts",
        ParamKind::Flag,
        "Include the number of items in each state",
    ),
];

pub(crate) const fn row(method: Method, path: &'static str, noun: Noun) -> Route {
    let one = names_one(path);
    let (role, verb) = match method {
        Method::Get => (Role::Viewer, Verb::Read),
        Method::Post if !one => (Role::Submitter, Verb::Create),
        Method::Post | Method::Put => (Role::Submitter, Verb::Change),
        Method::Delete => (Role::Submitter, Verb::Delete),
    };
    let (reach, query): (_, &[Param]) = match noun {
        Noun::Jobs | Noun::Sweeps | Noun::Sandboxes | Noun::Explain if one => {
            (RouteScope::Namespaced, &[WITHIN])
        }
        Noun::Jobs | Noun::Sweeps | Noun::Sandboxes | Noun::Explain => {
            (RouteScope::Namespaced, &[])
        }
        Noun::Secrets
        | Noun::Volumes
        | Noun::Webhooks
        | Noun::Workloads
        | Noun::Schedules
        | Noun::Agents => (RouteScope::Namespaced, &[WITHIN]),
        Noun::Tokens | Noun::Events | Noun::Namespaces => (RouteScope::Namespaced, &[]),
        Noun::Members | Noun::JoinTokens => (RouteScope::Cluster, &[]),
        Noun::Server | Noun::Cluster | Noun::Nodes | Noun::Images => match method {
            Method::Get => (RouteScope::Shared, &[]),
            Method::Post | Method::Put | Method::Delete => (RouteScope::Cluster, &[]),
        },
    };
    Route {
        op: Op(""),
        method,
        path,
        access: Access::Token(role),
        resource_type: noun,
        verb,
        scope: reach,
        summary: "",
        policy: Policy::DEFAULT,
        query,
        request: Payload::Empty,
        request_optional: false,
        body_max: BODY_MAX,
        success: 204,
        response: Payload::Empty,
        alternate_response: None,
    }
}

/// Whether a path identifies a single resource.
const fn names_one(path: &str) -> bool {
    let bytes = path.as_bytes();
    let mut i = 0;
    while i < bytes.len() {
        if bytes[i] == b'{' {
            return true;
        }
        i += 1;
    }
    false
}

pub(crate) const fn get(path: &'static str, noun: Noun) -> Route {
    row(Method::Get, path, noun)
}

pub(crate) const fn post(path: &'static str, noun: Noun) -> Route {
    row(Method::Post, path, noun)
}

pub(crate) const fn put(path: &'static str, noun: Noun) -> Route {
    row(Method::Put, path, noun)
}

pub(crate) const fn delete(path: &'static str, noun: Noun) -> Route {
    row(Method::Delete, path, noun)
}

impl Route {
    /// Completes a row. A payload that the row has set overrides the default of its type.
    pub(crate) const fn declare(
        mut self,
        op: Op,
        doc: &'static str,
        request: Payload,
        response: Payload,
    ) -> Self {
        self.op = op;
        self.summary = doc.trim_ascii_start();
        if matches!(self.request, Payload::Empty) {
            self.request = request;
        }
        if matches!(self.response, Payload::Empty) && !matches!(response, Payload::Empty) {
            return self.answers(response);
        }
        self
    }

    pub(crate) const fn open(mut self) -> Self {
        self.access = Access::Open;
        self
    }

    pub(crate) const fn role(mut self, role: Role) -> Self {
        self.access = Access::Token(role);
        self
    }

    pub(crate) const fn verb(mut self, verb: Verb) -> Self {
        self.verb = verb;
        self
    }

    pub(crate) const fn for_any_token(mut self) -> Self {
        self.scope = RouteScope::Caller;
        self.role(Role::Viewer)
    }

    pub(crate) const fn everywhere(mut self) -> Self {
        self.scope = RouteScope::Cluster;
        self
    }

    pub(crate) const fn query(mut self, query: &'static [Param]) -> Self {
        self.query = query;
        self
    }

    pub(crate) const fn takes(mut self, request: Payload) -> Self {
        self.request = request;
        self
    }

    pub(crate) const fn optional(mut self) -> Self {
        self.request_optional = true;
        self
    }

    /// For writes to an open exec or channel, which must not be repeated.
    pub(crate) const fn stream_input(self) -> Self {
        self.optional()
            .replay(crate::Replay::Cached)
            .no_failover()
            .unaudited()
            .untraced()
            .no_retry()
            .direct_body()
    }

    pub(crate) const fn large(mut self) -> Self {
        self.body_max = BODY_MAX_LARGE;
        self
    }

    pub(crate) const fn answers(mut self, answer: Payload) -> Self {
        self.response = answer;
        if self.success == 204 {
            self.success = 200;
        }
        self
    }

    pub(crate) const fn or(mut self, answer: Payload) -> Self {
        self.alternate_response = Some(answer);
        self
    }

    pub(crate) const fn accepted(mut self) -> Self {
        self.success = 202;
        self
    }

    pub(crate) const fn created(mut self) -> Self {
        self.success = 201;
        self
    }
}
