//! The table of routes: method, path, what it is about, who may, parameters, bodies. The router, the guard, the OpenAPI
//! document, the authorisation matrix test and the metrics' labels all come from it.

use prism_types::{Noun, Verb};

use crate::route::{Method, Op, ParamKind, Payload, Route, events, json, lines};
use crate::row::{
    ACCESS_TOKEN, CREATED_AFTER, CREATED_BEFORE, CURSOR, FIT, FOLLOW, INDEXES, INTO, LAST_EVENT,
    LIMIT, LIST, LIST_JOBS, NAMESPACE, OFFSET, ORDER, OUTPUT_FORMAT, STREAM, TASK_STATE, TASKS,
    WAIT, WITHIN, get, param, post, row,
};
use crate::{
    AuditCheck, CaAllow, CaDeny, CaIssue, CaIssued, CaRotate, CaView, ClusterInfo,
    ClusterResources, DrainBody, EventView, ExplainView, GossipKeyInstall, GossipKeysView,
    HealthView, ImageLoad, ImageView, JobView, JoinTokenCreate, JoinTokenCreated, JoinTokenView,
    LabelsBody, MemberView, NamespaceView, NodeHealth, NodeResources, NodeView, Page, PeerView,
    Quota, RestoreView, Role, SweepSummary, SweepView, TaskView, TokenCreate, TokenCreated,
    TokenView,
};

mod data;
mod sandboxes;
mod webhooks;

/// Every route there is.
pub const ROUTES: &[Route] = &{
    let mut all = [CLUSTER_AND_JOBS[0];
        CLUSTER_AND_JOBS.len()
            + sandboxes::ROUTES.len()
            + ADMINISTRATION.len()
            + data::ROUTES.len()
            + webhooks::ROUTES.len()];
    let (first, rest) = all.split_at_mut(CLUSTER_AND_JOBS.len());
    let (second, rest) = rest.split_at_mut(sandboxes::ROUTES.len());
    let (third, rest) = rest.split_at_mut(ADMINISTRATION.len());
    let (fourth, fifth) = rest.split_at_mut(data::ROUTES.len());
    first.copy_from_slice(CLUSTER_AND_JOBS);
    second.copy_from_slice(sandboxes::ROUTES);
    third.copy_from_slice(ADMINISTRATION);
    fourth.copy_from_slice(data::ROUTES);
    fifth.copy_from_slice(webhooks::ROUTES);
    all
};

