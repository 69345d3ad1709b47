//! External resources of a job or sandbox: network, secrets, volumes and devices.

use prism_types::model::{ModelApi, ModelBudget};
use prism_types::{Bytes, EgressRule, Id, Name, PublishedPort, is_default};
use serde::{Deserialize, Serialize};

use crate::{BucketInput, ImageRef, JobInput, PlacementRules, VolumeSpec};

/// The external resources of a job or sandbox. Nodes reject unknown fields rather than silently ignore them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Attachments {
    /// Allowed outbound destinations.
    #[serde(skip_serializing_if = "is_default")]
    pub network: Vec<EgressRule>,
    /// Whether a sandbox without rules should be able to receive some while it runs.
    #[serde(skip_serializing_if = "is_default")]
    pub network_updates: bool,
    /// The memory that a sandbox reserves, if that is less than its limit. Needs data format 5.
    #[serde(skip_serializing_if = "is_default")]
    pub reserve_memory: Option<prism_types::Bytes>,
    /// Ports published on the node.
    #[serde(skip_serializing_if = "is_default")]
    pub publish: Vec<PublishedPort>,
    /// Secrets from the same namespace.
    #[serde(skip_serializing_if = "is_default")]
    pub secrets: Vec<SecretUse>,
    /// Volumes mounted by name.
    #[serde(skip_serializing_if = "is_default")]
    pub volumes: Vec<NamedVolume>,
    /// A sandbox's volumes mounted by path. Jobs use [`crate::JobSpec::volumes`] instead.
    #[serde(skip_serializing_if = "is_default")]
    pub paths: Vec<VolumeSpec>,
    /// Names of the node devices to attach.
    #[serde(skip_serializing_if = "is_default")]
    pub devices: Vec<Name>,
    /// The nodes that it may run on.
    #[serde(skip_serializing_if = "is_default")]
    pub placement: PlacementRules,
    /// Workloads that it may reach: `NAME`, `NAME.NAMESPACE`, or `*` for its own namespace.
    #[serde(skip_serializing_if = "is_default")]
    pub services: Vec<String>,
    /// How commands start in the image. A workload has a [`crate::ProgramSpec`] instead.
    #[serde(skip_serializing_if = "is_default")]
    pub start: Box<crate::StartSettings>,
    /// Objects that a job reads from the bucket.
    #[serde(skip_serializing_if = "is_default")]
    pub inputs: Vec<BucketInput>,
    /// The outputs of other jobs that a job reads. Needs data format 5.
    #[serde(skip_serializing_if = "is_default")]
    pub job_inputs: Vec<JobInput>,
    /// The pools and other clusters that a job may use.
    #[serde(skip_serializing_if = "is_default")]
    pub offload: Box<crate::OffloadRules>,
    /// Whether each task of a job runs on two nodes, whose results must agree.
    #[serde(skip_serializing_if = "is_default")]
    pub verify: bool,
    /// The model APIs that it may call, ordered by provider. Their keys are in `secrets`.
    #[serde(skip_serializing_if = "is_default")]
    pub model_apis: Vec<ModelApi>,
    /// Limits on the calls to them.
    #[serde(skip_serializing_if = "is_default")]
    pub model_budget: ModelBudget,
    /// Raises a job's memory limit after an out-of-memory kill. Needs data format 5.
    #[serde(skip_serializing_if = "is_default")]
    pub retry_memory: Option<crate::MemoryStep>,
}

impl Attachments {
    /// Whether the node must set up any of these. Placement rules concern only the scheduler.
    pub fn needs_staging(&self) -> bool {
        let Self {
            network,
            network_updates,
            reserve_memory: _,
            publish,
            secrets,
            volumes,
            paths,
            devices,
            placement: _,
            services,
            start,
            inputs,
            job_inputs,
            offload: _,
            verify: _,
            model_apis,
            model_budget: _,
            retry_memory: _,
        } = self;
        !(network.is_empty()
            && !network_updates
            && publish.is_empty()
            && secrets.is_empty()
            && volumes.is_empty()
            && paths.is_empty()
            && devices.is_empty()
            && is_default(start)
            && inputs.is_empty()
            && job_inputs.is_empty()
            && model_apis.is_empty()
            && services.is_empty())
    }

    /// Whether it has placement rules, service grants or start settings, which can rule out nodes.
    pub fn restricts_nodes(&self) -> bool {
        self.has_placement_rules() || self.uses_services() || !is_default(&self.start)
    }

    /// Whether it sets any rule for where its work runs.
    pub fn has_placement_rules(&self) -> bool {
        !is_default(&self.placement) || !is_default(&self.offload) || self.verify
    }

    /// Whether it uses secrets that must stay on the cluster's own nodes.
    pub fn has_local_secrets(&self) -> bool {
        !self.secrets.is_empty() && !self.offload.export_secrets
    }

    /// Whether it needs the relay. The service network does not use the relay.
    pub fn has_network(&self) -> bool {
        !self.network.is_empty()
            || !self.publish.is_empty()
            || !self.model_apis.is_empty()
            || self.secrets.iter().any(|s| s.host.is_some())
    }

