//! Route definitions, from which routing, authorisation and the OpenAPI document are derived.

use prism_types::{Noun, Scope, Verb};
use serde::Serialize;
use serde_json::Value;

use crate::{Definitions, Described, Role};

/// HTTP methods that the API uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// Reads a resource.
    Get,
    /// Creates a resource or performs an action.
    Post,
    /// Creates or replaces a named resource.
    Put,
    /// Deletes a resource.
    Delete,
}

impl Method {
    /// Returns the method as written in a request line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Delete => "DELETE",
        }
    }
}

/// Who may call a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// No token. The response must contain no secrets.
    Open,
    /// A token with at least this role.
    Token(Role),
}

/// How namespace restrictions apply to the route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Available to tokens of any namespace.
    Shared,
    /// A token sees only the resources in its namespaces.
    Namespaced,
    /// Requires a token for all namespaces.
    Cluster,
    /// No scope applies: it concerns the caller's own token, or the handler checks the rights.
    Caller,
}

/// Why a token may not call a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denied {
    /// The token lacks this required role.
    Role(Role),
    /// The token's scope excludes the route's resource type or action.
    Scope,
    /// The route is cluster-wide, but the token is limited to some namespaces.
    Namespaces,
}

/// Type of a query parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParamKind {
    /// An integer with this maximum.
    Integer(u64),
    /// A duration such as `90s`, with this maximum in seconds. A bare number is seconds.
    Duration(u64),
    /// `true` or `false`; the bare name means `true`.
    Flag,
    /// Any text.
    Text,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// One or more of these words, comma-separated or repeated.
    Choices(&'static [&'static str]),
    /// Any text; may be repeated.
    Texts,
    /// A timestamp: RFC 3339, a date or Unix milliseconds.
    Time,
}

/// A query parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Param {
    /// Parameter name.
    pub name: &'static str,
    /// Type of a query parameter.
    pub kind: ParamKind,
    /// Description for the OpenAPI document.
    pub doc: &'static str,
}

/// Format of a request or response body.
#[derive(Clone, Copy, Debug)]
pub enum Payload {
    /// No body.
    Empty,
    /// A typed JSON value.
    Json {
        /// Returns the schema.
        schema: fn(&mut Definitions) -> Value,
        /// Returns an example.
        sample: fn() -> Value,
    },
    /// A job, sweep, sandbox or workload spec in JSON, parsed by `prism-spec`.
    Spec(&'static str),
    /// Newline-delimited JSON.
    Lines {
        /// Schema of a line.
        schema: fn(&mut Definitions) -> Value,
        /// A sample of a line.
        sample: fn() -> Value,
    },
    /// Server-sent events with JSON data, or a page of them without `follow`.
    Events {
        /// Schema of the data.
        schema: fn(&mut Definitions) -> Value,
        /// A sample of the data.
        sample: fn() -> Value,
    },
    /// Raw bytes.
    Raw,
    /// Text with this media type.
    Text(&'static str),
    /// JSON without a fixed schema.
    AnyJson,
}

/// An entry in the route table.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// Operation that the gateway dispatches on.
    pub op: Op,
    /// Method.
    pub method: Method,
    /// Path with `{names}`, from the root of the server.
    pub path: &'static str,
    /// Required authentication.
    pub access: Access,
    /// Resource type, checked against the token's scope.
    pub noun: Noun,
    /// Action, checked against the token's scope.
    pub verb: Verb,
    /// How namespace restrictions apply to the route.
    pub reach: Reach,
    /// One-line summary for the OpenAPI document.
    pub summary: &'static str,
    /// Query parameters; others are refused.
    pub query: &'static [Param],
    /// Request body.
    pub request: Payload,
    /// Whether the request body is optional.
    pub request_optional: bool,
    /// Maximum request body size in bytes.
    pub body_max: usize,
    /// HTTP status on success.
    pub success: u16,
    /// Response body on success.
    pub answer: Payload,
    /// Alternative response body, selected by a parameter.
    pub or_answer: Option<Payload>,
}

impl Route {
    /// Whether the route changes state and therefore accepts an `Idempotency-Key`.
    pub const fn changes(&self) -> bool {
        !matches!(self.method, Method::Get)
    }

