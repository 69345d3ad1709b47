//! The resources that an operator makes available on a node, its image registries and its output
//! bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use prism_background::{CallFailure, LoopRunner};
use prism_downloads::{Bucket, BucketConfig, Registries};
use prism_egress::{EgressProxy, ProxySettingError};
use prism_types::{
    BucketState, Bytes, ConditionKind, Labels, MilliGpu, Name, NodeOffers, VolumeAccess, offer,
};

use crate::session::WorkerShared;
use crate::staging::volume_inventory;

const VOLUME_CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);

/// A node's configured offers. The default offers nothing and contacts no registry.
#[derive(Clone, Debug)]
pub struct OfferConfig {
    /// Host directories by volume name, each with its read-only flag.
    pub volumes: BTreeMap<Name, (PathBuf, bool)>,
    /// Device files.
    pub devices: BTreeMap<Name, Vec<PathBuf>>,
    /// Overrides the detected model of the GPU with this index on the host. `None` stands for all others.
    pub gpu_models: BTreeMap<Option<usize>, String>,
    /// Overrides the detected memory in the same way.
    pub gpu_memory: BTreeMap<Option<usize>, Bytes>,
    /// The proxy for the traffic of sandboxed work.
    pub egress_proxy: Option<EgressProxy>,
    /// The registries that images are pulled from.
    pub registries: Registries,
    /// Limit on the total packed size of pulled images.
    pub image_cache: Bytes,
    /// Limit on the unpacked size of one image.
    pub max_image_size: Bytes,
    /// The bucket that outputs are uploaded to.
    pub bucket: Option<Bucket>,
    /// The settings of that bucket, which also apply to repositories without their own keys.
    pub bucket_config: BucketConfig,
    /// On a server, the URL on which its API listens.
    pub api: Option<String>,
}

impl OfferConfig {
    /// Applies the `egress_proxy` setting.
    ///
    /// # Errors
    /// If it names no usable proxy.
    pub fn with_egress_proxy(mut self, setting: &str) -> Result<Self, ProxySettingError> {
        self.egress_proxy = EgressProxy::from_setting(setting)?;
        Ok(self)
    }
}

impl Default for OfferConfig {
    fn default() -> Self {
        Self {
            volumes: BTreeMap::new(),
            devices: BTreeMap::new(),
            gpu_models: BTreeMap::new(),
            gpu_memory: BTreeMap::new(),
            egress_proxy: None,
            registries: Registries::default(),
            image_cache: Bytes(10 << 30),
            max_image_size: prism_downloads::DEFAULT_MAX_IMAGE_SIZE,
            bucket: None,
            bucket_config: BucketConfig::default(),
            api: None,
        }
    }
}

/// The configured labels, without those reserved for offers.
pub(crate) fn labels(shared: &WorkerShared) -> Labels {
    let mut labels = shared.config.labels.clone();
    labels.retain(|key, _| !key.starts_with(offer::legacy::PREFIX));
    labels
}

/// The offers to advertise: the result of the last [`refresh`], plus GPUs, managed volumes and kinds.
pub(crate) fn current(shared: &WorkerShared) -> NodeOffers {
    let present = shared.current_offers.lock().clone();
    let gpus = u32::try_from(shared.gpus.all.len()).unwrap_or(u32::MAX);
    let mut kinds = shared.drivers.offered_kinds();
    kinds.retain(|kind| !shared.config.disabled_kinds.contains(kind));
    let (managed_volumes, generations) = volume_inventory::report(shared);
    let data_guards = shared.data_guards.current.lock().clone();
    let host_ports = shared.host_ports.lock().clone();
    NodeOffers {
        gpus: MilliGpu(gpus.saturating_mul(MilliGpu::ONE.0)),
        managed_volumes,
        volume_generations: generations.copies,
        backup_generations: generations.backups,
        data_guards,
        awaits_data_guards: !shared.data_guards.confirmation.is_complete(),
        volumes_in_cache: shared.config.cache_dir != shared.config.data_dir,
        kinds,
        drivers: shared.drivers.statuses(),
        storage: shared.storage.current(),
        reserved_ports: shared.config.reserved_ports.iter().copied().collect(),
        host_ports,
        api: shared.config.offers.api.clone(),
        // The full set is reported as `allow_plain`, which every format can store.
        rights: Some(shared.config.rights)
            .filter(|it| !it.covers(prism_types::Rights::NODE))
            .unwrap_or_default(),
        ..present
    }
}

