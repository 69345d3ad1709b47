//! Converts the launch request of a sandbox to a guest's files and the request for its jail. Blocking.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use prism_driver::{DriverError, DriverResult};
use prism_egress::copy_authority;
use prism_jail::{Jail, RunDir, failed_to};
use prism_runtime::{Image, Launch, Runtime, Scratch};
use prism_spec::MonitorChoice;
use prism_types::{Bytes, GRACE, Millis, Resources, grace_of};
use prism_vm_protocol::machine::{Disk, MonitorKind};
use prism_vm_protocol::shim::ShimConfig;

use crate::boot::{BootCache, GuestDevices, MIN_DISK_BYTES};
use crate::machine::{base_layout, build_machine, select_machine};
use crate::mounts::MountPlan;
use crate::profile::MachineProfile;
use crate::snapshot::{BootFiles, SavedMemory};
use crate::support::{ProbeCache, has_virtiofs};
use crate::{MicroVmConfig, MicroVmSupport, host_image};

/// A guest's settings besides those of its [`Launch`].
pub(crate) struct GuestOptions {
    /// A guest needs a size even where a container would be unlimited.
    pub(crate) resources: Resources,
    pub(crate) monitor: Option<MonitorChoice>,
    pub(crate) grace: Millis,
    /// See [`MachineProfile::image`].
    pub(crate) image: String,
    pub(crate) restore: Option<SavedMemory>,
    /// Whether the guest runs a durable agent.
    pub(crate) is_agent: bool,
}

/// Prepares the guests of instances and tasks.
pub(crate) struct GuestFactory {
    pub(crate) config: MicroVmConfig,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) cache: BootCache,
    probed: ProbeCache,
}

/// The guest's writable disk. The jail mounts only this file, so it cannot replace it with a link.
pub(crate) fn disk_path(dir: &RunDir) -> PathBuf {
    dir.private().join("disk.ext4")
}

/// The size of a launch's disk, in whole MiB.
pub(crate) fn disk_size(launch: &Launch) -> Bytes {
    let (Scratch::Memory { bytes } | Scratch::Disk { bytes, .. }) = launch.scratch;
    match bytes.0 {
        0 => Scratch::DEFAULT_DISK,
        bytes => Bytes::mib(bytes.max(MIN_DISK_BYTES) >> 20),
    }
}

impl GuestFactory {
    pub(crate) fn new(config: MicroVmConfig, runtime: Arc<dyn Runtime>) -> Self {
        Self {
            cache: BootCache::new(config.cache_dir.clone()),
            config,
            runtime,
            probed: ProbeCache::default(),
        }
    }

    pub(crate) fn support(&self) -> Result<Arc<MicroVmSupport>, String> {
        let support = self.probed.get(&self.config)?;
        if !self.runtime.supports_workloads() {
            return Err("this node's supervisor is too old for microVMs; restart prismd while the node is idle".to_owned());
        }
        Ok(support)
    }

    pub(crate) fn create_disk(&self, dir: &RunDir, size: Bytes) -> DriverResult<()> {
        self.cache
            .empty_disk(&disk_path(dir), size.0)
            .map_err(failed_to("create the guest's disk"))
    }

    pub(crate) fn prepare_task(&self, launch: &Launch, dir: &RunDir) -> DriverResult<Launch> {
        let options = GuestOptions {
            resources: Resources {
                cpu: launch.limits.cpu,
                memory: launch.limits.memory,
                ..Resources::default()
            },
            monitor: None,
            grace: launch
                .program
                .as_ref()
                .map_or(GRACE, |program| grace_of(&program.env)),
            image: String::new(),
            restore: None,
            is_agent: false,
        };
        let jail = self.prepare(launch, dir, &options)?;
        self.create_disk(dir, disk_size(launch))?;
        Ok(jail)
    }