    /// Whether a rule of `network` names methods or a path.
    pub fn has_request_rules(&self) -> bool {
        self.network.iter().any(EgressRule::has_request_pattern)
    }

    /// Whether the relay reads HTTPS requests, so that programs must trust its certificate authority.
    pub fn intercepts_tls(&self) -> bool {
        let mut hosts = self.secrets.iter().filter_map(|it| it.host.as_ref());
        hosts.any(|host| host.starts_with("https:"))
            || self.network.iter().any(EgressRule::intercepts_tls)
            || self.model_apis.iter().any(|api| api.origin().is_tls)
    }

    /// Whether it has model settings, request rules or job inputs, which only data format 5 can hold.
    pub fn needs_format_5(&self) -> bool {
        self.retry_memory.is_some()
            || !self.model_apis.is_empty()
            || !is_default(&self.model_budget)
            || self.has_request_rules()
            || !self.job_inputs.is_empty()
    }

    /// Returns a copy without the managed volume keys that the server added.
    pub fn as_written(&self) -> Self {
        let mut written = self.clone();
        written
            .volumes
            .iter_mut()
            .for_each(|volume| volume.managed = None);
        written
    }
}

/// How a secret is passed to a job or sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SecretUse {
    /// Secret name.
    pub name: String,
    /// Environment variable that receives the value, or a placeholder if `host` is set or this is a model API's key.
    #[serde(skip_serializing_if = "is_default")]
    pub env: Option<String>,
    /// Path of the file that receives the value.
    #[serde(skip_serializing_if = "is_default")]
    pub file: Option<String>,
    /// Origin whose requests get the secret, injected outside the sandbox: `https://HOST:PORT` or `http://HOST:PORT`.
    #[serde(skip_serializing_if = "is_default")]
    pub host: Option<String>,
    /// Header to inject, as `NAME: TEXT`. The text contains [`SecretUse::VALUE`].
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<String>,
}

impl SecretUse {
    /// Placeholder for the secret's value in a header.
    pub const VALUE: &str = "{secret}";

    /// Validates a secret name.
    ///
    /// # Errors
    /// Returns the naming rules if the name is invalid.
    pub fn check_name(name: &str) -> Result<(), String> {
        let is_valid = name.len() <= 128
            && name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b));
        // Do not echo the name: the user may have passed NAME=VALUE.
        is_valid.then_some(()).ok_or_else(|| "a secret name must start with a letter and contain at most 128 letters, digits, underscores, hyphens and dots".to_owned())
    }
}

/// A mount of a managed volume or of a directory that a node offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedVolume {
    /// Volume name.
    pub name: Name,
    /// Mount path.
    pub at: String,
    /// Whether the mount is read-only. Defaults to the volume's own setting.
    #[serde(default, skip_serializing_if = "is_default")]
    pub read_only: Option<bool>,
    /// If set, a volume of this size is created for the job or sandbox.
    #[serde(default, skip_serializing_if = "is_default")]
    pub size: Option<Bytes>,
    /// Retains the created volume after its owner is removed, so that later work can mount it by name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keep: bool,
    /// The key of the managed volume that the server resolved or created.
    #[serde(default, skip_serializing_if = "is_default")]
    pub managed: Option<String>,
    /// Mounts only this file or directory of the volume.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subpath: Option<String>,
    /// Leaves a new volume empty instead of copying the image's files into it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_copy: bool,
    /// The manifest digest of a tree whose changes the worker copies into the volume.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sync: Option<String>,
    /// `at` is a file, which the volume holds together with its journals. Needs data format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub file: bool,
}

impl NamedVolume {
    /// The key of a managed volume.
    pub fn key(namespace: &Name, name: &Name, owner: Option<Id>) -> String {
        match owner {
            Some(owner) => format!("{namespace}.{name}.{owner}"),
            None => format!("{namespace}.{name}"),
        }
    }
}

impl ImageRef {
    /// Returns the hex digest of `NAME@sha256:…`, which lets any node fetch the image.
    pub fn digest(&self) -> Option<&str> {
        let Self::Named(name) = self else { return None };
        Some(name.split_once("@sha256:")?.1).filter(|hex| crate::is_digest(hex))
    }

    /// The parts of the reference, if it pins an image that the cluster built.
    pub fn built(&self) -> Option<prism_types::BuiltReference<'_>> {
        let Self::Named(name) = self else { return None };
        prism_types::BuiltReference::parse(name)
    }

    /// Whether this matches the reference in a spec file, ignoring a digest added by the server.
    pub fn is_written_as(&self, written: &Self) -> bool {
        if let (Some(built), Self::Named(name)) = (self.built(), written) {
            return written.digest() == Some(built.digest)
                || name.strip_suffix(":latest").unwrap_or(name) == built.name;
        }
        match (self, written) {
            (Self::Named(resolved), Self::Named(written)) => {
                resolved == written || resolved.split('@').next() == Some(written)
            }
            _ => self == written,
        }
    }
}