/// Looks up [`NodeOffers::host_ports`] and signals any change. Random ports would change it every time.
pub(crate) fn refresh_host_ports(shared: &WorkerShared) -> BTreeSet<u16> {
    let mut ports = prism_driver::host_ports();
    ports.retain(|port| !prism_types::is_ephemeral_port(*port));
    if std::mem::replace(&mut *shared.host_ports.lock(), ports.clone()) != ports {
        shared.offers_changed.notify_one();
    }
    ports
}

/// Whether the node has offers that can change at run time.
pub(crate) fn may_change(shared: &WorkerShared) -> bool {
    let offers = &shared.config.offers;
    !offers.volumes.is_empty()
        || !offers.devices.is_empty()
        || offers.bucket.is_some()
        || !shared.config.storage_pools.is_empty()
        || !shared.gpus.all.is_empty()
}

/// Checks which offers are available and signals any change. May block for a long time on a network file system.
pub(crate) fn refresh(shared: &WorkerShared) {
    crate::storage::refresh(shared);
    let offers = &shared.config.offers;
    let volumes = offers.volumes.iter().filter(|(_, (path, _))| path.exists());
    let volumes = volumes.map(|(name, (_, read_only))| match read_only {
        true => (name.clone(), VolumeAccess::ReadOnly),
        false => (name.clone(), VolumeAccess::ReadWrite),
    });
    let devices = offers
        .devices
        .iter()
        .filter(|(_, files)| files.iter().all(|file| file.exists()));
    let bucket_state = || match crate::outputs::has_upload_backlog(&shared.config) {
        true => BucketState::Behind,
        false => BucketState::AllSent,
    };
    let latest = NodeOffers {
        volumes: volumes.collect(),
        devices: devices
            .map(|(name, files)| (name.clone(), files.len()))
            .collect(),
        gpu_piece: shared.gpus.largest_allocation(),
        gpu_devices: shared.gpus.devices(),
        bucket: offers.bucket.is_some().then(bucket_state),
        ..NodeOffers::default()
    };
    let mut previous = shared.current_offers.lock();
    if *previous != latest {
        *previous = latest;
        shared.offers_changed.notify_one();
    }
}

/// Whether the offers of the last [`refresh`] show the leader that a run cannot get these GPUs.
pub(crate) fn reports_gpu_shortage(
    shared: &WorkerShared,
    wanted: MilliGpu,
    rules: &prism_spec::PlacementRules,
) -> bool {
    let offers = shared.current_offers.lock();
    let accepted = || offers.gpu_devices.iter().filter(|it| rules.accepts_gpu(it));
    let free: u32 = accepted()
        .map(|it| MilliGpu::ONE.0.saturating_sub(it.held.0))
        .sum();
    offers.gpu_piece.is_some_and(|piece| wanted > piece)
        || accepted().count() < offers.gpu_devices.len() && wanted.0 > free
}

/// Announces the volumes that starts create, at a limited rate: each greeting lists all volumes.
/// Also announces volumes that vanish or come back.
pub(crate) async fn announce_volumes(shared: std::sync::Arc<WorkerShared>) {
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("volume inventory"));
    loop {
        let created = shared.volume_created.notified();
        if tokio::time::timeout(VOLUME_CHECK_INTERVAL, created)
            .await
            .is_err()
        {
            let shared = shared.clone();
            let check = prism_spawn::blocking(move || volume_inventory::has_changed(&shared));
            let round = async { check.await.map_err(CallFailure::later) };
            if runner.round(round).await != Some(true) {
                continue;
            }
        }
        shared.offers_changed.notify_one();
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
}
