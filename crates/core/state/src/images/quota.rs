//! Counts built images against their namespace's disk quota. Shared layers count once.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{BuiltImage, Bytes, Name, Reason, Rejection};

use crate::State;

/// The blobs of one namespace's built images.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ImageUsage {
    /// The number of references to each digest and size.
    references: BTreeMap<(String, u64), u32>,
    pub bytes: u64,
}

impl State {
    pub(super) fn add_image_usage(&mut self, namespace: &Name, image: &BuiltImage) {
        for blob in &image.blobs {
            let usage = self.index.images.entry(namespace.clone()).or_default();
            let count = usage.references.entry(blob.clone()).or_default();
            *count += 1;
            if *count == 1 {
                usage.bytes = usage.bytes.saturating_add(blob.1);
            }
        }
    }

    pub(super) fn remove_image_usage(&mut self, namespace: &Name, image: &BuiltImage) {
        let Some(usage) = self.index.images.get_mut(namespace) else {
            return;
        };
        for blob in &image.blobs {
            if let Some(count) = usage.references.get_mut(blob) {
                *count -= 1;
                if *count == 0 {
                    usage.references.remove(blob);
                    usage.bytes = usage.bytes.saturating_sub(blob.1);
                }
            }
        }
        if usage.references.is_empty() {
            self.index.images.remove(namespace);
        }
    }

    /// Refuses an image whose new blobs exceed the free quota.
    pub(super) fn check_image_quota(
        &self,
        namespace: &Name,
        image: &BuiltImage,
    ) -> Result<(), Rejection> {
        let Some(quota) = self.namespace(namespace).and_then(|it| it.quota.disk) else {
            return Ok(());
        };
        let stored = self.index.images.get(namespace);
        let added: u64 = BTreeSet::from_iter(&image.blobs)
            .into_iter()
            .filter(|blob| stored.is_none_or(|it| !it.references.contains_key(*blob)))
            .map(|blob| blob.1)
            .sum();
        let used = self.usage(namespace).resources.disk.0;
        if added <= quota.0.saturating_sub(used) {
            return Ok(());
        }
        let [added, used, images] = [added, used, stored.map_or(0, |it| it.bytes)]
            .map(|bytes| Bytes::mib(bytes.div_ceil(1 << 20)));
        let message = format!(
            "the image needs {added} more, but namespace {namespace} uses {used} of its {quota} disk quota, {images} of it for built images; remove some with `prismctl image rm`, or raise the quota"
        );
        Err(Rejection::new(Reason::Conflict, message))
    }
}