    /// Whether the body can also be a Compose file.
    pub const fn takes_yaml(&self) -> bool {
        matches!(self.op, Op::StackApply | Op::StackPlan | Op::StackBinds)
    }

    /// Whether the route can respond with server-sent events.
    pub fn has_events(&self) -> bool {
        self.query.iter().any(|param| param.name == "access_token")
    }

    /// Whether the resource has an `ETag` for use with `If-Match` and `If-None-Match`.
    pub const fn has_etag(&self) -> bool {
        use Op::*;
        matches!(
            self.op,
            NamespaceGet
                | NamespacePut
                | NamespaceRetention
                | NamespaceRemove
                | FileGet
                | FilePut
                | FileDelete
                | SecretGet
                | SecretSet
                | SecretRemove
                | WebhookGet
                | WebhookPut
                | WebhookRemove
                | NodeGet
                | NodeLabel
                | VolumeGet
                | VolumePut
                | VolumeRemove
                | WorkloadGet
                | WorkloadApply
                | WorkloadDelete
                | WorkloadScale
                | WorkloadStop
                | WorkloadStart
                | WorkloadRestart
                | WorkloadRollback
                | StackGet
                | StackApply
                | StackDelete
                | StackRedeploy
        )
    }

    /// Checks that a token may call the route. The handler must still filter resources with
    /// [`Scope::sees`].
    ///
    /// # Errors
    /// Returns the reason for the denial.
    pub fn admits(&self, role: Role, scope: &Scope) -> Result<(), Denied> {
        let Access::Token(needed) = self.access else {
            return Ok(());
        };
        if !role.satisfies(needed) {
            return Err(Denied::Role(needed));
        }
        if self.reach != Reach::Caller && !scope.allows(self.noun, self.verb) {
            return Err(Denied::Scope);
        }
        if self.reach == Reach::Cluster && !scope.is_everywhere() {
            return Err(Denied::Namespaces);
        }
        Ok(())
    }

    /// Returns the names of the path parameters in order.
    pub fn path_params(&self) -> impl Iterator<Item = &'static str> {
        self.path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
    }
}

fn sample_value<T: Described + Serialize>() -> Value {
    // Responses are serialised as text anyway; `to_value` would compile each type a second time.
    parse_sample(serde_json::to_vec(&T::sample()))
}

fn parse_sample(text: serde_json::Result<Vec<u8>>) -> Value {
    let parsed = text.and_then(|text| serde_json::from_slice(&text));
    parsed.unwrap_or(Value::Null)
}

/// A JSON body of type `T`.
pub(crate) const fn json<T: Described + Serialize>() -> Payload {
    Payload::Json {
        schema: T::schema,
        sample: sample_value::<T>,
    }
}

/// A newline-delimited JSON body with items of type `T`.
pub(crate) const fn lines<T: Described + Serialize>() -> Payload {
    Payload::Lines {
        schema: T::schema,
        sample: sample_value::<T>,
    }
}

/// Server-sent events with JSON data of type `T`.
pub(crate) const fn events<T: Described + Serialize>() -> Payload {
    Payload::Events {
        schema: T::schema,
        sample: sample_value::<T>,
    }
}

