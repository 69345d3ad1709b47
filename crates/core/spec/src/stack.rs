//! A stack: workloads that are translated from a Compose project and applied together.

use prism_types::{Name, is_default};
use serde::{Deserialize, Serialize};

use crate::WorkloadSpec;

/// A translated Compose project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StackSpec {
    /// Unique within the namespace.
    pub name: Name,
    /// The namespace of the stack and its workloads.
    pub namespace: Name,
    /// The engine that runs every service.
    #[serde(default, skip_serializing_if = "is_default")]
    pub engine: StackEngine,
    /// The services to run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub services: Vec<StackService>,
    /// Services of disabled profiles, which an apply leaves as they are.
    #[serde(default, skip_serializing_if = "is_default")]
    pub inactive: Vec<String>,
    /// Whether an apply leaves every service that is not in `services` as it is.
    #[serde(default, skip_serializing_if = "is_default")]
    pub partial: bool,
    /// The origin of the Compose files.
    #[serde(default, skip_serializing_if = "is_default")]
    pub source: StackSource,
    /// A version chosen by the client. Applying the same one again changes nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revision_id: Option<String>,
    /// Names of the stored secrets that the stack owns.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: Vec<String>,
    /// The project, and the storage of its relative binds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub files: crate::StackFiles,
}

/// The engine that runs a stack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StackEngine {
    /// Prism's own engine.
    #[default]
    Prism,
    /// The node's Docker engine.
    Docker,
}

impl StackEngine {
    /// The engine's name in files and requests.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Prism => "prism",
            Self::Docker => "docker",
        }
    }
}

/// One service of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StackService {
    /// The service's name in the Compose file.
    pub name: String,
    /// The workload that runs the service.
    pub workload: WorkloadSpec,
}

/// The origin of a stack's Compose files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StackSource {
    /// The request contained the files.
    #[default]
    Files,
    /// The server checked out a repository.
    Git(GitSource),
}

/// The repository that a stack is deployed from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GitSource {
    /// The repository's URL, without credentials.
    pub url: String,
    /// A branch, tag or commit. `None` follows the default branch.
    #[serde(skip_serializing_if = "is_default")]
    pub reference: Option<String>,
    /// The deployed commit.
    pub commit: String,
    /// Paths of the Compose files, in merge order.
    #[serde(skip_serializing_if = "is_default")]
    pub files: Vec<String>,
    /// The enabled profiles.
    #[serde(skip_serializing_if = "is_default")]
    pub profiles: Vec<String>,
    /// The name of the secret that holds the original request, for redeploys.
    pub request_secret: String,
    /// The name of the secret that signs webhooks.
    pub webhook_secret: String,
}
