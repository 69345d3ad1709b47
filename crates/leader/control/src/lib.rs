//! The control plane: the leader loop, worker sessions and leases. [`Leader::run`] is the single
//! writer, fed by one bounded queue, and each session has one reader task. Decisions belong to the
//! pure core and to [`steps`], and this crate opens no files.

#![forbid(unsafe_code)]

mod activity;
mod agent_calls;
mod agent_handover;
mod agent_signals;
mod agent_spans;
mod autoscaler;
mod blob_roots;
mod blobs;
mod borrowed;
mod borrowed_uploads;
mod built_images;
mod certificates;
mod change_feed;
mod clock;
mod cold_source;
mod committed;
mod conditions;
mod cpu_meter;
mod data_format;
mod data_tasks;
mod error;
mod handle;
mod held_replicas;
#[doc(hidden)]
pub mod internals;
mod job_inputs;
mod job_scan;
mod leader;
mod leader_state;
mod log_handover;
mod metering;
mod model_calls;
mod object_sources;
mod own_files;
mod replication;
pub mod restore;
mod results;
mod retained_inputs;
mod retention;
mod scan;
mod secrets;
mod services;
mod session;
mod snapshots;
mod step_taps;
pub mod steps;
mod task_outputs;
mod templates;
mod traces;
mod transitions;
mod volume_removal;
mod waits;
mod worker_messages;
mod worker_requests;
mod workload_metrics;

pub use activity::{
    ActivityInterval, DurationHistogram, ResourceLevel, ResourceSamples, TaskActivity,
};
pub use agent_calls::AgentHandler;
pub use agent_handover::{Digests, program_trees, program_users};
pub use agent_signals::AgentSignal;
pub use blob_roots::{RootSnapshot, live_roots};
pub use built_images::StoredCopies;
pub use certificates::{
    AcmeHost, CertificateId, CertificateState, CertificateStatus, IssuedCertificate,
    PublishedChallenge, ValidityPeriod,
};
pub use clock::Clock;
pub use cold_source::cold_source;
pub use committed::ReadMode;
pub use data_tasks::DataTask;
pub use error::ControlError;
pub use handle::{Control, LiveNode, LoopStats};
pub use job_scan::JobScan;
pub use leader::{
    Leader, READ_ONLY_PIN_TIME, load_admission, load_servers, open, open_credentials,
    open_read_only, open_without_state,
};
pub use leader_state::{LeaderState, LeaderWatch};
pub use log_handover::copy_logs_after_drains;
pub use own_files::FileSurvey;
pub use prism_scheduler::Weights as ScoreWeights;
pub use results::{results_page, sweep_rows};
pub use retained_inputs::collect as retained_inputs;
pub use retention::{JobHold, RetentionSweeper, finished_job_budget};
pub use scan::ScanBudget;
pub use secrets::{is_internal_secret, key_ids};
pub use services::visitors::VisitorHandler;
pub use snapshots::{LocatedSnapshot, snapshot_namespace, snapshots_of};
pub use step_taps::StepTap;
pub use task_outputs::{OutputsError, SavedOutputs};
pub use waits::ChangeWaiter;
pub use worker_requests::DataNode;
