//! The inputs of a revision that the gateway looks up: its image and its secret versions.

use std::collections::BTreeMap;

use prism_types::{ImageConfig, ResolvedImage, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use super::{InstanceSpec, KindSpec};
use crate::ImageRef;

/// Filled in by the gateway at every apply. Requests cannot set it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ResolvedInputs {
    /// The image, pinned by digest.
    #[serde(skip_serializing_if = "is_default")]
    pub image: Option<ImageRef>,
    /// Whether the image exists only on nodes, not in a registry.
    #[serde(skip_serializing_if = "is_default")]
    pub local_image: bool,
    /// The settings of the pinned image.
    #[serde(skip_serializing_if = "is_default")]
    pub image_config: ImageConfig,
    /// When each secret was last updated, by name.
    #[serde(skip_serializing_if = "is_default")]
    pub secret_versions: BTreeMap<String, TimeMs>,
    /// Set for a VM whose author may not reach private addresses. Needs data format 4.
    #[serde(skip_serializing_if = "is_default")]
    pub public_only: bool,
}

impl InstanceSpec {
    /// The OCI image as the spec names it; `None` without one.
    pub fn written_image(&self) -> Option<&str> {
        match &self.kind {
            KindSpec::Docker(docker) => Some(&docker.image),
            kind => match &kind.container()?.image {
                ImageRef::Named(name) => Some(name),
                ImageRef::Host => None,
            },
        }
    }

    /// The image to display: an OCI name, or the URL of a VM's image.
    pub fn shown_image(&self) -> Option<&str> {
        self.written_image()
            .or_else(|| Some(self.vm()?.image.as_ref()?.url.as_str()))
    }

    /// Pins the image and stores its settings, with normalised and sorted paths.
    pub fn set_resolved_image(&mut self, image: ResolvedImage) {
        let mut config = image.config;
        config.workdir = config.workdir.filter(|path| !path.is_empty());
        for path in config.volumes.iter_mut().chain(&mut config.workdir) {
            *path = absolute(path);
        }
        config.volumes.sort();
        config.volumes.dedup();
        self.resolved.image = Some(ImageRef::Named(image.reference));
        self.resolved.local_image = image.local;
        self.resolved.image_config = config;
    }
}

/// Resolves `path` against `/` without following links.
pub(crate) fn absolute(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            _ => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}