const CLUSTER_AND_JOBS: &[Route] = &[
    get(
        Op::Health,
        "/health",
        Noun::Server,
        "whether the server lives and is ready; 503 when it is not ready",
    )
    .open()
    .query(&[param(
        "always",
        ParamKind::Flag,
        "answer 200 even when it is not ready",
    )])
    .answers(json::<HealthView>()),
    get(Op::Metrics, "/metrics", Noun::Server, "figures for Prometheus")
        .open()
        .answers(Payload::Text("text/plain")),
    get(Op::OpenApi, "/openapi.json", Noun::Server, "this document")
        .open()
        .answers(Payload::AnyJson),
    get(
        Op::OpenApiVersioned,
        "/api/v1/openapi.json",
        Noun::Server,
        "this document",
    )
    .open()
    .answers(Payload::AnyJson),
    get(
        Op::ClusterGet,
        "/api/v1/cluster",
        Noun::Cluster,
        "the cluster in one answer",
    )
    .answers(json::<ClusterInfo>()),
    get(
        Op::ClusterMembers,
        "/api/v1/cluster/members",
        Noun::Cluster,
        "its servers",
    )
    .query(LIST)
    .answers(json::<Page<MemberView>>()),
    get(
        Op::PeerList,
        "/api/v1/cluster/peers",
        Noun::Cluster,
        "its servers, as the configuration of its state has them",
    )
    .query(LIST)
    .answers(json::<Page<PeerView>>()),
    row(
        Method::Delete,
        Op::PeerRemove,
        "/api/v1/cluster/peers/{id}",
        Noun::Cluster,
        "take a server out of the cluster for good, by id, name or number",
    )
    .role(Role::Admin),
    get(
        Op::KeyList,
        "/api/v1/cluster/keys",
        Noun::Cluster,
        "the names of the keys that the servers' gossip is sealed with, and which server has which",
    )
    .role(Role::Admin)
    .everywhere()
    .answers(json::<GossipKeysView>()),
    post(
        Op::KeyInstall,
        "/api/v1/cluster/keys",
        Noun::Cluster,
        "give all servers another key for gossip, which seals nothing yet",
    )
    .role(Role::Admin)
    .takes(json::<GossipKeyInstall>())
    .created()
    .answers(json::<GossipKeysView>()),
    post(
        Op::KeyUse,
        "/api/v1/cluster/keys/{id}/use",
        Noun::Cluster,
        "let all servers seal their gossip with a key that all have",
    )
    .role(Role::Admin)
    .answers(json::<GossipKeysView>()),
    row(
        Method::Delete,
        Op::KeyRemove,
        "/api/v1/cluster/keys/{id}",
        Noun::Cluster,
        "let all servers forget a key for gossip that none seals with",
    )
    .role(Role::Admin),
    get(
        Op::ClusterResources,
        "/api/v1/cluster/resources",
        Noun::Cluster,
        "what the nodes have and what is given away",
    )
    .answers(json::<ClusterResources>()),
    post(
        Op::ClusterBackup,
        "/api/v1/cluster/backup",
        Noun::Cluster,
        "a copy of the cluster's state at one revision, as a file",
    )
    .verb(Verb::Read)
    .role(Role::Admin)
    .answers(Payload::Raw),
    post(
        Op::ClusterRestore,
        "/api/v1/cluster/restore",
        Noun::Cluster,
        "restore a backup into this cluster, which is new and has nothing in it; the file as a whole, or piece by piece",
    )
    .role(Role::Admin)
    .large()
    .query(&[
        OFFSET,
        param("more", ParamKind::Flag, "another piece of the file follows"),
    ])
    .takes(Payload::Raw)
    .answers(json::<RestoreView>()),
    get(Op::NodeList, "/api/v1/nodes", Noun::Nodes, "nodes, by name")
        .query(&[LIMIT, CURSOR, crate::row::LABEL, NAMESPACE, param("state", ParamKind::Choices(&["HEALTHY", "SUSPECT", "OFFLINE"]), "only those in one of these states")])
        .answers(json::<Page<NodeView>>()),
    get(
        Op::NodeGet,
        "/api/v1/nodes/{id}",
        Noun::Nodes,
        "a node, by id or name",
    )
    .answers(json::<NodeView>()),
    get(
        Op::NodeResources,
        "/api/v1/nodes/{id}/resources",
        Noun::Nodes,
        "what a node has and what is given away",
    )
    .answers(json::<NodeResources>()),
    get(
        Op::NodeHealth,
        "/api/v1/nodes/{id}/health",
        Noun::Nodes,
        "whether a node can take work, and why not",
    )
    .answers(json::<NodeHealth>()),
    post(
        Op::NodeDrain,
        "/api/v1/nodes/{id}/drain",
        Noun::Nodes,
        "empty a node: nothing new comes, what runs may go on for a while, then it is run elsewhere",
    )
    .role(Role::Operator)
    .takes(json::<DrainBody>())
    .answers(json::<NodeView>()),
    post(Op::NodeLabel, "/api/v1/nodes/{id}/labels", Noun::Nodes, "change the labels of a node that has joined")
.role(Role::Operator).takes(json::<LabelsBody>()).answers(json::<NodeView>()),
post(
        Op::NodeCordon,
        "/api/v1/nodes/{id}/cordon",
        Noun::Nodes,
        "place nothing new on a node",
    )
    .role(Role::Operator)
    .answers(json::<NodeView>()),
    post(
        Op::NodeUncordon,
        "/api/v1/nodes/{id}/uncordon",
        Noun::Nodes,
        "place work on a node again",
    )
    .role(Role::Operator)
    .answers(json::<NodeView>()),
    row(
        Method::Delete,
        Op::NodeRemove,
        "/api/v1/nodes/{id}",
        Noun::Nodes,
        "forget a node that has no work, and keep it out if it had joined",
    )
    .role(Role::Admin),
    post(Op::JobSubmit, "/api/v1/jobs", Noun::Jobs, "submit a job")
        .query(&[FIT, INTO])
        .large()
        .takes(Payload::Spec("job"))
        .created()
        .answers(json::<JobView>()),
    get(
        Op::JobList,
        "/api/v1/jobs",
        Noun::Jobs,
        "jobs and sweeps, newest first",
    )
    .query(LIST_JOBS)
    .answers(json::<Page<JobView>>()),
    get(
        Op::JobGet,
        "/api/v1/jobs/{id}",
        Noun::Jobs,
        "a job, by id, or the newest of a name",
    )
    .query(&[
        WITHIN,
        param("hold", ParamKind::Integer(3_600), "seconds for which it is not removed by rule: for who waits for several"),
        WAIT,
    ])
    .answers(json::<JobView>()),
    get(
        Op::JobTasks,
        "/api/v1/jobs/{id}/tasks",
        Noun::Jobs,
        "its tasks, by index",
    )
    .query(&[WITHIN, LIMIT, CURSOR, TASK_STATE])
    .answers(json::<Page<TaskView>>()),
    get(
        Op::JobResults,
        "/api/v1/jobs/{id}/results",
        Noun::Jobs,
        "its recorded results, by index: one line each, and one array with `format=json`",
    )
    .query(&[WITHIN, TASK_STATE, FOLLOW,
        param("format", ParamKind::Choice(&["ndjson", "json", "sse"]), "lines, one array, or server-sent events; counts above Accept"),
        param("from", ParamKind::Integer(u32::MAX as u64), "only tasks from this index on"),
        LAST_EVENT, ACCESS_TOKEN,
    ])
    .answers(json::<Vec<TaskView>>())
    .or(lines::<TaskView>()),
    get(Op::JobSubmissionGet, "/api/v1/jobs/{id}/submission", Noun::Jobs, "the body that submits a job again, with all its tasks and files")
        .role(Role::Submitter)
        .answers(Payload::Spec("job")),
    get(Op::SweepSubmissionGet, "/api/v1/sweeps/{id}/submission", Noun::Sweeps, "the body that submits a sweep again, with all its files")
        .role(Role::Submitter)
        .answers(Payload::Spec("sweep")),
    get(
        Op::JobLogs,
        "/api/v1/jobs/{id}/logs",
        Noun::Jobs,
        "the output of a task",
    )
    .query(&[WITHIN,
        param(
            "task",
            ParamKind::Integer(u32::MAX as u64),
            "index of the task; 0 unless said",
        ),
        param(
            "attempt",
            ParamKind::Integer(u32::MAX as u64),
            "which attempt, from 1; the last unless said",
        ),
        STREAM,
        OFFSET,
        FOLLOW,
        OUTPUT_FORMAT,
        LAST_EVENT,
        ACCESS_TOKEN,
    ])
    .answers(Payload::Raw),
    post(
        Op::JobCancel,
        "/api/v1/jobs/{id}/cancel",
        Noun::Jobs,
        "end it, or some of its tasks",
    )
    .query(&[WITHIN, TASKS, INDEXES])
    .answers(json::<JobView>()),
    post(
        Op::JobRetry,
        "/api/v1/jobs/{id}/retry",
        Noun::Jobs,
        "run its failed and cancelled tasks again",
    )
    .query(&[
        WITHIN,
        TASKS,
        INDEXES,
        param("cpu", ParamKind::Text, "for a job that is over: another `resources.cpu`"),
        param("memory", ParamKind::Text, "likewise, `resources.memory`"),
        param("disk", ParamKind::Text, "likewise, `resources.disk`"),
        param("timeout", ParamKind::Text, "likewise, `timeout`; `none` for no limit"),
        param("concurrency", ParamKind::Text, "likewise, `concurrency`; `none` for no limit"),
        param("retries", ParamKind::Text, "likewise, `retries`"),
        param("priority", ParamKind::Text, "likewise, `priority`"),
        param("label", ParamKind::Texts, "likewise, KEY=VALUE of a label that it has"),
    ])
    .answers(json::<JobView>()),
    post(
        Op::JobPause,
        "/api/v1/jobs/{id}/pause",
        Noun::Jobs,
        "place nothing new of it; what runs goes on",
    )
    .answers(json::<JobView>()),
    post(
        Op::JobResume,
        "/api/v1/jobs/{id}/resume",
        Noun::Jobs,
        "go on after a pause",
    )
    .answers(json::<JobView>()),
    row(
        Method::Delete,
        Op::JobRemove,
        "/api/v1/jobs/{id}",
        Noun::Jobs,
        "remove one that is over, with its results and output",
    )
    .answers(json::<JobView>()),
    row(
        Method::Delete,
        Op::SweepRemove,
        "/api/v1/sweeps/{id}",
        Noun::Sweeps,
        "remove one that is over, with its results and output",
    )
    .answers(json::<JobView>()),
    post(
        Op::SweepSubmit,
        "/api/v1/sweeps",
        Noun::Sweeps,
        "submit a sweep",
    )
    .query(&[FIT, INTO])
    .large()
    .takes(Payload::Spec("sweep"))
    .created()
    .answers(json::<SweepView>()),
    get(
        Op::SweepList,
        "/api/v1/sweeps",
        Noun::Sweeps,
        "sweeps, newest first",
    )
    .query(LIST_JOBS)
    .answers(json::<Page<SweepSummary>>()),
    get(
        Op::SweepGet,
        "/api/v1/sweeps/{id}",
        Noun::Sweeps,
        "a sweep with all its beams, by id, or the newest of a name",
    )
    .query(&[WITHIN, WAIT, param(
        "summary",
        ParamKind::Flag,
        "without its beams",
    )])
    .answers(json::<SweepView>()),
    get(
        Op::SweepResults,
        "/api/v1/sweeps/{id}/results",
        Noun::Sweeps,
        "its finished beams as a table",
    )
    .query(&[WITHIN, param(
        "format",
        ParamKind::Choice(&["json", "csv"]),
        "JSON unless said",
    )])
    .answers(json::<Vec<crate::BeamView>>())
    .or(Payload::Text("text/csv")),
    post(
        Op::SweepCancel,
        "/api/v1/sweeps/{id}/cancel",
        Noun::Sweeps,
        "end it",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepExtend,
        "/api/v1/sweeps/{id}/extend",
        Noun::Sweeps,
        "add the points that it lacks of the sweep in the body; what it has computed stays",
    )
    .query(&[
        WITHIN,
        param("points", ParamKind::Integer(100_000), "so many more of its own search, in place of a body"),
        param("exact", ParamKind::Flag, "refuse unless the body has all its points, and run again what did not complete"),
    ])
    .large()
    .takes(Payload::Spec("sweep"))
    .optional()
    .answers(json::<SweepView>()),
    post(
        Op::SweepFinish,
        "/api/v1/sweeps/{id}/finish",
        Noun::Sweeps,
        "end its beams now, with what they have reached, and run its aggregate",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepPause,
        "/api/v1/sweeps/{id}/pause",
        Noun::Sweeps,
        "place nothing new of it; what runs goes on",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepResume,
        "/api/v1/sweeps/{id}/resume",
        Noun::Sweeps,
        "go on after a pause",
    )
    .answers(json::<SweepView>()),
    ];

