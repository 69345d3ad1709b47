//! Parses and validates job, sweep, sandbox, workload and agent specs, and expands them into tasks. The crate does no I/O: the CLI
//! passes in spec files, and the gateway passes in request bodies.

#![forbid(unsafe_code)]

mod after;
mod agent;
mod agent_rights;
mod agent_type;
mod app;
mod attachments;
mod beam;
mod best;
mod bucket_input;
mod build;
mod cache;
mod contents;
mod cursor;
mod decode;
mod document;
mod draft;
mod error;
mod expand;
pub mod fields;
mod forms;
mod gpu_constraints;
mod group;
mod instance;
#[doc(hidden)]
pub mod internals;
mod job;
mod job_input;
pub mod limits;
mod lines;
mod memory_step;
mod model_access;
mod model_apis;
mod model_entry;
mod no_break_space;
mod offload;
mod output;
mod paths;
mod pieces;
mod pipeline;
mod placeholder;
mod placement;
mod points;
mod pool;
mod project;
mod random;
mod registry_image;
mod relimit;
mod repeat;
mod results;
mod sandbox;
mod schedule;
mod script;
mod search;
mod shell_line;
mod stack;
mod stack_files;
mod start;
mod stdin;
mod sweep;
mod table;
mod tree;
mod values;
mod wire;
mod workload;

pub use after::{AfterCondition, after_target, required_target};
pub use agent::{AgentDraft, AgentProgram, AgentSpec, parse_agent_draft, parse_agent_request};
pub use agent_rights::{AgentRights, NamePatterns};
pub use agent_type::AgentTypeSpec;
pub use app::{APP_NAME_LABEL, APP_ORIGIN_LABEL, AppFile, AppRelease, AppSettings};
pub use attachments::{Attachments, NamedVolume, SecretUse};
pub use beam::env_name as parameter_variable;
pub use best::BestRef;
pub use bucket_input::{BucketInput, is_object_key};
pub use build::BuildSpec;
pub use cache::{
    CauseKind, HiddenPosition, KeyParts, RunCause, StageKey, StageReason, TaskKeys, changed_files,
};
pub use contents::items_of;
pub use document::{Document, file_to_json, locate_field, parse_file};
pub use draft::{RequiredFile, Submission, UnresolvedJob};
pub use error::{SpecCause, SpecError, TextPosition};
pub use expand::{
    InlineFile, TASK_DIR, TASK_PATH, TaskCommand, point_json, thread_count_env, working_directory,
};
pub use group::{GroupHistory, GroupMember};
pub use instance::{
    AgentIdentity, BuildBind, BuildRoot, BuildStepSpec, CAPABILITIES, ContainerOptions,
    ContainerSpec, ContentMount, ContentSource, CustomSpec, DEFAULT_CAPABILITIES,
    DependencyCondition, DiskFormat, DiskLocation, DockerHostOptions, DockerSpec, FieldChange,
    FileAccess, HealthCheck, HealthProbe, HealthSchedule, ImageDigest, InstanceOrder, InstanceSpec,
    KindSpec, MacAddress, MicroVmSpec, MonitorChoice, PoolDisk, ProcessSpec, ProgramSpec,
    ReplicaIdentity, ResolvedInputs, RestartMode, RestartPolicy, RunInputs, ServicePort,
    ServiceSpec, StackMember, TmpfsMount, ULIMIT_NAMES, UlimitRange, UnlimitedResources, VmDisk,
    VmFirmware, VmImage, VmLogin, VmNetwork, VmSpec, VolumePath, WorkloadDependency, check_guest,
    image_volume_name, image_volume_slot, is_image_volume_of, monitor_overhead, vcpu_count,
    with_monitor_overhead,
};
pub use job::{Backoff, FileSpec, ImageRef, IsolationSpec, JobSpec, TaskSpec, VolumeSpec, Work};
pub use job_input::{InputPart, JobInput, JobInputError};
pub use lines::Lines;
pub use memory_step::MemoryStep;
pub use model_apis::ClientVariables;
pub use model_entry::{ModelApiEntry, ModelSpecError, model_budget_to_wire};
pub use offload::{NameFilter, OffloadRules, OverflowRule};
pub use output::{
    METRIC_LINE_MAX, MetricPattern, MetricPoint, MetricScanner, Object, PatternError,
    TrailingObject, embedded_object_line, is_json, last_embedded_metric, last_object,
    last_object_for, last_plain_text_metric, last_with, nearest_metric, number, with_last_measured,
    with_metric,
};
pub use pieces::{BATCH_BYTES, BATCH_PIECES, ContentRange};
pub use pipeline::{
    GitState, PIPELINE_LABEL, PipelineDocument, PipelineSubmission, StageDocument, StageNeed,
    StageSubmission, is_pipeline_file, parse_pipeline_file, parse_pipeline_wire,
};
pub use placeholder::names as placeholders;
pub use placement::{Constraint, PlacementRules};
pub use points::Point;
pub use pool::{
    Ec2Spec, PoolSpec, PoolWorkerSpec, ProviderCommandSpec, ProviderSpec, SlurmSpec,
    parse_pool_file, parse_pool_request,
};
pub use project::{
    FileAttributes, LocalInputs, Manifest, ManifestEntry, Outputs, PACKAGES_VARIABLE, Project,
    TreeSpec, is_beneath, is_digest,
};
pub use registry_image::RegistryImage;
pub use relimit::{NewLimits, REVISION_LABEL};
pub use repeat::{SEED, mean_and_std_dev};
pub use results::{BeamRow, Columns, TooWide, csv_cell, field_texts, row_json};
pub use sandbox::{PausePolicy, SandboxSpec};
pub use schedule::ScheduleSpec;
pub use script::has_windows_format;
pub use search::{
    ChosenPoint, Condition, ExtendError, ExtendPolicy, Hyperband, Method, Plan, PointChooser,
    Population, SpecChange,
};
pub use stack::{GitSource, StackEngine, StackService, StackSource, StackSpec};
pub use stack_files::{
    BIND_ANNOTATION, BindStorage, CopiedSource, HostDirectory, HostSource, StackFiles, StackOrigin,
};
pub use start::{StartCommand, StartSettings};
pub use stdin::LARGE_INPUT;
pub use sweep::{
    Aggregate, Dimension, Direction, EarlyStop, Halving, Objective, Runner, Search, SweepWork,
};
pub use table::{MapTable, TableError, looks_like_table};
pub use wire::{WireKind, parse_sandbox_wire, parse_schedule_wire, parse_wire, sandbox_to_wire};
pub use workload::{
    QueueTarget, RouteLogin, RouteSpec, RouteTls, ScalePolicy, SettingEdit, UpdateOrder,
    UpdatePolicy, WorkloadDraft, WorkloadPolicy, WorkloadSpec, is_workload_view,
    parse_workload_draft, parse_workload_file, parse_workload_request,
};
