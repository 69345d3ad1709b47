//! Translates a Compose project into a stack of workloads.
//!
//! The crate does no I/O. [`inputs`] lists the files to upload and the images to build, and
//! [`translate`] takes the results. Every key is honoured, refused, or named in a warning.

mod binds;
mod builds;
mod definitions;
mod field;
mod host_binds;
mod inputs;
mod names;
mod one_off;
mod options;
mod origins;
mod outcome;
mod placement;
mod report;
mod selection;
mod service;
#[cfg(test)]
mod tests;
mod translate;
mod tuning;

pub use binds::{docker_import_warning, source_label};
pub use builds::{build_network, is_builder_limitation};
pub use host_binds::{HostBinds, redirected_source, retained_sources, sources_overlap};
pub use inputs::{BindInput, BuildInput, StackInputs, config_files, inputs, relative_binds};
pub use names::{bind_volume_name, stack_name};
pub use one_off::OneOffRun;
pub use options::{SecretBytes, SourceTree, TranslateOptions};
pub use origins::ServiceKeys;
pub use outcome::{KeyNote, KeyRefusal, PermissionNeed, PullPolicy, StackPermission, Translation};
pub use selection::select_services;
pub use translate::translate;
