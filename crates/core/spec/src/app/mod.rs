//! The stored form of an app: its owner's settings, and the images that were built from its source.
//! The crate `prism-app` turns them into workloads.

mod adopt;
mod file;
mod release;
mod settings;

pub use file::AppFile;
pub use release::AppRelease;
pub use settings::AppSettings;

/// Marks the workloads that run an app's code, and identifies its source.
pub const APP_ORIGIN_LABEL: &str = "deploy/origin";
/// Names the app of a worker, whose workload has another name.
pub const APP_NAME_LABEL: &str = "deploy/app";
