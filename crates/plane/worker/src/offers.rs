//! What a node's operator offers to work, and where the node gets images and puts outputs.

use std::collections::BTreeMap;
use std::path::PathBuf;

use prism_content::{Bucket, Registries};
use prism_types::{Bytes, Labels, Name, offer};

use crate::session::Shared;

/// All of that. By default it is nothing, and no registry is asked.
#[derive(Clone, Debug)]
pub struct Offers {
    /// Folders, and whether they are read-only.
    pub volumes: BTreeMap<Name, (PathBuf, bool)>,
    /// Device files.
    pub devices: BTreeMap<Name, Vec<PathBuf>>,
    /// Where images come from.
    pub registries: Registries,
    /// What pulled images may take, packed.
    pub image_cache: Bytes,
    /// Where outputs are copied to.
    pub bucket: Option<Bucket>,
}

impl Default for Offers {
    fn default() -> Self {
        Self {
            volumes: BTreeMap::new(),
            devices: BTreeMap::new(),
            registries: Registries::default(),
            image_cache: Bytes(10 << 30),
            bucket: None,
        }
    }
}

/// A node's labels, with what it offers.
pub(crate) fn labels(shared: &Shared) -> Labels {
    let (offers, mut labels) = (&shared.config.offers, shared.config.labels.clone());
    labels.retain(|key, _| !key.starts_with(offer::PREFIX));
    labels.extend(offers.volumes.iter().map(|(name, (_, read_only))| {
        (
            offer::volume(name),
            if *read_only { "ro" } else { "rw" }.to_owned(),
        )
    }));
    labels.extend(
        offers
            .devices
            .iter()
            .map(|(name, files)| (offer::device(name), files.len().to_string())),
    );
    labels.extend(
        crate::staging::volumes::list(&shared.config)
            .iter()
            .map(|(key, size)| (offer::managed(key), size.to_string())),
    );
    labels.extend(
        shared
            .gpus
            .all
            .first()
            .map(|_| (offer::GPUS.to_owned(), shared.gpus.all.len().to_string())),
    );
    labels
}
