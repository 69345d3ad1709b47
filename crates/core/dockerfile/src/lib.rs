//! Turns a Dockerfile into build steps and an image configuration, without any I/O.
//!
//! [`BuildPlan::new`] validates the file and selects the stages that the target needs. Variables
//! can come from a base image, so [`BuildPlan::evaluate`] produces a stage's steps once its base
//! is known. Where Docker's builders differ, the crate follows BuildKit.

mod config;
mod download;
mod error;
mod expand;
mod graph;
mod ignore;
mod mode;
mod options;
mod plan;
mod stage;
mod step;
mod syntax;
#[cfg(test)]
mod tests;
mod variables;
mod wildcard;

pub use config::{HOST_BASE_LABEL, HealthCheck, HistoryEntry, ImageConfig};
pub use download::Download;
pub use error::{DockerfileError, ErrorKind};
pub use graph::MAX_STAGES;
pub use ignore::IgnoreRules;
pub use mode::ModeChange;
pub use options::{PlanOptions, oci_architecture};
pub use plan::{BuildPlan, EvaluatedStage, PlannedStage};
pub use step::{
    BaseImage, BindMount, BuildStep, CacheMount, CacheSeed, CacheSharing, CopyStep, FileSource,
    InlineFile, RunMount, RunStep, SecretMount, StepAction, WorkdirStep,
};
pub use syntax::{MAX_DOCKERFILE_BYTES, MAX_INSTRUCTIONS, decode_text};
pub use wildcard::{has_wildcard, recursive_wildcard_matches, wildcard_matches};