macro_rules! ops {
    ($($(#[doc = $doc:literal])* $op:ident),+ $(,)?) => {
        /// An API operation. The gateway matches on this exhaustively, so every route has a
        /// handler.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Op { $($(#[doc = $doc])* $op),+ }

        impl Op {
            /// Every operation.
            pub const ALL: &[Self] = &[$(Self::$op),+];

            /// Returns the OpenAPI operation ID.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$op => stringify!($op)),+ }
            }
        }
    };
}

ops! {
    /// `GET /health`
    Health,
    /// `GET /metrics`
    Metrics,
    /// `GET /openapi.json`
    OpenApi,
    /// `GET /api/v1/openapi.json`
    OpenApiVersioned,
    /// `GET /cluster`
    ClusterGet,
    /// `GET /cluster/members`
    ClusterMembers,
    /// `GET /cluster/peers`
    PeerList,
    /// `DELETE /cluster/peers/{id}`
    PeerRemove,
    /// `GET /cluster/keys`
    KeyList,
    /// `POST /cluster/keys`
    KeyInstall,
    /// `POST /cluster/keys/{id}/use`
    KeyUse,
    /// `DELETE /cluster/keys/{id}`
    KeyRemove,
    /// `GET /cluster/resources`
    ClusterResources,
    /// `POST /cluster/backup`
    ClusterBackup,
    /// `POST /cluster/restore`
    ClusterRestore,
    /// `GET /nodes`
    NodeList,
    /// `GET /nodes/{id}`
    NodeGet,
    /// `GET /nodes/{id}/resources`
    NodeResources,
    /// `GET /nodes/{id}/health`
    NodeHealth,
    /// List the work on a node.
    NodeWorkList,
    /// Get the cluster overview.
    OverviewGet,
    /// Stream change notices.
    ChangeFeed,
    /// `POST /nodes/{id}/drain`
    NodeDrain,
/// `POST /nodes/{id}/labels`
NodeLabel,
    /// `POST /nodes/{id}/cordon`
    NodeCordon,
    /// `POST /nodes/{id}/uncordon`
    NodeUncordon,
    /// `DELETE /nodes/{id}`
    NodeRemove,
    /// `POST /jobs`
    JobSubmit,
    /// `GET /jobs`
    JobList,
    /// `GET /jobs/{id}`
    JobGet,
    /// `GET /jobs/{id}/tasks`
    JobTasks,
    /// `GET /jobs/{id}/progress`
    JobProgress,
    /// `GET /jobs/{id}/results`
    JobResults,
    /// `GET /jobs/{id}/logs`
    JobLogs,
    /// `POST /jobs/{id}/cancel`
    JobCancel,
    /// `POST /jobs/{id}/retry`
    JobRetry,
    /// `POST /jobs/{id}/pause`
    JobPause,
    /// `POST /jobs/{id}/resume`
    JobResume,
    /// Removes a job.
    JobRemove,
    /// `POST /sweeps`
    SweepSubmit,
    /// `GET /sweeps`
    SweepList,
    /// `GET /sweeps/{id}`
    SweepGet,
    /// `GET /sweeps/{id}/results`
    SweepResults,
    /// `GET /sweeps/{id}/beams`
    SweepBeams,
    /// `GET /sweeps/{id}/analysis`
    SweepAnalysis,
    /// `POST /sweeps/{id}/cancel`
    SweepCancel,
    /// `POST /sweeps/{id}/extend`
    SweepExtend,
    /// `POST /sweeps/{id}/finish`
    SweepFinish,
    /// `POST /sweeps/{id}/pause`
    SweepPause,
    /// `POST /sweeps/{id}/resume`
    SweepResume,
    /// Removes a sweep.
    SweepRemove,
    /// `POST /sandboxes`
    SandboxCreate,
    /// `GET /sandboxes`
    SandboxList,
    /// `GET /sandboxes/{id}`
    SandboxGet,
    /// `DELETE /sandboxes/{id}`
    SandboxDelete,
    /// `POST /sandboxes/{id}/timeout`
    SandboxTimeout,
    /// `GET /sandboxes/{id}/logs`
    SandboxLogs,
    /// `POST /sandboxes/{id}/exec`
    ExecStart,
    /// `GET /sandboxes/{id}/execs`
    ExecList,
    /// `GET /sandboxes/{id}/execs/{exec}`
    ExecGet,
    /// `GET /sandboxes/{id}/execs/{exec}/output`
    ExecOutput,
    /// `POST /sandboxes/{id}/execs/{exec}/input`
    ExecInput,
    /// `POST /sandboxes/{id}/execs/{exec}/signal`
    ExecSignal,
    /// `POST /sandboxes/{id}/execs/{exec}/resize`
    ExecResize,
    /// `POST /sandboxes/{id}/signal`
    SandboxSignal,
    /// `GET /sandboxes/{id}/files`
    FileGet,
    /// `PUT /sandboxes/{id}/files`
    FilePut,
    /// `DELETE /sandboxes/{id}/files`
    FileDelete,
    /// `GET /sandboxes/{id}/snapshots`
    SnapshotList,
    /// `POST /sandboxes/{id}/snapshots`
    SnapshotCreate,
    /// `POST /sandboxes/{id}/stop`
    SandboxStop,
    /// `POST /sandboxes/{id}/start`
    SandboxStart,
    /// `POST /sandboxes/{id}/pause`
    SandboxPause,
    /// `POST /sandboxes/{id}/resume`
    SandboxResume,
    /// `POST /sandboxes/{id}/settings`
    SandboxUpdate,
    /// `GET /sandboxes/{id}/usage`
    SandboxUsage,
    /// `POST /sandboxes/{id}/fork`
    SandboxFork,
    /// `GET /sandboxes/{id}/execs/{exec}/events`
    ExecEvents,
    /// `GET /sandboxes/{id}/archive`
    ArchiveGet,
    /// `PUT /sandboxes/{id}/archive`
    ArchivePut,
    /// `POST /sandboxes/{id}/channels`
    ChannelOpen,
    /// `GET /sandboxes/{id}/channels/{channel}`
    ChannelRead,
    /// `POST /sandboxes/{id}/channels/{channel}`
    ChannelWrite,
    /// `DELETE /sandboxes/{id}/channels/{channel}`
    ChannelClose,
    /// `GET /snapshots`
    SnapshotListAll,
    /// `DELETE /snapshots/{id}`
    SnapshotDelete,
    /// `POST /tokens`
    TokenCreate,
    /// `GET /tokens`
    TokenList,
    /// `DELETE /tokens/{id}`
    TokenRevoke,
    /// `GET /caller`
    CallerGet,
    /// Get the key for the caller's sandbox tokens.
    SandboxKeyGet,
    /// `POST /login-links`
    LoginLinkCreate,
    /// `POST /sessions`
    SessionCreate,
    /// `DELETE /sessions`
    SessionDelete,
    /// `GET /namespaces`
    NamespaceList,
    /// `GET /namespaces/{name}`
    NamespaceGet,
    /// `PUT /namespaces/{name}`
    NamespacePut,
    /// Changes a namespace's retention policy.
    NamespaceRetention,
    /// `DELETE /namespaces/{name}`
    NamespaceRemove,
    /// `GET /ca`
    CaGet,
    /// `POST /ca/deny`
    CaDeny,
    /// `POST /ca/allow`
    CaAllow,
    /// `POST /ca/certificates`
    CaIssue,
    /// `POST /ca/rotate`
    CaRotate,
    /// `POST /join-tokens`
    JoinTokenCreate,
    /// `GET /join-tokens`
    JoinTokenList,
    /// `DELETE /join-tokens/{id}`
    JoinTokenRevoke,
    /// `GET /events`
    EventList,
    /// `GET /events/verify`
    EventVerify,
    /// `GET /explain/{id}`
    Explain,
    /// `GET /data-impact`
    DataImpactGet,
    /// `POST /images`
    ImageLoad,
    /// `GET /images`
    ImageList,
    /// `POST /contents/missing`
    ContentMissing,
    /// `POST /contents`
    ContentWrite,
    /// `GET /jobs/{id}/files`
    JobFiles,
    /// `GET /jobs/{id}/file`
    JobFile,
    /// `GET /secrets`
    SecretList,
    /// `GET /secrets/{name}`
    SecretGet,
    /// `PUT /secrets/{name}`
    SecretSet,
    /// `DELETE /secrets/{name}`
    SecretRemove,
    /// `GET /volumes`
    VolumeList,
    /// `GET /volumes/{name}`
    VolumeGet,
    /// `PUT /volumes/{name}`
    VolumePut,
    /// `DELETE /volumes/{name}`
    VolumeRemove,
    /// `POST /pulls`
    ImagePull,
    /// `GET /pulls`
    PullList,
    /// `DELETE /images/{name}`
    ImageRemove,
    /// Resolves an image name to its current digest.
    ImageGet,
    /// `GET /jobs/{id}/submission`
    JobSubmissionGet,
    /// `GET /sweeps/{id}/submission`
    SweepSubmissionGet,
    /// `GET /sandboxes/{id}/entries`
    FileEntries,
    /// `PUT /secrets/{name}/vault`
    SecretLink,
    /// `GET /schedules`
    ScheduleList,
    /// `GET /schedules/{name}`
    ScheduleGet,
    /// `PUT /schedules/{name}`
    ScheduleApply,
    /// `DELETE /schedules/{name}`
    ScheduleRemove,
    /// `POST /schedules/{name}/pause`
    SchedulePause,
    /// `POST /schedules/{name}/resume`
    ScheduleResume,
    /// `POST /schedules/{name}/run`
    ScheduleRun,
    /// `GET /webhooks`
    WebhookList,
    /// `GET /webhooks/{name}`
    WebhookGet,
    /// `PUT /webhooks/{name}`
    WebhookPut,
    /// `DELETE /webhooks/{name}`
    WebhookRemove,
    /// `POST /webhooks/{name}/test`
    WebhookTest,
    /// `GET /workloads`
    WorkloadList,
    /// `PUT /workloads/{name}`
    WorkloadApply,
    /// `GET /workloads/{name}`
    WorkloadGet,
    /// `DELETE /workloads/{name}`
    WorkloadDelete,
    /// `GET /workloads/{name}/logs`
    WorkloadLogs,
    /// `GET /workloads/{name}/explain`
    WorkloadExplain,
    /// `POST /workloads/{name}/plan`
    WorkloadPlan,
    /// `GET /workloads/{name}/revisions`
    WorkloadRevisions,
    /// `GET /workloads/{name}/instances`
    WorkloadInstances,
    /// `POST /workloads/{name}/scale`
    WorkloadScale,
    /// `POST /workloads/{name}/stop`
    WorkloadStop,
    /// `POST /workloads/{name}/start`
    WorkloadStart,
    /// `POST /workloads/{name}/restart`
    WorkloadRestart,
    /// `POST /workloads/{name}/rollback`
    WorkloadRollback,
    /// `POST /workloads/{name}/exec`
    WorkloadExecStart,
    /// `GET /workloads/{name}/execs/{exec}`
    WorkloadExecGet,
    /// `GET /workloads/{name}/execs/{exec}/events`
    WorkloadExecEvents,
    /// `POST /workloads/{name}/execs/{exec}/input`
    WorkloadExecInput,
    /// `POST /workloads/{name}/execs/{exec}/signal`
    WorkloadExecSignal,
    /// `POST /workloads/{name}/execs/{exec}/resize`
    WorkloadExecResize,
    /// `POST /workloads/{name}/console`
    WorkloadConsoleOpen,
    /// `GET /workloads/{name}/console/{channel}`
    WorkloadConsoleRead,
    /// `POST /workloads/{name}/console/{channel}`
    WorkloadConsoleWrite,
    /// `DELETE /workloads/{name}/console/{channel}`
    WorkloadConsoleClose,
    /// `GET /workloads/{name}/snapshots`
    WorkloadSnapshotList,
    /// `POST /workloads/{name}/snapshots/{snapshot}`
    WorkloadSnapshotCreate,
    /// `POST /workloads/{name}/snapshots/{snapshot}/restore`
    WorkloadSnapshotRestore,
    /// `DELETE /workloads/{name}/snapshots/{snapshot}`
    WorkloadSnapshotDelete,
    /// `GET /stacks`
    StackList,
    /// `PUT /stacks/{name}`
    StackApply,
    /// `GET /stacks/{name}`
    StackGet,
    /// `DELETE /stacks/{name}`
    StackDelete,
    /// `POST /stacks/{name}/plan`
    StackPlan,
    /// `POST /stacks/{name}/binds`
    StackBinds,
    /// `POST /stacks/{name}/redeploy`
    StackRedeploy,
    /// `GET /stacks/{name}/webhook`
    StackWebhookGet,
    /// `POST /stacks/{name}/webhook`
    StackPush,
    /// `GET /agents`
    AgentList,
    /// `PUT /agents/{name}`
    AgentPut,
    /// `GET /agents/{name}`
    AgentGet,
    /// `DELETE /agents/{name}`
    AgentDelete,
    /// `POST /agents/{name}/pause`
    AgentPause,
    /// `POST /agents/{name}/resume`
    AgentResume,
    /// `POST /agents/{name}/cancel`
    AgentCancel,
    /// `POST /agents/{name}/upgrade`
    AgentUpgrade,
    /// `GET /agents/{name}/steps`
    AgentSteps,
    /// `GET /agents/{name}/state`
    AgentStateGet,
    /// `GET /agents/{name}/files`
    AgentFileGet,
    /// `GET /agents/{name}/logs`
    AgentLogs,
    /// `GET /agents/{name}/stream`
    AgentStreamGet,
    /// `POST /agents/{name}/messages`
    AgentSend,
    /// `POST /agents/{name}/calls`
    AgentCallCreate,
    /// `GET /agents/{name}/calls/{id}`
    AgentCallGet,
    /// `GET /approvals`
    ApprovalList,
    /// `POST /agents/{name}/approvals/{id}`
    AgentApprove,
    /// `POST /topics/{name}/messages`
    TopicPublish,
    /// `GET /keys`
    SharedKeyList,
    /// `GET /keys/{key}`
    SharedKeyGet,
    /// `PUT /keys/{key}`
    SharedKeyPut,
    /// `DELETE /keys/{key}`
    SharedKeyDelete,
    /// `GET /templates`
    TemplateList,
    /// `GET /templates/{name}`
    TemplateGet,
    /// `PUT /templates/{name}`
    TemplatePut,
    /// `DELETE /templates/{name}`
    TemplateDelete,
    /// `POST /agents/{name}/start`
    AgentStart,
    /// `POST /agents/{name}/step`
    AgentStep,
    /// `POST /agents/{name}/finish`
    AgentFinish,
    /// `POST /agents/{name}/wait`
    AgentWait,
    /// `POST /agents/{name}/stash`
    AgentStash,
    /// `POST /agents/{name}/complete`
    AgentComplete,
    /// `POST /agents/{name}/fail`
    AgentFail,
    /// `GET /clusters`
    RemoteClusterList,
    /// `GET /clusters/{name}`
    RemoteClusterGet,
    /// `PUT /clusters/{name}`
    RemoteClusterPut,
    /// `DELETE /clusters/{name}`
    RemoteClusterRemove,
    /// `GET /clusters/{name}/{path}`
    RemoteForwardGet,
    /// `POST /clusters/{name}/{path}`
    RemoteForwardPost,
    /// `PUT /clusters/{name}/{path}`
    RemoteForwardPut,
    /// `DELETE /clusters/{name}/{path}`
    RemoteForwardDelete,
    /// `GET /pools`
    PoolList,
    /// `GET /pools/{name}`
    PoolGet,
    /// `PUT /pools/{name}`
    PoolApply,
    /// `POST /pools/{name}/pause`
    PoolPause,
    /// `POST /pools/{name}/resume`
    PoolResume,
    /// `DELETE /pools/{name}`
    PoolRemove,
}
