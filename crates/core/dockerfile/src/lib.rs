//! Turns a Dockerfile into build steps and an image configuration, without any I/O.

mod mode;
mod step;

pub use mode::ModeChange;
pub use step::{
    BaseImage, BindMount, BuildStep, CacheMount, CacheSharing, CopyStep, FileSource, InlineFile,
    RunMount, RunStep, SecretMount, StepAction, WorkdirStep,
};
