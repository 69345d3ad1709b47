//! The record of a built image, and lookups by name or digest.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{
    BuiltImage, BuiltReference, FailureCause, Name, NodeId, Reason, Rejection, ResolvedImage,
    TimeMs, built_image_name,
};
use serde::{Deserialize, Serialize};

use crate::{OwnerRecord, State};

/// A built image, stored under `images/NAMESPACE/DIGEST`. Since data format 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageRecord {
    /// Owning namespace.
    pub namespace: Name,
    /// The contents.
    pub image: BuiltImage,
    /// The name that its latest build requested.
    pub built_as: String,
    /// Its current names, each with the sequence number of the build that set it.
    pub names: BTreeMap<String, u64>,
    /// The names that apply only to their builder, who is not an operator.
    #[serde(default)]
    pub private_names: BTreeMap<String, OwnerRecord>,
    /// The nodes with a durable copy. May include nodes that have been removed.
    pub holders: BTreeSet<NodeId>,
    /// When it was first built.
    pub created: TimeMs,
    /// Until then it is kept even without a name or user.
    pub kept_until: TimeMs,
}

impl ImageRecord {
    /// A name for messages, or the pinned reference if it has none.
    pub fn shown_name(&self) -> String {
        let name = self.names.keys().next().cloned();
        name.unwrap_or_else(|| self.image.reference(&self.built_as))
    }
}

impl State {
    /// The built images of all namespaces.
    pub fn built_images(&self) -> impl Iterator<Item = &ImageRecord> {
        self.images.values()
    }

    pub(crate) fn images_in<'a>(
        &'a self,
        namespace: &Name,
    ) -> impl Iterator<Item = &'a ImageRecord> + use<'a> {
        // Digests are hexadecimal, so they sort before "g".
        let keys = (namespace.clone(), String::new())..(namespace.clone(), "g".to_owned());
        self.images.range(keys).map(|(_, record)| record)
    }

    /// Finds a namespace's built image by the digest in `text`, or else by name.
    pub fn built_image(&self, namespace: &Name, text: &str) -> Option<&ImageRecord> {
        if let Some((_, digest)) = text.split_once("@sha256:") {
            return self.images.get(&(namespace.clone(), digest.to_owned()));
        }
        let name = built_image_name(text).ok()?;
        self.images_in(namespace)
            .find(|it| it.names.contains_key(&name))
    }

    /// Like [`Self::built_image`], for an image that must exist.
    ///
    /// # Errors
    /// Returns `NotFound`.
    pub fn find_built_image(
        &self,
        namespace: &Name,
        text: &str,
    ) -> Result<&ImageRecord, Rejection> {
        self.built_image(namespace, text)
            .ok_or_else(|| missing(Reason::NotFound, namespace, text))
    }

    /// Pins a spec's image if it is a built one. Returns `None` for loaded and registry images.
    ///
    /// # Errors
    /// Fails for a removed image, and for another namespace's digest, which nodes would serve.
    pub fn resolve_built_image(
        &self,
        namespace: &Name,
        text: &str,
    ) -> Result<Option<ResolvedImage>, Rejection> {
        if let Some(record) = self.built_image(namespace, text) {
            let name = text.split(['+', '@']).next().unwrap_or(text);
            return Ok(Some(ResolvedImage {
                reference: record.image.reference(name),
                local: false,
                config: record.image.config.clone(),
            }));
        }
        let is_foreign = text
            .split_once("@sha256:")
            .is_some_and(|(_, digest)| self.built_images().any(|it| it.image.digest == digest));
        if is_foreign || BuiltReference::parse(text).is_some() {
            return Err(
                missing(Reason::Invalid, namespace, text).with_cause(FailureCause::ImageMissing)
            );
        }
        Ok(None)
    }
}

fn missing(reason: Reason, namespace: &Name, text: &str) -> Rejection {
    let message =
        format!("namespace {namespace} has no built image {text}; build it with `prismctl build`");
    Rejection::new(reason, message)
}
