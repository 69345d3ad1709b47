//! API types for apps: the settings and source that `prismctl deploy` runs as workloads.

use std::collections::BTreeMap;

use prism_spec::AppRelease;
use prism_types::TimeMs;
use serde_json::Value;

use crate::{GitRepository, GitSourceView, WorkloadApplied, WorkloadView};

wire! {
    /// An app. Its main workload has the same name; roll back or delete the app through that workload.
    pub struct AppView {
        /// Name, unique within the namespace.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Counter of the changes. It is 0 for a workload that an earlier release deployed.
        pub version: u64,
        /// The settings, in the form of `prism.yaml`. `null` for viewers, because they contain the environment.
        pub settings: Option<Value>,
        /// The part of the settings that came from `prism.yaml`. `null` without that file, and for viewers.
        pub file: Option<Value>,
        /// The values that commands have set, which apply again when their field leaves `prism.yaml`. `null` for viewers.
        pub manual: Option<Value>,
        /// Identifies the source directory or repository.
        pub origin: String,
        /// The repository; `null` if the source is a directory.
        pub git: Option<GitSourceView>,
        /// The image that the app runs or is rolling out.
        pub image: Option<String>,
        /// That image's Git commit, followed by `-dirty` if files differed from it.
        pub commit: Option<String>,
        /// Whether a push is being checked out, built or applied.
        pub deploying: bool,
        /// Why a push has failed since the last deploy, or else why the last rollout failed.
        pub last_error: Option<String>,
        /// Name of the token that made the last change, if known.
        pub author: Option<String>,
        /// Time of the last change.
        pub updated: TimeMs,
        /// The workloads, without specs and instances. The main one is first.
        pub workloads: Vec<WorkloadView>,
    }

    /// A change to an app. Without `release` or `git`, the app keeps the image that it runs.
    #[request]
    #[derive(Default)]
    pub struct AppBody {
        /// A JSON merge patch of the settings: tables are merged, and `null` removes a field.
        pub settings: Option<Value>,
        /// The settings in the source's `prism.yaml`, with `release`. They are applied before `settings`.
        pub file: Option<Value>,
        /// An image that the client has built from a directory.
        pub release: Option<AppReleaseBody>,
        /// A repository for the server to check out and build. Needs a token with `--allow git`.
        pub git: Option<GitRepository>,
        /// Identifies the source. Default: as before.
        pub origin: Option<String>,
        /// Whether a new app without `publish` or `routes` listens only on loopback. Default: `true`.
        pub private: Option<bool>,
        /// Refuses the change unless the app has this version. A patch replaces lists, so pass it with them.
        pub version: Option<u64>,
    }

    /// A built image, and what its source says about running it.
    #[request]
    pub struct AppReleaseBody {
        /// The pinned image.
        pub image: String,
        /// The source's Git commit.
        pub commit: Option<String>,
        /// Identifies the source's files, so that code that was rolled back is recognised in another image.
        pub source: Option<String>,
        /// The directory of the image that holds the code. A volume that would hide it is refused.
        pub code_directory: Option<String>,
        /// Relative paths in that directory that hold code. A volume that would hide one is refused too.
        pub code_paths: Option<Vec<String>>,
        /// The image's web port. Default: 8000.
        pub port: Option<u16>,
        /// Whether the source has no web process.
        pub workers_only: Option<bool>,
        /// A shell command that runs once before each rollout.
        pub release_command: Option<String>,
        /// The shell command of each process other than `web`.
        pub processes: Option<BTreeMap<String, String>>,
    }

    /// A deploy from Git that the leader finishes without a waiting client.
    pub struct AppDeployView {
        /// Name of the app.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Current state. `COMPLETED` means that the change is stored and its rollout has begun.
        pub status: crate::OperationStatus,
        /// URL of the repository, without credentials.
        pub url: String,
        /// The requested branch, tag or commit.
        pub reference: Option<String>,
        /// The request's patch of the settings. `null` for viewers, because it contains the environment.
        pub settings: Option<Value>,
        /// The app's latest build, if one has started since the request.
        pub build: Option<prism_types::Id>,
        /// Whether the app existed before the request.
        pub redeploy: bool,
        /// Why the deploy failed.
        pub message: Option<String>,
        /// Whether Git failed to fetch the repository, as it does without a valid access token.
        pub fetch_failed: bool,
        /// The effects on stored data, if the deploy was refused for lack of `accept_data_loss`.
        pub data_impact: Vec<crate::DataImpactView>,
        /// Consequences that the caller may not expect.
        pub warnings: Vec<String>,
        /// Time of the request.
        pub created: TimeMs,
    }

    /// Result of a change to an app.
    pub struct AppApplied {
        /// The paths of the settings that changed. Empty if the idempotency key was repeated.
        pub changed_settings: Vec<String>,
        /// Consequences that the caller may not expect.
        pub warnings: Vec<String>,
        /// Effects on stored data, worst first. `warnings` repeats them.
        pub data_impact: Vec<crate::DataImpactView>,
        /// The effect on each workload, in the order in which they start.
        pub workloads: Vec<WorkloadApplied>,
        /// The app at the time of the response.
        pub app: AppView,
    }
}

impl From<AppRelease> for AppReleaseBody {
    fn from(release: AppRelease) -> Self {
        Self {
            image: release.image,
            commit: release.commit,
            source: release.source,
            code_directory: release.code_directory,
            code_paths: Some(release.code_paths),
            port: release.port,
            workers_only: Some(release.workers_only),
            release_command: release.release_command,
            processes: Some(release.processes),
        }
    }
}

impl From<AppReleaseBody> for AppRelease {
    fn from(body: AppReleaseBody) -> Self {
        Self {
            image: body.image,
            commit: body.commit,
            source: body.source,
            code_directory: body.code_directory,
            code_paths: body.code_paths.unwrap_or_default(),
            port: body.port,
            workers_only: body.workers_only.unwrap_or(false),
            release_command: body.release_command,
            processes: body.processes.unwrap_or_default(),
            rolled_back: false,
        }
    }
}
