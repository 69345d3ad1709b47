//! Prepares the image, directory trees, volumes, secrets and network once per job or sandbox
//! (blocking). `kept/ID` holds its outputs and links to its image and trees until it is removed.

pub(crate) mod bucket_inputs;
pub(crate) mod build_caches;
pub(crate) mod build_step;
pub(crate) mod built_images;
pub(crate) mod bytecode;
pub(crate) mod data_requester;
pub(crate) mod directory_keys;
mod error;
pub(crate) mod generations;
pub(crate) mod gpus;
pub(crate) mod host_binds;
pub(crate) mod images;
pub(crate) mod inheritance;
mod job_inputs;
mod model_apis;
pub(crate) mod mount_points;
pub(crate) mod mounts;
pub(crate) mod ownership;
mod peers;
pub(crate) mod resolver;
pub(crate) mod retained;
pub(crate) mod secrets;
mod setuid_guard;
pub(crate) mod subpath_guard;
mod sync;
pub(crate) mod volume_files;
pub(crate) mod volume_inventory;
pub(crate) mod volume_setup;
pub(crate) mod volumes;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use prism_downloads::Store;
use prism_fs::entries;
use prism_lifecycle::SavedInstance;
use prism_runtime::{Launch, ServiceLink, Volume};
use prism_spec::{Attachments, ContainerOptions, ImageRef, JobSpec, Project, TASK_DIR};
use prism_types::{Env, Id, JobId, Name};

use crate::Config;
use crate::session::WorkerShared;
use secrets::SecretSource;

pub(crate) use error::{StagingError, cannot, field_error};
pub(crate) use ownership::program_owner;

/// The job or instance whose inputs are staged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StagingOwner<'a> {
    pub id: Id,
    /// The job, sandbox, workload or agent that its model calls count against.
    pub work: Id,
    pub namespace: &'a Name,
}

impl<'a> StagingOwner<'a> {
    pub(crate) fn of_instance(record: &'a SavedInstance) -> Self {
        let agent = record.spec.agent.as_ref().map(|agent| agent.id.0);
        let workload = record.replica.map(|replica| replica.workload.0);
        Self {
            id: record.id.0,
            work: agent.or(workload).unwrap_or(record.id.0),
            namespace: &record.spec.namespace,
        }
    }
}

/// The staged resources that are added to each launch of a job or sandbox.
#[derive(Debug, Default)]
pub(crate) struct StagedInputs {
    /// Set before staging, which moves it into the relay's settings.
    pub ingress: Option<prism_egress::IngressAccess>,
    /// Likewise: the meter's own link to the service network.
    pub meter_link: Option<ServiceLink>,
    pub layers: Vec<PathBuf>,
    pub volumes: Vec<Volume>,
    pub compiled: Vec<bytecode::CompiledMount>,
    pub forbids_setuid: bool,
    pub devices: Vec<PathBuf>,
    pub network: Option<PathBuf>,
    pub service: Option<ServiceLink>,
    pub env: Env,
}

impl StagedInputs {
    fn mount(&mut self, path: impl Into<PathBuf>, at: impl Into<PathBuf>, read_only: bool) {
        self.volumes.push(Volume {
            path: path.into(),
            at: at.into(),
            read_only,
        });
    }

    pub(crate) fn add_to(&self, launch: &mut Launch) {
        launch.layers.extend(self.layers.iter().cloned());
        launch.volumes.extend_from_slice(&self.volumes);
        for mount in &self.compiled {
            mount.apply(&mut launch.volumes);
        }
        launch.forbids_setuid |= self.forbids_setuid;
        launch.devices.extend_from_slice(&self.devices);
        if self.network.is_some() {
            launch.network.clone_from(&self.network);
        }
        launch.service.clone_from(&self.service);
        if let Some(program) = &mut launch.program {
            program.env.extend(self.env.iter());
        }
    }
}

pub(crate) fn store(config: &Config) -> Store {
    Store(config.cache_dir.join("contents"))
}

