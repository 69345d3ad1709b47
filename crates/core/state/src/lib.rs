//! The replicated state machine, with no I/O, clock or randomness. [`decide`] turns a command into changes and actions,
//! and only [`State::apply`] mutates the state; the control loop is the single writer. [`encode_batch`] and
//! [`State::load`] convert to and from stored keys and values.

#![forbid(unsafe_code)]

mod address;
mod agent_index;
mod agent_spec;
mod agent_view;
mod apply;
mod as_of;
mod attempts;
mod audit;
mod backoff;
mod block;
mod cell;
mod change;
mod codec;
mod colocation;
mod command;
mod decide;
mod exposure;
mod failed_attempt;
mod federation;
mod fit;
mod guest_fit;
mod history;
mod impact;
mod instance;
mod instance_index;
mod instance_view;
#[doc(hidden)]
pub mod internals;
mod invariant;
mod job;
mod job_dependencies;
mod job_message;
mod job_stats;
mod kept_mounts;
mod key;
mod legacy_records;
mod load;
mod login;
mod member;
mod migration;
mod namespace;
mod node;
mod node_failures;
mod owned_volumes;
mod owner;
mod pool;
mod ports;
pub mod quorum;
mod ranges;
mod readiness;
mod record;
mod retention;
mod revision;
mod rotation;
mod sandbox_lifetime;
mod schedule;
mod secret;
mod service_view;
mod stack;
mod stack_volumes;
mod state;
mod stop_order;
mod storage;
mod sweep;
mod template;
mod verification;
mod view;
mod visibility;
mod volume;
mod webhook;
mod workload;
mod workload_view;

pub use address::AddressCursors;
pub use agent_index::{PENDING_RUNS_MAX, StartQueue};
pub use agent_spec::{agent_upgrade, new_agent};
pub use attempts::{ATTEMPT_HISTORIES_MAX, ATTEMPTS_KEPT, AttemptRecord};
pub use audit::{
    AUDIT_PREFIX, Actor, Audit, AuditCheck, ChainBreak, ChainCheck, Origin, audit_digest,
};
pub use block::{BLOCK, Block};
pub use cell::Cell;
pub use change::{Action, Change, Changes, Reply, StoredJob};
pub use codec::{
    CorruptRecord, DataFormat, KeyValue, decode_blob, decode_event, decode_history, decode_meta,
    decode_results, decode_results_of, encode_batch,
};
pub use command::{
    Command, ExpectedVersion, Expiry, IdempotencyKey, IncompleteBeams, JobStep, Join,
    METRIC_LINE_MAX, Metric, NewInstance, Placement, Plan, Preemption, Proposal, RESULT_MAX,
    Registration, RolloutStep, STDERR_TAIL_MAX, ServerLiveness, Submission, TaskResult,
    WorkloadChange,
};
pub use decide::{
    BACKUP_PREFIXES, BackupSource, IDEMPOTENCY_KEY_TTL, KEY_LEN_MAX, KEYS_MAX, RESTORED_FIRST,
    RestoredRecords, check_stack, decide, instance_reaches_node, is_restorable, propose,
    reaches_node, restore, stored_reply, workload_reaches_node,
};
pub use exposure::PortExposure;
pub use failed_attempt::FailedAttempt;
pub use federation::*;
pub use fit::{
    NodeMisfit, has_image, infeasible_reason, instance_misfit, lacks_attached,
    lacks_isolation_or_image, node_value, unmet_constraint,
};
pub use guest_fit::lacks_shared_volumes;
pub use history::{HistoryRecord, RemovedEvents};
pub use impact::{DataAction, DataEffect, DataImpact, DataKind, KnownSnapshot, data_impact};
pub use instance::{INSTANCES_MAX, InstanceRecord, LastExit, NodeAffinity, Parent, SandboxPause};
pub use job::Job;
pub use job_dependencies::{ResolvedAfter, SelectedJob};
pub use job_stats::JobStats;
pub use kept_mounts::KeptMountsRecord;
pub use key::{
    blob_key, event_key, events_prefix, history_key, job_results_prefix, meta_key, record_prefixes,
    results_prefix,
};
pub use login::{LoginKind, LoginRecord};
pub use member::{
    DeniedRecord, DenyTarget, GossipRecord, JoinTokenRecord, MemberRecord, MemberRole, ServerRecord,
};
pub use namespace::{NamespaceRecord, Quota, QuotaHeadroom, Usage};
pub use node::Node;
pub use owner::OwnerRecord;
pub use pool::{
    CREATE_DEADLINE, CreateOutcome, ListedMachine, MachinePhase, MachineRecord, PoolChange,
    PoolCommand, PoolPause, PoolRecord, outlasts, pool_misfit, with_any_disk,
};
pub use ranges::Ranges;
pub use record::{
    BeamRecord, BestTrial, Counts, Drain, DrainStage, EarlyFinish, EventRecord, JobRecord,
    KeyRecord, MetaRecord, NodeFacts, NodeRecord, OutputRef, ResultRecord, Role, Subject,
    SweepRecord, TokenRecord,
};
pub use retention::{Limits, RemovedKind, RemovedRecord, Retention, RetentionRecord};
pub use revision::{REVISIONS_KEPT, RevisionRecord, Rollout, RolloutFailure};
pub use rotation::{ROTATION_MAX, RootRecord, RotationRecord};
pub use schedule::{
    NewSchedule, SCHEDULE_RUNS_KEPT, ScheduleChange, ScheduleRecord, ScheduleRun, ScheduleStep,
};
pub use secret::{SecretRecord, VaultSource};
pub use service_view::ServiceChanges;
pub use stack::{ServiceAction, ServiceChange, StackRecord, StackRequest};
pub use stack_volumes::StackVolumes;
pub use state::{QueueKey, State};
pub use storage::{PoolDemand, WorkloadSlot};
pub use sweep::Sweep;
pub use template::TemplateRecord;
pub use verification::*;
pub use view::files_of;
pub use view::{DesiredJob, DesiredTask, DesiredWork, TaskView};
pub use visibility::Visibility;
pub use volume::{
    LostData, LostSlot, LostSource, VolumeCommand, VolumeRecord, VolumeState, VolumeUser,
};
pub use webhook::{Delivery, WebhookProgress, WebhookRecord};
pub use workload::{WorkloadRecord, replicas_after_apply, wakes_on_request};
