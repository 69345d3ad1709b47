//! The resources that an operator makes available on a node, its image registries and its output
//! bucket.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::PoisonError;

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
    let mut labels = shared.config.labels.clone();
    labels.retain(|key, _| !key.starts_with(offer::PREFIX));
    labels.extend(
        shared
            .present
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone(),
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

/// Whether it has any that can change by themselves.
pub(crate) fn may_change(shared: &Shared) -> bool {
    let offers = &shared.config.offers;
    !offers.volumes.is_empty()
        || !offers.devices.is_empty()
        || offers.bucket.is_some()
        || !shared.gpus.all.is_empty()
}

/// Looks which of them hold now, and has a change told. Blocking, for as long as a network file system may.
pub(crate) fn look(shared: &Shared) {
    let offers = &shared.config.offers;
    let volumes = offers.volumes.iter().filter(|(_, (path, _))| path.exists());
    let mut now: Labels = volumes
        .map(|(name, (_, read_only))| {
            (
                offer::volume(name),
                if *read_only { "ro" } else { "rw" }.to_owned(),
            )
        })
        .collect();
    let devices = offers
        .devices
        .iter()
        .filter(|(_, files)| files.iter().all(|file| file.exists()));
    now.extend(devices.map(|(name, files)| (offer::device(name), files.len().to_string())));
    now.extend(
        shared
            .gpus
            .largest_piece()
            .map(|piece| (offer::GPU_PIECE.to_owned(), piece.to_string())),
    );
    if offers.bucket.is_some() {
        let how = if crate::outputs::is_behind(&shared.config) {
            "behind"
        } else {
            offer::ALL_SENT
        };
        now.insert(offer::BUCKET.to_owned(), how.to_owned());
    }
    let mut before = shared
        .present
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    if *before != now {
        *before = now;
        shared.offers_changed.notify_one();
    }
}

/// [`offer::GPU_PIECE`], as of the last look.
pub(crate) fn gpu_piece(shared: &Shared) -> Option<prism_types::MilliGpu> {
    shared
        .present
        .lock()
        .ok()?
        .get(offer::GPU_PIECE)?
        .parse()
        .ok()
}