pub(crate) fn owner_dir(config: &Config, owner: Id) -> PathBuf {
    config.data_dir.join("kept").join(owner.to_string())
}

/// Pulls an image that is pinned by digest, and retains it for `owner`.
pub(crate) fn fetch_image(
    shared: &WorkerShared,
    owner: Id,
    image: &ImageRef,
) -> Result<(), StagingError> {
    let config = &shared.config;
    if let (ImageRef::Named(name), Some(_)) = (image, image.digest()) {
        let pull = || images::pull(shared, name, Some(&owner_dir(config, owner).join("image")));
        // Another node may have credentials for the registry, or a route to it.
        pull()
            .or_else(|e| {
                shared
                    .data_requester
                    .call(prism_protocol::DataRequest::Image(owner))
                    .map_or(Err(e), |_| pull())
            })
            .map_err(field_error(&format!("image {name}")))?;
    }
    Ok(())
}

/// Adds the volumes, devices, secrets and network of any kind of work.
pub(crate) fn stage(
    shared: &WorkerShared,
    owner: StagingOwner<'_>,
    (image, attached, options): (&ImageRef, &Attachments, &ContainerOptions),
    source: SecretSource,
    staged: &mut StagedInputs,
) -> Result<(), StagingError> {
    let config = &shared.config;
    let needs_meter = !attached.model_apis.is_empty();
    if (needs_meter || attached.has_request_rules()) && !shared.runtime.supports_metering() {
        return Err(StagingError::OldRelay);
    }
    volumes::require_volumes_exist(shared, attached).map_err(field_error("volumes"))?;
    volumes::stage(config, attached, staged).map_err(field_error("volumes"))?;
    for name in &attached.devices {
        let files = config
            .offers
            .devices
            .get(name)
            .ok_or_else(|| StagingError::DeviceMissing(name.clone()))?;
        staged.devices.extend_from_slice(files);
    }
    secrets::stage(shared, owner, (image, attached, options), source, staged)
        .map_err(field_error("secrets"))
}

pub(crate) fn stage_job(
    shared: &WorkerShared,
    job: JobId,
    spec: &JobSpec,
    (service, meter_link): (Option<ServiceLink>, Option<ServiceLink>),
) -> Result<StagedInputs, StagingError> {
    let options = ContainerOptions::default();
    let (mut staged, inputs) = (
        StagedInputs::default(),
        (&spec.image, &*spec.attached, &options),
    );
    if !prism_types::is_default(&spec.attached.start) && !shared.runtime.supports_workloads() {
        return Err(StagingError::OldSupervisor);
    }
    fetch_image(shared, job.0, &spec.image)?;
    subpath_guard::admit_job(shared, job, spec).map_err(field_error("volumes"))?;
    let owner = StagingOwner {
        id: job.0,
        work: job.0,
        namespace: &spec.namespace,
    };
    staged.meter_link = meter_link;
    stage(shared, owner, inputs, SecretSource::Leader, &mut staged)?;
    if spec.attached.start.may_change_user() {
        secrets::share_files(&shared.config, job.0).map_err(field_error("secrets"))?;
    }
    stage_trees(shared, job.0, &spec.namespace, &spec.project, &mut staged)?;
    staged.compiled = bytecode::stage_job(shared, job.0, spec, &staged.volumes);
    bucket_inputs::stage(&shared.config, job, spec, &mut staged)?;
    let mounts = job_inputs::stage(shared, job, spec, &mut staged)?;
    if service.is_some() {
        resolver::stage_gateway(&shared.config, job.0, &[], &mut staged)?;
    }
    staged.service = service;
    crate::outputs::save_rule(&shared.config, job, spec, mounts, &staged.layers)
        .map_err(field_error("outputs"))?;
    Ok(staged)
}