const ADMINISTRATION: &[Route] = &[
    post(Op::TokenCreate, "/api/v1/tokens", Noun::Tokens, "make a token")
        .role(Role::Admin)
        .takes(json::<TokenCreate>())
        .created()
        .answers(json::<TokenCreated>()),
    get(
        Op::TokenList,
        "/api/v1/tokens",
        Noun::Tokens,
        "tokens, oldest first, without their secrets",
    )
    .role(Role::Admin)
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<TokenView>>()),
    row(
        Method::Delete,
        Op::TokenRevoke,
        "/api/v1/tokens/{id}",
        Noun::Tokens,
        "revoke a token",
    )
    .query(&[param(
        "made",
        ParamKind::Choice(&["revoke", "keep"]),
        "what becomes of the tokens and join tokens that were made with it; `revoke` unless said, `keep` for a server's own token",
    )])
    .role(Role::Admin),
    get(
        Op::NamespaceList,
        "/api/v1/namespaces",
        Noun::Namespaces,
        "namespaces by name, with quota and usage",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<NamespaceView>>()),
    get(
        Op::NamespaceGet,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "a namespace with its quota and what of it is in use",
    )
    .answers(json::<NamespaceView>()),
    row(
        Method::Put,
        Op::NamespacePut,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "make a namespace, or replace its quota",
    )
    .role(Role::Admin)
    .everywhere()
    .query(&[param(
        "new",
        ParamKind::Flag,
        "`true`: only if there is none of that name; `false`: only if there is one",
    ), param("merge", ParamKind::Flag, "what the body leaves out or has as null stays as it is"),
        param("unlimited", ParamKind::Choices(&["cpu", "memory", "disk", "instances", "sandboxes"]), "with `merge`: limits to take away")])
    .takes(json::<Quota>())
    .optional()
    .answers(json::<NamespaceView>()),
    post(
        Op::NamespaceRetention,
        "/api/v1/namespaces/{name}/retention",
        Noun::Namespaces,
        "change what a namespace keeps of finished work",
    )
    .role(Role::Admin)
    .everywhere()
    .takes(json::<crate::RetentionChange>())
    .answers(json::<NamespaceView>()),
    row(
        Method::Delete,
        Op::NamespaceRemove,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "remove a namespace in which nothing lives, with its finished jobs and snapshots",
    )
    .role(Role::Admin)
    .everywhere(),
    get(
        Op::CaGet,
        "/api/v1/ca",
        Noun::Members,
        "who belongs to the cluster, and who is kept out",
    )
    .role(Role::Admin)
    .answers(json::<CaView>()),
    post(
        Op::CaDeny,
        "/api/v1/ca/deny",
        Noun::Members,
        "keep a node or a certificate out, and close its connections",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaDeny>())
    .answers(json::<CaView>()),
    post(
        Op::CaAllow,
        "/api/v1/ca/allow",
        Noun::Members,
        "let a node or a certificate come again",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaAllow>())
    .answers(json::<CaView>()),
    post(
        Op::CaIssue,
        "/api/v1/ca/certificates",
        Noun::Tokens,
        "make a client certificate, which stands for a new token",
    )
    .role(Role::Admin)
    .takes(json::<CaIssue>())
    .created()
    .answers(json::<CaIssued>()),
    post(
        Op::CaRotate,
        "/api/v1/ca/rotate",
        Noun::Members,
        "change the root of the cluster, or end such a change",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaRotate>())
    .optional()
    .answers(json::<CaView>()),
    post(
        Op::JoinTokenCreate,
        "/api/v1/join-tokens",
        Noun::JoinTokens,
        "make a token with which machines join as workers",
    )
    .role(Role::Admin)
    .takes(json::<JoinTokenCreate>())
    .created()
    .answers(json::<JoinTokenCreated>()),
    get(
        Op::JoinTokenList,
        "/api/v1/join-tokens",
        Noun::JoinTokens,
        "join tokens, oldest first, without their secrets",
    )
    .role(Role::Admin)
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<JoinTokenView>>()),
    row(
        Method::Delete,
        Op::JoinTokenRevoke,
        "/api/v1/join-tokens/{id}",
        Noun::JoinTokens,
        "revoke a join token",
    )
    .role(Role::Admin),
    get(
        Op::EventList,
        "/api/v1/events",
        Noun::Events,
        "what happened, oldest first",
    )
    .query(&[
        param(
            "since",
            ParamKind::Integer(u64::MAX),
            "only events after this number",
        ),
        LIMIT,
        CURSOR,
        param("subject", ParamKind::Text, "only events about this id, or about what has this name now"),
        param(
            "kind",
            ParamKind::Texts,
            "only events of this kind, such as `job.completed`, or of this family, such as `job`; `audit` for administrators",
        ),
        NAMESPACE,
        param(
            "follow",
            ParamKind::Flag,
            "server-sent events, the number as id; `Last-Event-ID` counts above `since`",
        ),
        param("names", ParamKind::Choice(&["kind", "none", "both"]), "server-sent events are named by their kind, come without a name, or once in each way; `both` for an EventSource, else `kind`"),
        ORDER, CREATED_AFTER, CREATED_BEFORE, LAST_EVENT, ACCESS_TOKEN,
    ])
    .answers(json::<crate::EventPage>())
    .or(events::<EventView>()),
    get(
        Op::EventVerify,
        "/api/v1/events/verify",
        Noun::Events,
        "look through the stored events, and whether any audit event was altered or taken out",
    )
    .role(Role::Admin)
    .everywhere()
    .answers(json::<AuditCheck>()),
    get(
        Op::Explain,
        "/api/v1/explain/{id}",
        Noun::Explain,
        "why a job, task (JOB.INDEX), sandbox or node is as it is",
    )
    .answers(json::<ExplainView>()),
    post(
        Op::ImageLoad,
        "/api/v1/images",
        Noun::Images,
        "load an image from the file system of a node's host",
    )
    .role(Role::Operator)
    .takes(json::<ImageLoad>())
    .created()
    .answers(json::<ImageView>()),
    get(
        Op::ImageList,
        "/api/v1/images",
        Noun::Images,
        "images on the nodes that are connected",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<ImageView>>()),
];
