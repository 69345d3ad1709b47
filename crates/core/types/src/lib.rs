//! Types shared by all crates: ids, quantities, names, time, states and error reasons. The crate does no I/O. Move a
//! type here only when a second crate needs it.

#![forbid(unsafe_code)]

pub mod agent;
mod attempt;
mod backoff;
mod built_image;
mod cause;
mod condition;
mod digest;
mod disk_snapshot;
pub mod docker_units;
pub mod driver_feature;
mod driver_status;
mod egress;
mod encoding;
mod enums;
mod env;
mod event_kinds;
mod fair;
mod fault;
pub mod file_session;
mod grace;
mod histogram;
mod id;
mod image;
pub mod image_build;
mod inside;
mod instance;
mod keyed;
mod late_failure;
mod lease;
mod legacy_decode;
mod listening;
mod login;
mod marker;
pub mod metering;
pub mod model;
mod name;
pub mod named;
mod net;
mod notes;
pub mod offer;
mod opaque_debug;
mod output_digests;
mod own_files;
mod pages;
mod path;
pub mod posix_files;
pub mod proc_files;
mod quantity;
mod reason;
mod replay_mark;
mod report;
mod request_rule;
mod resources;
mod rights;
mod schedule;
mod scope;
mod secret_patterns;
pub mod service_net;
mod signal;
mod stage_state;
mod states;
mod stop_order;
mod storage;
mod stored_image;
mod time;
mod trace;
mod workload;
pub mod workload_metrics;

pub use attempt::AttemptCause;
pub use backoff::Backoff;
pub use built_image::{BuiltImage, BuiltReference, built_image_name};
pub use cause::FailureCause;
pub use condition::{Condition, ConditionKey, ConditionKind, ConditionSeverity};
pub use digest::Digest;
pub use disk_snapshot::DiskSnapshot;
pub use driver_status::{DriverStatus, GuestDisk};
pub use egress::{
    Destination, EgressRule, HOST_NAMES, PortProtocol, PublishedPort, is_host_name, is_private,
};
pub use encoding::{EncodingError, decode_text};
pub use env::Env;
pub use event_kinds::EVENT_KINDS;
pub use fair::fair_limit;
pub use fault::{Fault, codes};
pub use grace::{GRACE, GRACE_VARIABLE, SHUTDOWN_GRACE_MAX, grace_of, grace_text};
pub use histogram::Histogram;
pub use id::{
    AgentId, Fence, Id, IdError, InstanceId, JobId, NodeId, NodeNo, PipelineId, RunId, ScheduleId,
    TaskRef, TokenId, UserId, WorkloadId, fence_of,
};
pub use image::{ImageConfig, ImageHealthCheck, ResolvedImage};
pub use inside::{DISK_VARIABLE, Endpoint, STDERR_VARIABLE, split_user, with_user};
pub use instance::{BLOCKED_MAX, DesiredState, Health, InstancePhase, InstanceStatus};
pub use keyed::{Detached, Keyed, is_default};
pub use late_failure::LateFailure;
pub use lease::{LEASE, LEASE_GRACE, LEASE_KILL, LEASE_MARGIN, LEASE_WAIT};
pub use legacy_decode::without_trailing_fields;
pub use listening::{PortCheck, PortStatus, WATCHED_PORTS_MAX, is_ephemeral_port, ports_text};
pub use login::{LOGIN_PATH_VARIABLE, LOGIN_USER, Login};
pub use marker::{MessageMarker, reword_mount_failure};
pub use name::{Name, NameError, nearest};
pub use net::{IpRange, IpRangeError};
pub use notes::{JobNotes, RunNote, RunNotes};
pub use offer::{BucketState, DriverOffer, GpuDevice, NodeOffers, VolumeAccess};
pub use output_digests::OutputDigests;
pub use own_files::{DATABASE_SUFFIXES, DatabaseKind, FileSample, OwnDatabase, OwnFiles};
pub use pages::{ExpectedPage, PageAccess, PageAnswer, PageRequest, PageResult};
pub use path::clean_path;
pub use quantity::{Bytes, MilliCpu, MilliGpu, QuantityError};
pub use reason::{Outcome, Reason, Rejection};
pub use replay_mark::{REPLAY_MARK, ReplayLineFilter};
pub use report::{ExitStatus, RunReport, StopCause, exit_text, signal_text};
pub use request_rule::RequestPattern;
pub use resources::Resources;
pub use rights::{Right, Rights};
pub use schedule::{MissedPolicy, OverlapPolicy, ScheduleOutcome};
pub use scope::{Noun, Scope, Verb, implied_namespace};
pub use secret_patterns::secret_patterns;
pub use signal::signal_number;
pub use stage_state::StageState;
pub use states::{InstanceState, JobState, NodeState, TaskState};
pub use stop_order::{QualifiedName, ServiceRelations, StopOrder};
pub use storage::{DiskOrigin, NodeStorage, PoolSpace, StoredDisk};
pub use stored_image::StoredImage;
pub use time::{BootMs, Millis, TimeMs, parse_duration, parse_retention_age};
pub use trace::TraceContext;
pub use workload::{
    DriftKind, DriftReport, InstanceRole, RevisionCause, RolloutPhase, WorkloadReason,
};

/// The newest format of stored cluster data that this build reads.
pub const DATA_FORMAT: u32 = 5;

/// String labels on nodes, jobs and sandboxes, in stable order.
pub type Labels = std::collections::BTreeMap<String, String>;
