//! The replicated state machine, with no I/O, clock or randomness. [`decide`] turns a command into changes and actions,
//! and only [`State::apply`] mutates the state; the control loop is the single writer. [`encode_batch`] and
//! [`State::load`] convert to and from stored keys and values.

#![forbid(unsafe_code)]

mod access;
mod agents;
mod allowances;
mod apps;
mod area;
mod backups;
mod builds;
mod change;
mod cluster;
mod codec;
mod cold;
mod command;
mod decide;
mod federation;
mod images;
mod impact;
mod instances;
#[doc(hidden)]
pub mod internals;
mod invariant;
mod jobs;
mod ledger;
mod legacy_records;
mod listing;
mod load;
mod models;
mod pipelines;
mod pools;
mod prefix;
mod proposal;
mod schedules;
mod stacks;
mod state;
mod templates;
mod transfers;
mod view;
mod volumes;
mod workloads;

pub use access::audit::{
    AUDIT_PREFIX, Actor, Audit, AuditCheck, ChainBreak, ChainCheck, Origin, audit_digest,
};
pub use access::automation::OwnedAutomation;
pub use access::change::AccessChange;
pub use access::command::AccessCommand;
pub use access::decide::grants::GrantUpdate;
pub use access::grants::{HostGrant, NamespaceGrants, PortGrant};
pub use access::login::{LoginKind, LoginRecord};
pub use access::namespace::{NamespaceRecord, Quota, QuotaHeadroom, Usage};
pub use access::needs::{AccessNeeds, missing_right};
pub use access::owner::OwnerRecord;
pub use access::permissions::TokenPermissions;
pub use access::record::{BrowserGrant, CallerGrant, JoinTokenRecord, Role, TokenRecord};
pub use access::secret::{SecretRecord, VaultSource};
pub use access::users::command::UserCommand;
pub use access::users::provider::{GroupGrant, IdentityProviderRecord, ProviderOptions};
pub use access::users::{TokenLogin, UserRecord};
pub use access::visibility::Visibility;
pub use access::webhook::{Delivery, WebhookProgress, WebhookRecord};
pub use agents::change::AgentStateChange;
pub use agents::command::{AgentStateCommand, JobStep, NewAgentToken};
pub use agents::index::{PENDING_RUNS_MAX, StartQueue};
pub use agents::rights::AgentNeed;
pub use agents::spec::{agent_upgrade, new_agent};
pub use agents::types::new_version;
pub use allowances::{
    AllowanceChange, AllowanceCheck, AllowanceCommand, AllowanceHolder, AllowanceLimits,
    AllowanceRecord, GpuUse, usage_hours,
};
pub use apps::change::AppChange;
pub use apps::command::{AppCommand, AppRequest};
pub use apps::record::AppRecord;
pub use backups::{
    BackupAttempt, BackupChange, BackupCommand, BackupIntegrity, BackupKey, BackupPolicy,
    BackupRecord, BackupRetention, BackupScope, BackupStatus, BackupTiming, CATALOG_BATCH_MAX,
    CheckFindings, CheckKind, DataSubject, OperationKind, OperationOutcome, OperationRecord,
    OperationRequest, OperationState, PartCheck, RepositoryLocation, RepositoryRecord,
    RestorePoint, RetentionTerms,
};
pub use builds::{
    BuildChange, BuildCommand, BuildRecord, BuildReport, BuildSummary, NewBuild, build_log_key,
    decode_build_log,
};
pub use change::{Action, Change, Changes, Reply};
pub use cluster::arguments::{Expiry, Join, Registration, ServerLiveness};
pub use cluster::change::ClusterChange;
pub use cluster::codec::{decode_event, decode_history, decode_meta};
pub use cluster::command::ClusterCommand;
pub use cluster::conditions::{ConditionRecord, ConditionTracker};
pub use cluster::fit::{
    NodeMismatch, has_image, infeasible_reason, instance_mismatch, lacks_attached, lacks_isolation,
    lacks_isolation_or_image, node_value, unmet_constraint,
};
pub use cluster::gpu_fit::lacks_gpus;
pub use cluster::guest_fit::lacks_shared_volumes;
pub use cluster::health::{InstanceTracker, ReplicaProgress, ReplicaTracker};
pub use cluster::history::{HistoryRecord, RemovedEvents};
pub use cluster::key::{event_key, events_prefix, history_key, meta_key};
pub use cluster::member::{
    DeniedRecord, DenyTarget, GossipRecord, MemberRecord, MemberRole, ServerRecord,
};
pub use cluster::node::Node;
pub use cluster::quorum;
pub use cluster::record::{
    Drain, DrainStage, EventRecord, KeyRecord, MetaRecord, NodeFacts, NodeRecord, Subject,
};
pub use cluster::retention::{
    ExpiryCursor, Limits, RemovedKind, RemovedRecord, Retention, RetentionRecord,
};
pub use cluster::rotation::{ROTATION_MAX, RootRecord, RotationRecord};
pub use codec::{CorruptRecord, DataFormat, KeyValue, encode_batch};
pub use cold::change::{ColdChange, ColdRecord};
pub use cold::command::{ColdCommand, CoolingPolicy};
pub use cold::work::ColdWork;
pub use command::Command;
pub use decide::{
    BackupSource, ColdCommitter, IDEMPOTENCY_KEY_TTL, KEY_LEN_MAX, KEYS_MAX, RestoredRecords,
    decide, is_restorable, propose, restore, stored_reply,
};
pub use federation::change::FederationChange;
pub use federation::*;
pub use images::change::ImageChange;
pub use images::command::{ImageCommand, ImagePublication};
pub use images::record::ImageRecord;
pub use impact::{
    DataAction, DataEffect, DataImpact, DataKind, DiscardedReplica, FileHandover, KnownSnapshot,
    OwnFilesVerdict, ReplicaConsent, SearchObstacle, SurveyedReplica, data_impact,
};
pub use instances::change::InstanceChange;
pub use instances::command::InstanceCommand;
pub use instances::record::{
    INSTANCES_MAX, InstanceRecord, LastExit, NodeAffinity, Parent, ReplicaRelease, SandboxPause,
};
pub use jobs::arguments::{
    IncompleteBeams, METRIC_LINE_MAX, Metric, RESULT_MAX, STDERR_TAIL_MAX, Submission, TaskResult,
};
pub use jobs::attempts::{ATTEMPT_HISTORIES_MAX, ATTEMPTS_KEPT, AttemptRecord};
pub use jobs::block::{BLOCK, Block};
pub use jobs::cell::Cell;
pub use jobs::change::{JobChange, StoredJob};
pub use jobs::codec::{decode_blob, decode_results, decode_results_of};
pub use jobs::cold::ColdJob;
pub use jobs::cold::key::cold_job_key;
pub use jobs::command::{JobCommand, JobUpdate};
pub use jobs::dependencies::{ResolvedAfter, SelectedJob};
pub use jobs::failed_attempt::FailedAttempt;
pub use jobs::inputs::{InputVersion, ResolvedInput};
pub use jobs::job::Job;
pub use jobs::key::{blob_key, job_results_prefix, results_prefix};
pub use jobs::list::{JobFilter, JobPosition, JobSort, JobSummary};
pub use jobs::plan::{Placement, Plan, Preemption};
pub use jobs::queue::QueueKey;
pub use jobs::ranges::Ranges;
pub use jobs::record::{
    BeamRecord, BestTrial, Counts, EarlyFinish, JobRecord, OutputRef, ResultRecord, SweepRecord,
};
pub use jobs::stats::JobStats;
pub use jobs::sweep::Sweep;
pub use jobs::verification::*;
pub use jobs::view::{TaskView, files_of};
pub use ledger::change::LedgerChange;
pub use ledger::command::LedgerCommand;
pub use ledger::record::{
    RemovedInstance, RunMark, UsageAccount, UsageAmount, UsageDate, UsageKey, WorkKind,
};
pub use listing::OwnedAgents;
pub use models::admission::{CallAdmission, CallVerdict};
pub use models::change::ModelChange;
pub use models::command::ModelCommand;
pub use models::record::{
    BudgetOverride, MeterMark, MeterOwner, MeterReport, ModelAttribution, ModelTotal,
};
pub use pipelines::change::PipelineChange;
pub use pipelines::command::{NewPipelineRun, PipelineCommand, StageOrigin, StageStep};
pub use pipelines::record::{
    PIPELINE_LABEL, PipelineRun, ReplacedJob, STAGE_RERUNS_MAX, StageRecord,
};
pub use pools::change::PoolChange;
pub use pools::{
    CREATE_DEADLINE, CreateOutcome, ListedMachine, MachinePhase, MachineRecord, PoolCommand,
    PoolDeferral, PoolPause, PoolRecord, may_outlive_node, pool_instance_mismatch, pool_mismatch,
    with_unlimited_disk,
};
pub use prefix::{BACKUP_PREFIXES, RESTORED_FIRST, cold_record_prefixes, record_prefixes};
pub use prism_cold::{COLD_PREFIX, ColdFault, ColdPair, ColdSource, ScanOrder};
pub use proposal::{IdempotencyKey, Proposal};
pub use schedules::change::ScheduleRecordChange;
pub use schedules::command::ScheduleCommand;
pub use schedules::record::{
    NewSchedule, SCHEDULE_RUNS_KEPT, ScheduleChange, ScheduleRecord, ScheduleRun, ScheduleStep,
};
pub use stacks::change::StackChange;
pub use stacks::command::StackCommand;
pub use stacks::decide::check_stack;
pub use stacks::record::{
    ServiceAction, ServiceChange, ServiceEditRequest, StackRecord, StackRequest,
};
pub use stacks::volumes::StackVolumes;
pub use state::State;
pub use templates::change::TemplateChange;
pub use templates::command::TemplateCommand;
pub use templates::record::TemplateRecord;
pub use transfers::{DataPlan, Transfer, TransferStep};
pub use view::{DesiredJob, DesiredTask, DesiredWork};
pub use volumes::change::VolumeChange;
pub use volumes::command::VolumeCommand;
pub use volumes::storage::{PoolDemand, WorkloadSlot};
pub use volumes::{LostData, LostSlot, LostSource, VolumeRecord, VolumeState, VolumeUser};
pub use workloads::address::AddressCursors;
pub use workloads::arguments::{ExpectedVersion, NewInstance, RolloutStep, WorkloadChange};
pub use workloads::change::WorkloadRecordChange;
pub use workloads::command::WorkloadCommand;
pub use workloads::exposure::PortExposure;
pub use workloads::kept_mounts::KeptMountsRecord;
pub use workloads::raised_logins::RaisedLogins;
pub use workloads::record::{WorkloadRecord, replicas_after_apply, wakes_on_request};
pub use workloads::revision::{REVISIONS_KEPT, RevisionRecord, Rollout, RolloutFailure};
pub use workloads::service_view::ServiceChanges;
pub use workloads::set_aside::SetAsideReplica;
