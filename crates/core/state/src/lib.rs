//! The replicated state machine, with no I/O, clock or randomness. [`decide`] turns a command into changes and actions,
//! and only [`State::apply`] mutates the state; the control loop is the single writer. [`encode_batch`] and
//! [`State::load`] convert to and from stored keys and values.

#![forbid(unsafe_code)]

mod access;
mod agents;
mod apply;
mod change;
mod cluster;
mod codec;
mod command;
mod decide;
mod federation;
mod impact;
mod instances;
#[doc(hidden)]
pub mod internals;
mod invariant;
mod jobs;
mod key;
mod legacy_records;
mod load;
mod pools;
mod proposal;
mod record;
mod schedules;
mod stacks;
mod state;
mod templates;
mod view;
mod volumes;
mod workloads;

pub use access::audit::{
    AUDIT_PREFIX, Actor, Audit, AuditCheck, ChainBreak, ChainCheck, Origin, audit_digest,
};
pub use access::decide::token::{instance_reaches_node, reaches_node, workload_reaches_node};
pub use access::login::{LoginKind, LoginRecord};
pub use access::namespace::{NamespaceRecord, Quota, QuotaHeadroom, Usage};
pub use access::owner::OwnerRecord;
pub use access::secret::{SecretRecord, VaultSource};
pub use access::visibility::Visibility;
pub use access::webhook::{Delivery, WebhookProgress, WebhookRecord};
pub use agents::index::{PENDING_RUNS_MAX, StartQueue};
pub use agents::spec::{agent_upgrade, new_agent};
pub use change::{Action, Change, Changes, Reply, StoredJob};
pub use cluster::arguments::{Join, Registration, ServerLiveness};
pub use cluster::fit::{
    NodeMisfit, has_image, infeasible_reason, instance_misfit, lacks_attached,
    lacks_isolation_or_image, node_value, unmet_constraint,
};
pub use cluster::guest_fit::lacks_shared_volumes;
pub use cluster::history::{HistoryRecord, RemovedEvents};
pub use cluster::member::{
    DeniedRecord, DenyTarget, GossipRecord, JoinTokenRecord, MemberRecord, MemberRole, ServerRecord,
};
pub use cluster::node::Node;
pub use cluster::quorum;
pub use cluster::retention::{Limits, RemovedKind, RemovedRecord, Retention, RetentionRecord};
pub use cluster::rotation::{ROTATION_MAX, RootRecord, RotationRecord};
pub use codec::{
    CorruptRecord, DataFormat, KeyValue, decode_blob, decode_event, decode_history, decode_meta,
    decode_results, decode_results_of, encode_batch,
};
pub use command::Command;
pub use decide::{
    BACKUP_PREFIXES, BackupSource, IDEMPOTENCY_KEY_TTL, KEY_LEN_MAX, KEYS_MAX, RESTORED_FIRST,
    RestoredRecords, decide, is_restorable, propose, restore, stored_reply,
};
pub use federation::*;
pub use impact::{DataAction, DataEffect, DataImpact, DataKind, KnownSnapshot, data_impact};
pub use instances::record::{
    INSTANCES_MAX, InstanceRecord, LastExit, NodeAffinity, Parent, SandboxPause,
};
pub use jobs::arguments::{
    Expiry, IncompleteBeams, JobStep, METRIC_LINE_MAX, Metric, RESULT_MAX, STDERR_TAIL_MAX,
    Submission, TaskResult,
};
pub use jobs::attempts::{ATTEMPT_HISTORIES_MAX, ATTEMPTS_KEPT, AttemptRecord};
pub use jobs::block::{BLOCK, Block};
pub use jobs::cell::Cell;
pub use jobs::dependencies::{ResolvedAfter, SelectedJob};
pub use jobs::failed_attempt::FailedAttempt;
pub use jobs::job::Job;
pub use jobs::plan::{Placement, Plan, Preemption};
pub use jobs::ranges::Ranges;
pub use jobs::stats::JobStats;
pub use jobs::sweep::Sweep;
pub use jobs::verification::*;
pub use key::{
    blob_key, event_key, events_prefix, history_key, job_results_prefix, meta_key, record_prefixes,
    results_prefix,
};
pub use pools::{
    CREATE_DEADLINE, CreateOutcome, ListedMachine, MachinePhase, MachineRecord, PoolChange,
    PoolCommand, PoolPause, PoolRecord, outlasts, pool_misfit, with_any_disk,
};
pub use proposal::{IdempotencyKey, Proposal};
pub use record::{
    BeamRecord, BestTrial, Counts, Drain, DrainStage, EarlyFinish, EventRecord, JobRecord,
    KeyRecord, MetaRecord, NodeFacts, NodeRecord, OutputRef, ResultRecord, Role, Subject,
    SweepRecord, TokenRecord,
};
pub use schedules::record::{
    NewSchedule, SCHEDULE_RUNS_KEPT, ScheduleChange, ScheduleRecord, ScheduleRun, ScheduleStep,
};
pub use stacks::decide::check_stack;
pub use stacks::record::{ServiceAction, ServiceChange, StackRecord, StackRequest};
pub use stacks::volumes::StackVolumes;
pub use state::{QueueKey, State};
pub use templates::record::TemplateRecord;
pub use view::{DesiredJob, DesiredTask, DesiredWork, TaskView, files_of};
pub use volumes::storage::{PoolDemand, WorkloadSlot};
pub use volumes::{
    LostData, LostSlot, LostSource, VolumeCommand, VolumeRecord, VolumeState, VolumeUser,
};
pub use workloads::address::AddressCursors;
pub use workloads::arguments::{ExpectedVersion, NewInstance, RolloutStep, WorkloadChange};
pub use workloads::exposure::PortExposure;
pub use workloads::kept_mounts::KeptMountsRecord;
pub use workloads::record::{WorkloadRecord, replicas_after_apply, wakes_on_request};
pub use workloads::revision::{REVISIONS_KEPT, RevisionRecord, Rollout, RolloutFailure};
pub use workloads::service_view::ServiceChanges;
