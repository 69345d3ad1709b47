//! The operations of the API, one for each route.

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
    /// `POST /agents/{name}/cancel_steps`
    AgentCancelSteps,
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
