//! External resources of a job or sandbox: network, secrets, volumes and devices.

use prism_types::{Bytes, EgressRule, Id, Name, PublishedPort, is_default};
use serde::{Deserialize, Serialize};

use crate::{BucketInput, ImageRef, PlacementRules, VolumeSpec};

/// All of that. A field that a node does not know is refused: it would be ignored in silence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Attachments {
    /// Where it may connect to.
    #[serde(skip_serializing_if = "is_default")]
    pub network: Vec<EgressRule>,
    /// Its ports that are reached through its node.
    #[serde(skip_serializing_if = "is_default")]
    pub publish: Vec<PublishedPort>,
    /// Secrets of its namespace.
    #[serde(skip_serializing_if = "is_default")]
    pub secrets: Vec<SecretUse>,
    /// Volumes by name.
    #[serde(skip_serializing_if = "is_default")]
    pub volumes: Vec<NamedVolume>,
    /// Of a sandbox, volumes by path; a job has them in [`crate::JobSpec::volumes`].
    #[serde(skip_serializing_if = "is_default")]
    pub paths: Vec<VolumeSpec>,
    /// Devices that its node offers.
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
    /// The pools and other clusters that a job may use.
    #[serde(skip_serializing_if = "is_default")]
    pub offload: Box<crate::OffloadRules>,
    /// Whether each task of a job runs on two nodes, whose results must agree.
    #[serde(skip_serializing_if = "is_default")]
    pub verify: bool,
}

impl Attachments {
    /// Whether the node must set up any of these. Placement rules concern only the scheduler.
    pub fn needs_staging(&self) -> bool {
        let Self {
            network,
            publish,
            secrets,
            volumes,
            paths,
            devices,
            placement: _,
            services,
            start,
            inputs,
            offload: _,
            verify: _,
        } = self;
        !(network.is_empty()
            && publish.is_empty()
            && secrets.is_empty()
            && volumes.is_empty()
            && paths.is_empty()
            && devices.is_empty()
            && is_default(start)
            && inputs.is_empty()
            && services.is_empty())
    }

    /// Whether it has placement rules, service grants or start settings, which older nodes cannot read.
    pub fn needs_current_node(&self) -> bool {
        self.has_placement_rules() || !self.services.is_empty() || !is_default(&self.start)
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
            || self.secrets.iter().any(|s| s.host.is_some())
    }

    /// The same as its file says it, without what a server has added.
    pub fn as_written(&self) -> Self {
        let mut written = self.clone();
        written
            .volumes
            .iter_mut()
            .for_each(|volume| volume.managed = None);
        written
    }
}

/// How a secret is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SecretUse {
    /// Which.
    pub name: String,
    /// As this variable; beside `host` that holds a placeholder.
    #[serde(skip_serializing_if = "is_default")]
    pub env: Option<String>,
    /// As this file.
    #[serde(skip_serializing_if = "is_default")]
    pub file: Option<String>,
    /// Added outside the sandbox to requests for this origin: `https://HOST:PORT` or `http://HOST:PORT`.
    #[serde(skip_serializing_if = "is_default")]
    pub host: Option<String>,
    /// As this header: `NAME: TEXT`, with [`SecretUse::VALUE`] in the text.
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<String>,
}

impl SecretUse {
    /// Stands for the secret in a header.
    pub const VALUE: &str = "{secret}";

    /// Checks the name of a secret.
    ///
    /// # Errors
    /// What is expected.
    pub fn check_name(name: &str) -> Result<(), String> {
        let is_sound = name.len() <= 128
            && name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b));
        // Not quoted: it may be NAME=VALUE.
        is_sound.then_some(()).ok_or_else(|| "a secret name must start with a letter and contain at most 128 letters, digits, _, - and .".to_owned())
    }
}

/// A folder that a node's operator offers, or a managed volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedVolume {
    /// Which.
    pub name: Name,
    /// Where it is seen.
    pub at: String,
    /// Whether nothing may be changed in it; as it is offered unless said.
    #[serde(default, skip_serializing_if = "is_default")]
    pub read_only: Option<bool>,
    /// It is made for this work, of this size.
    #[serde(default, skip_serializing_if = "is_default")]
    pub size: Option<Bytes>,
    /// What is made stays when the work is removed, and later work finds it by its name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keep: bool,
    /// The key of the managed volume that a server has found or made for it.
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
    /// The digest (hexadecimal) of `NAME@sha256:…`, by which any node can get it.
    pub fn digest(&self) -> Option<&str> {
        let Self::Named(name) = self else { return None };
        Some(name.split_once("@sha256:")?.1).filter(|hex| crate::is_digest(hex))
    }

    /// Whether it is what a file says, though a server may have added a digest.
    pub fn is_written_as(&self, written: &Self) -> bool {
        match (self, written) {
            (Self::Named(own), Self::Named(written)) => {
                own == written || own.split('@').next() == Some(written)
            }
            _ => self == written,
        }
    }
}
