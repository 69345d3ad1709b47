//! The HTTP API contract shared by the gateway and the client: request and response types, the
//! route table, and the OpenAPI document generated from them. This crate does no I/O.

#![forbid(unsafe_code)]

mod schema;
mod submission;
#[macro_use]
mod wire;
#[macro_use]
mod op;
mod access;
pub mod agent;
mod app;
mod build;
mod changes;
mod cluster;
mod clusters;
mod counted_page;
mod data;
mod e2b_key;
mod error;
mod exec;
mod files;
mod guest;
mod impact;
mod job;
mod job_progress;
mod join;
mod lenient;
mod login;
mod logs;
mod model;
mod namespace;
mod node_work;
mod openapi;
mod orphan;
mod overview;
mod pipeline;
mod placement;
mod policy;
mod pool;
mod request;
mod route;
mod route_login;
mod row;
mod sandbox;
mod schedule;
mod stack;
mod sweep;
mod sweep_analysis;
mod table;
mod template;
mod transport;
mod usage;
mod user;
mod volume_backups;
mod volume_operations;
mod webhook;
mod work_type;
mod workload;
mod workload_metrics;

pub use access::{
    AuditCheck, AuditView, BuiltImageView, CandidateView, EventPage, EventView, ExplainView,
    HealthView, ImageImport, ImageLoad, ImageView, RECENT_TROUBLE, RemovedEvents, Role,
    TokenCreate, TokenCreated, TokenView, without_secret,
};
pub use app::{AppApplied, AppBody, AppDeployView, AppReleaseBody, AppView};
pub use build::{BuildBody, BuildEvent, BuildEventKind, BuildLog, BuildLogin, BuildView};
pub use changes::{ChangeNotice, ChangeTopic};
pub use cluster::{
    ClusterDataItem, ClusterDataReport, ClusterInfo, ClusterResources, ConditionView, DrainBody,
    DrainView, DriverView, GossipHolderView, GossipKeyInstall, GossipKeyView, GossipKeysView,
    GossipState, LabelsBody, MemberView, MissingNode, NodeCounts, NodeFactsView, NodeHealth,
    NodeReadings, NodeResources, NodeView, PeerView, RepositoryRestoreBody, RestoreView,
};
pub use clusters::{
    ClusterCapacity, RemoteClusterBody, RemoteClusterList, RemoteClusterView, RemoteJobView,
};
pub use counted_page::CountedPage;
pub use data::{
    ContentsOffer, ImagePull, MissingContent, OutputFile, PullView, SecretView, TaskFiles,
    VaultSecretBody, VolumeCreate, VolumeStatus, VolumeView,
};
pub use e2b_key::E2bKey;
pub use error::{ErrorBody, retry_after, status_of};
pub use exec::{BULK_LINES, ExecBody, ExecEvent, ExecView, ExitView, SignalBody, TtySize};
pub use files::{
    ChannelOpen, ChannelTaken, ChannelView, ConsoleView, DiskSnapshotView, FileEntryView, FileList,
    FileSessionKind, FileType, SnapshotView, Stream, Written,
};
pub use guest::{GuestDiskView, GuestView, StoragePoolView};
pub use impact::{DataImpactPreview, DataImpactView};
pub use job::{AttemptView, JobInputView, JobKind, JobView, SelectedJobView, TaskCounts, TaskView};
pub use job_progress::{JobNodeTasks, JobProgress};
pub use join::{
    CaAllow, CaDeny, CaIssue, CaIssued, CaRotate, CaView, DeniedView, JoinTokenCreate,
    JoinTokenCreated, JoinTokenView, JoinedView, MemberRole, RotationView,
};
pub use login::{CallerView, LOGIN_PATH, LoginLink, SandboxKey, SessionCreated};
pub use logs::{LogEvent, LogLine, log_time};
pub use model::{
    ModelBudgetUpdate, ModelBudgetView, ModelCallPage, ModelCallView, ModelPriceBody,
    ModelPriceView,
};
pub use namespace::{
    GrantChange, NamespaceView, Quota, QuotaView, RetentionChange, RetentionView, UsageView,
};
pub use node_work::{NodeWork, WorkKind};
pub use openapi::openapi;
pub use orphan::{OrphanOwner, OrphanView};
pub use overview::{
    ATTENTION_LIMIT_DEFAULT, ATTENTION_LIMIT_MAX, AgentCounts, AttentionItem, AttentionTotal,
    ClusterUse, OVERVIEW_WINDOWS, Overview, OverviewAgent, OverviewJob, OverviewJobs,
    OverviewPoint, Percentiles, ResourceUse, Throughput, WorkCount, WorkloadCounts,
    overview_event_kinds,
};
pub use pipeline::{GitStateView, PipelineView, StageView};
pub use placement::{GpuView, ScoreTermView};
pub use policy::{Policy, Replay};
pub use pool::{MachineView, PoolCandidateView, PoolRemoval, PoolState, PoolView};
pub use request::{ApiRequest, Untyped};
pub use route::{Access, Denied, Method, Op, Param, ParamKind, Payload, Route, RouteScope};
pub use route_login::{ROUTE_LOGIN_PATH, RouteLoginLink, RouteLoginRequest};
pub use sandbox::{
    SandboxCreate, SandboxForks, SandboxUpdate, SandboxUsage, SandboxView, TimeoutBody,
};
pub use schedule::{ScheduleRunView, ScheduleView};
pub use schema::{Definitions, Described, Page};
pub use stack::{
    BindMode, ClientBind, ClientDirectory, GitRepository, GitSourceView, OneOffBody, ProjectOrigin,
    PushReceipt, ServiceAction, ServiceDependency, ServicePlan, ServiceSelection, ServiceView,
    StackApplied, StackBinds, StackBody, StackPlan, StackView, StackWebhook, UploadedTree,
    stack_preparing,
};
pub use sweep::{
    AggregateView, BeamStatus, BeamView, BestBeam, ObjectiveView, PendingBeam, RunnerOutput,
    SweepSummary, SweepView,
};
pub use sweep_analysis::{
    BeamCurve, BeamField, BeamSample, BeamSummary, SweepAnalysis, SweepParameter,
};
pub use table::{ROUTES, routes};
pub use template::{TemplateBody, TemplateView};
pub use transport::{ApiTransport, JsonResponse, ResponseFuture};
pub use usage::{AllowanceUpdate, AllowanceView, LimitedAmount, USAGE_GROUPS, UsageRow};
pub use user::{
    DEVICE_LOGIN_PATH, DeviceLoginRequest, DeviceLoginStatus, DeviceLoginView, GroupMapping,
    LoginOptions, OIDC_CALLBACK_PATH, OidcCallback, OidcRedirect, OidcSettings, OidcStart,
    OidcToken, OidcUpdate, UserView,
};
pub use volume_backups::{
    BUCKET_VARIABLES, BackupHealth, BackupScheduleBody, BackupScheduleView, BackupView,
    PassphraseBody, RepositoryBody, RepositoryCheckView, RepositoryView,
};
pub use volume_operations::{
    NodeDataOperations, OperationStatus, VolumeBackupBody, VolumeDestination, VolumeImportBody,
    VolumeOperationView, VolumeRestoreBody,
};
pub use webhook::{WebhookBody, WebhookMessage, WebhookTested, WebhookView};
pub use work_type::WorkType;
pub use workload::{
    CertificateState, CertificateView, EditedWorkload, FieldChangeView, INLINE_ITEMS_MAX,
    InstanceView, LastExitView, ListenerError, NewMount, NewRoute, PlanAction, PlannedNode,
    PublishedPortView, ReplicaState, RevisionView, RollbackBody, RolloutFailureView, RolloutView,
    RouteView, ScaleBody, ScaleView, SetAsideView, WorkloadApplied, WorkloadEditBody,
    WorkloadEditPlan, WorkloadPlan, WorkloadSource, WorkloadState, WorkloadTag, WorkloadView,
    image_pulling,
};
pub use workload_metrics::{METRICS_WINDOWS, MetricsPoint, WorkloadMetrics};

/// Path prefix of all versioned routes.
pub const PREFIX: &str = "/api/v1";
/// A response header that warns of a risk to data although the request succeeded. It can repeat.
pub const WARNING_HEADER: &str = "x-prism-warning";
/// A request with this header gets it back with the URLs of all servers, separated by spaces.
pub const SERVERS_HEADER: &str = "x-prism-servers";
/// A request header that numbers a chunk of an exec's input, as `WRITER:SEQUENCE`.
pub const INPUT_POSITION_HEADER: &str = "x-prism-input-position";
/// Maximum size of an ordinary request body in bytes.
pub const BODY_MAX: usize = 1 << 20;
/// Maximum size of a submission or file upload in bytes.
pub const BODY_MAX_LARGE: usize = 24 << 20;
/// Maximum length of an idempotency key in bytes.
pub const KEY_MAX: usize = 128;
/// Maximum page size.
pub const LIMIT_MAX: u32 = 1000;
/// Default page size.
pub const LIMIT_DEFAULT: u32 = 100;
/// Maximum number of copies in one fork.
pub const FORK_MAX: u32 = 100;
