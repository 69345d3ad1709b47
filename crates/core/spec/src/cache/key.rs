//! The part of a stage's cache key that is stored with its run.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::Digest;
use serde::{Deserialize, Serialize};

use super::{CauseKind, RunCause};
use crate::Manifest;

/// The versions that all tasks of a job started with. The job's spec cannot tell them later,
/// because inputs are removed and tags move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StageKey {
    /// The [`super::KeyParts::shared_digest`] of the spec as it was submitted.
    pub spec: Digest,
    /// The content of an image that nodes have loaded. Other images have a digest in the spec.
    pub image: Option<Digest>,
    /// The content or version of each input, by mount path.
    pub inputs: BTreeMap<String, Digest>,
}

impl StageKey {
    /// Names the image and the inputs whose content differs from that of `earlier`.
    pub fn changes_from(&self, earlier: &Self) -> Vec<RunCause> {
        let inputs = differing(&self.inputs, &earlier.inputs).into_iter();
        let inputs = inputs.map(|at| RunCause::new(CauseKind::Input, at));
        let image = (self.image != earlier.image).then(|| CauseKind::Image.into());
        inputs.chain(image).collect()
    }
}

/// The keys that only one map has, or whose values differ.
pub(super) fn differing<'a, K: Ord, V: PartialEq>(
    one: &'a BTreeMap<K, V>,
    other: &'a BTreeMap<K, V>,
) -> BTreeSet<&'a K> {
    let keys = one.keys().chain(other.keys());
    keys.filter(|key| one.get(*key) != other.get(*key))
        .collect()
}

/// Names the files that differ between two working directories, each given as its trees from the
/// top down. Like [`Manifest::version`], it ignores times, directories and Python's caches.
pub fn changed_files(trees: &[Manifest], earlier: &[Manifest]) -> Vec<RunCause> {
    let [new, old] = [trees, earlier].map(|trees| {
        let entries = trees.iter().rev().flat_map(|tree| &tree.entries);
        let counted = entries.filter(|it| it.affects_version());
        BTreeMap::from_iter(counted.map(|it| (&it.path, (&it.sha256, &it.link, it.executable))))
    });
    let paths = differing(&new, &old).into_iter();
    paths
        .map(|path| RunCause::new(CauseKind::File, path))
        .collect()
}