/// Fetches uploaded trees, keeps them for their owner and adds their layers and mounts.
pub(crate) fn stage_trees(
    shared: &WorkerShared,
    owner: Id,
    namespace: &Name,
    project: &Project,
    staged: &mut StagedInputs,
) -> Result<(), StagingError> {
    for tree in &project.trees {
        let layer = retain_tree(shared, namespace.as_str(), &tree.sha256, Some(owner))
            .and_then(|held| held.layer())
            .map_err(field_error(&format!("the directory for {}", tree.at)))?;
        match tree.at == TASK_DIR {
            true => staged.layers.push(layer),
            false => staged.mount(layer.join("work"), &tree.at, true),
        }
    }
    Ok(())
}

/// Fetches a tree and retains it for a job or instance.
pub(crate) fn retain_tree(
    shared: &WorkerShared,
    scope: &str,
    sha256: &str,
    owner: Option<Id>,
) -> io::Result<prism_downloads::Tree> {
    let tree = store(&shared.config)
        .scope(scope)?
        .tree(sha256, &shared.data_requester.peers(scope, None))?;
    owner.map_or(Ok(()), |owner| {
        tree.hold(&owner_dir(&shared.config, owner).join("trees"))
    })?;
    Ok(tree)
}

/// A job that writes to a host path is staged too, so that it passes the subpath guard.
pub(crate) fn is_needed(spec: &JobSpec) -> bool {
    spec.needs_staging() || spec.volumes.iter().any(|volume| !volume.read_only)
}

/// Releases a job's resources once it has no tasks on this node.
pub(crate) fn release(shared: &WorkerShared, job: JobId) {
    let config = &shared.config;
    shared.subpaths.release_job(job);
    shared.membership.leave(job.0);
    secrets::remove(config, job.0);
    // The file usually does not exist.
    let _ = std::fs::remove_file(owner_dir(config, job.0).join("image"));
    let _ = std::fs::remove_dir_all(owner_dir(config, job.0).join("bytecode"));
}

/// Deletes the files of removed work. Leftovers are found by a later query to the leader.
pub(crate) fn forget(shared: &WorkerShared, owner: Id) {
    let dir = owner_dir(&shared.config, owner);
    if !dir.exists() {
        return;
    }
    let removed = volumes::remove_owned(shared, owner)
        .and_then(|()| crate::outputs::remove(&shared.config, JobId(owner)))
        .and_then(|()| std::fs::remove_dir_all(dir));
    if let Err(e) = removed {
        tracing::warn!(%owner, error = %e, "could not remove all files of a deleted job or sandbox");
    }
}

/// Lists the owners of stored files. Skips recent ones, because a volume is created before the leader knows its owner.
pub(crate) fn owners(config: &Config) -> impl Iterator<Item = Id> {
    entries(&config.data_dir.join("kept"))
        .filter(|(_, dir)| is_older(dir, Duration::from_secs(600)))
        .filter_map(|(id, _)| id.parse().ok())
}

pub(crate) fn is_older(path: &std::path::Path, than: Duration) -> bool {
    path.metadata()
        .and_then(|meta| meta.modified())
        .is_ok_and(|at| at.elapsed().is_ok_and(|age| age > than))
}

/// Handles the leader's response about an owner. A leader restored from a backup does not know
/// recent work, so the data of unknown owners stays for a week.
pub(crate) fn on_owner_status(shared: &WorkerShared, owner: Id, is_known: bool) {
    const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600);
    let dir = owner_dir(&shared.config, owner);
    let marker = dir.join("unknown");
    let has_data = || {
        dir.join("files").exists()
            || shared.config.offers.bucket.is_some()
            || volumes::has_written(&shared.config, owner)
    };
    if is_known || !dir.exists() {
        // The file usually does not exist.
        let _ = std::fs::remove_file(marker);
    } else if !has_data() || is_older(&marker, WEEK) {
        forget(shared, owner);
    } else if std::fs::File::create_new(marker).is_ok() {
        tracing::warn!(%owner, "the leader has no record of this job or sandbox; keeping its outputs and volumes for a week");
    }
}