    /// Writes everything but the disk, and returns the jail's request.
    pub(crate) fn prepare(
        &self,
        launch: &Launch,
        dir: &RunDir,
        options: &GuestOptions,
    ) -> DriverResult<Launch> {
        let support = self.support().map_err(DriverError::Unsupported)?;
        check_launch(launch, options)?;
        let mounts = MountPlan::new(launch, options.is_agent);
        let (monitor, profile) = select_machine(&self.config, &support, launch, &mounts, options)?;
        let failed = failed_to("prepare the guest");
        let mut files = match &options.restore {
            Some(saved) => saved.files_for(&profile)?,
            None => self
                .boot_files(&support, launch, &mounts.uploads, &profile)
                .map_err(failed)?,
        };
        if launch.is_instance() {
            // A snapshot needs these very files, even if the cache has been cleaned by then.
            files = files.link_into(&BootFiles::dir_of(dir)).map_err(failed)?;
            profile.write(dir.private()).map_err(failed)?;
            keep_authority(launch, dir, options).map_err(failed)?;
        }
        let Resources { cpu, memory, .. } = options.resources;
        let mut layout = base_layout(
            Jail::new(&support.helper, monitor, dir, cpu, memory),
            launch,
            &profile,
        );
        layout.guest.skip_reseed = self.config.skip_reseed;
        mounts.apply(&mut layout, has_virtiofs(monitor.kind));
        check_work_layers(&layout.work_layers).map_err(failed)?;
        let disk = Disk {
            durable: launch.is_instance(),
            ..Disk::raw(layout.jail.mount(&disk_path(dir), "disk", false), false)
        };
        dir.write_config(&ShimConfig {
            monitor: monitor.kind,
            monitor_path: layout.jail.monitor_path(),
            machine: build_machine(&mut layout, &profile, &files, disk).map_err(failed)?,
            restore: files
                .memory
                .map(|saved| layout.jail.mount(&saved, "memory", true)),
            grace_ms: options.grace.0,
            guest: Some(layout.guest),
        })?;
        let mut jail = layout.jail.launch(
            launch.id.clone(),
            &launch.logs,
            launch.limits.log_bytes,
            options.grace,
        );
        if let (Some(outer), Some(inner)) = (&mut jail.workload, &launch.workload) {
            outer.relations.clone_from(&inner.relations);
        }
        jail.limits.timeout = launch.limits.timeout;
        if let Some(dir) = jail_scratch(launch, dir, options) {
            let bytes = disk_size(launch);
            jail.scratch = Scratch::Disk { dir, bytes };
        }
        Ok(Launch {
            layers: layout.work_layers,
            files: launch.files.clone(),
            network: launch.network.clone(),
            service: launch.service.clone(),
            lanes: launch.lanes,
            forbids_setuid: launch.forbids_setuid,
            lease: launch.lease,
            ..jail
        })
    }

    fn boot_files(
        &self,
        support: &MicroVmSupport,
        launch: &Launch,
        uploads: &[PathBuf],
        profile: &MachineProfile,
    ) -> io::Result<BootFiles> {
        let devices = GuestDevices {
            pci: profile.monitor == MonitorKind::CloudHypervisor,
            vsock: profile.monitor != MonitorKind::Qemu,
            network: profile.network,
            virtiofs: profile.shared.is_some(),
        };
        let users = self.runtime.user_namespace();
        let image = |layers: &[PathBuf]| self.cache.root_image(layers, users.as_deref());
        let needs_upload_disk = !uploads.is_empty() && !has_virtiofs(profile.monitor);
        Ok(BootFiles {
            kernel: self.cache.kernel(&support.kernel)?,
            initramfs: self
                .cache
                .initramfs(&support.kernel, &support.helper, devices)?,
            root: match &launch.image {
                Image::Layers(layers) => image(layers)?,
                Image::Host | Image::OverHost(_) => {
                    let mut layers = launch.image.layers().to_vec();
                    layers.push(host_image::layer(&self.config.cache_dir.join("host"))?);
                    image(&layers)?
                }
            },
            uploads: needs_upload_disk.then(|| image(uploads)).transpose()?,
            memory: None,
        })
    }
}

fn check_launch(launch: &Launch, options: &GuestOptions) -> DriverResult<()> {
    match launch.devices.first() {
        Some(device) => Err(DriverError::Unsupported(format!(
            "a microVM cannot use {}; remove `devices` and `gpu`",
            device.display()
        ))),
        None if options.is_agent => crate::agents::check_image(launch),
        None => Ok(()),
    }
}

/// Gives the relay of a restored guest the certificate authority that its programs trust, and keeps
/// the relay's authority for this guest's own snapshots.
fn keep_authority(launch: &Launch, dir: &RunDir, options: &GuestOptions) -> io::Result<()> {
    let Some(relay_dir) = &launch.network else {
        return Ok(());
    };
    if let Some(saved) = &options.restore {
        copy_authority(&saved.dir, relay_dir)?;
    }
    copy_authority(relay_dir, &BootFiles::dir_of(dir))
}

/// Where the jail keeps its `/work`, if the worker reads that.
fn jail_scratch(launch: &Launch, dir: &RunDir, options: &GuestOptions) -> Option<PathBuf> {
    match &launch.scratch {
        _ if options.is_agent => Some(crate::agents::scratch_dir(dir)),
        Scratch::Disk { dir, .. } if !launch.is_instance() => Some(dir.clone()),
        _ => None,
    }
}

/// Layers in the jail must not be able to replace its programs or their settings.
fn check_work_layers(layers: &[PathBuf]) -> io::Result<()> {
    for layer in layers {
        for entry in fs::read_dir(layer)? {
            let entry = entry?;
            if entry.file_name() != "work" {
                return Err(io::Error::other(format!(
                    "the upload {} is outside /work",
                    entry.path().display()
                )));
            }
        }
    }
    Ok(())
}
