//! Decides how the host's files reach a guest: small read-only files are copied, and the rest is
//! shared. The jail mounts each under a numbered name, never at the user's path.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use prism_jail::{Jail, MOUNTS};
use prism_runtime::{Image, Launch, Scratch, Volume};
use prism_spec::TASK_DIR;
use prism_types::agent::{SOCKET_DIR, SOCKET_NAME};
use prism_vm_protocol::guest::{GuestMount, MountSource, RootLayer, SharePath};
use prism_vm_protocol::machine::Share;
use prism_vm_protocol::shim::{CopiedMount, DirectoryCopy, GuestConfig};

/// The tag and jail directory of the share that holds all volumes and uploads.
const SHARED: &str = "shared";
/// Copies take up the guest's memory.
const MAX_COPIED_BYTES: u64 = 8 << 20;

/// A launch's volumes, by the way they reach the guest.
pub(crate) struct MountPlan<'a> {
    launch: &'a Launch,
    is_agent: bool,
    copied: Vec<&'a Volume>,
    shared: Vec<&'a Volume>,
    /// The layers with files for `/work`.
    pub(crate) uploads: Vec<PathBuf>,
    /// Prism's own small layers, such as the CA bundle. A share would rule out a memory snapshot.
    copied_layers: Vec<PathBuf>,
}

/// The parts of a guest's description that mounts add to.
pub(crate) struct GuestLayout {
    pub(crate) jail: Jail,
    pub(crate) guest: GuestConfig,
    pub(crate) shares: Vec<Share>,
    /// Layers under the jail's own `/work`.
    pub(crate) work_layers: Vec<PathBuf>,
}

/// The size of a file that can be copied. Copies belong to root, so a file for another user cannot.
fn copyable_size(volume: &Volume) -> Option<u64> {
    let meta = volume.path.metadata().ok()?;
    let own_ids = (
        rustix::process::geteuid().as_raw(),
        rustix::process::getegid().as_raw(),
    );
    let keeps_access = (meta.uid(), meta.gid()) == own_ids || meta.mode() & 0o004 != 0;
    (volume.read_only && meta.is_file() && keeps_access).then_some(meta.len())
}

impl<'a> MountPlan<'a> {
    pub(crate) fn new(launch: &'a Launch, is_agent: bool) -> Self {
        let mut budget = MAX_COPIED_BYTES;
        let (copied, shared) = launch.volumes.iter().partition(|volume| {
            let size = copyable_size(volume).filter(|size| *size <= budget);
            budget -= size.unwrap_or(0);
            size.is_some()
        });
        let layers = launch.layers.iter().cloned();
        let (uploads, copied_layers) =
            layers.partition(|layer| layer.join("work").symlink_metadata().is_ok());
        Self {
            launch,
            is_agent,
            copied,
            shared,
            uploads,
            copied_layers,
        }
    }

    /// Describes the first thing that only virtiofs can provide.
    pub(crate) fn required_share(&self) -> Option<String> {
        match self.launch.image {
            _ if self.is_agent => Some("an agent's directory".to_owned()),
            Image::Host => Some("`image: host`".to_owned()),
            Image::OverHost(_) => Some("an image that is built on `host`".to_owned()),
            Image::Layers(_) => Some(format!(
                "the volume at {}",
                self.shared.first()?.at.display()
            )),
        }
    }

    /// Whether virtiofs would avoid copying uploads or outputs.
    pub(crate) fn prefers_shares(&self) -> bool {
        !self.uploads.is_empty() || self.has_outputs()
    }

    /// Whether the worker reads the jail's `/work` after the exit.
    pub(crate) fn has_outputs(&self) -> bool {
        let is_hidden = self
            .shared
            .iter()
            .any(|volume| volume.at == Path::new(TASK_DIR));
        !self.launch.is_instance()
            && matches!(self.launch.scratch, Scratch::Disk { .. })
            && !is_hidden
    }

    /// Adds the mounts. Without `virtiofs`, the caller must provide the uploads as a disk.
    pub(crate) fn apply(&self, layout: &mut GuestLayout, virtiofs: bool) {
        if self.launch.image.has_host_base() {
            layout.share_host_programs();
        }
        self.add_work(layout, virtiofs);
        for (index, layer) in self.copied_layers.iter().enumerate() {
            let source = layout.jail.mount(layer, &format!("layers/{index}"), true);
            layout.guest.copied_layers.push(source);
        }
        for (index, volume) in self.copied.iter().enumerate() {
            let source = layout
                .jail
                .mount(&volume.path, &format!("copied/{index}"), true);
            self.guard_subpath(layout, volume, &source);
            layout.guest.copied_mounts.push(CopiedMount {
                source,
                at: volume.at.clone(),
                read_only: true,
            });
        }
        layout.guest.setup.is_agent = self.is_agent;
        for volume in &self.shared {
            // A socket does not work across virtiofs, so the shim forwards its connections.
            if self.is_agent && volume.at == Path::new(SOCKET_DIR) {
                let dir = layout.jail.mount(&volume.path, "agent-socket", true);
                layout.guest.agent_socket = Some(dir.join(SOCKET_NAME));
                continue;
            }
            let (in_jail, source) = layout.share_host_path(&volume.path, volume.read_only);
            self.guard_subpath(layout, volume, &in_jail);
            layout.mount(&volume.at, source, volume.read_only);
        }
    }

    fn guard_subpath(&self, layout: &mut GuestLayout, volume: &Volume, in_jail: &Path) {
        if self
            .launch
            .container()
            .is_some_and(|it| it.subpath_mounts.contains(&volume.at))
        {
            layout.jail.subpath_mounts.push(in_jail.to_owned());
        }
    }

    /// The supervisor writes a task's inline files to the jail's `/work`.
    fn add_work(&self, layout: &mut GuestLayout, virtiofs: bool) {
        // A user other than root cannot own a mounted `/work`, so its outputs are copied.
        if self.is_agent || (virtiofs && self.has_outputs() && !self.launch.selects_user()) {
            // The jail's overlay separates outputs from uploads, and keeps them if the guest is killed.
            layout.work_layers.clone_from(&self.uploads);
            let source = layout.share_jail_dir("work", TASK_DIR.into());
            return layout.mount(TASK_DIR.as_ref(), source, false);
        }
        for layer in self.uploads.iter().filter(|_| virtiofs) {
            let (_, source) = layout.share_host_path(layer, true);
            layout.guest.setup.layers.push(RootLayer::Share(source));
        }
        let work = || DirectoryCopy {
            host: TASK_DIR.into(),
            guest: TASK_DIR.to_owned(),
        };
        layout
            .guest
            .copy_in
            .extend((!self.launch.files.is_empty()).then(work));
        layout.guest.copy_out.extend(self.has_outputs().then(work));
    }
}

impl GuestLayout {
    fn mount(&mut self, at: &Path, source: SharePath, read_only: bool) {
        self.guest.setup.mounts.push(GuestMount {
            at: at.to_owned(),
            source: MountSource::Share(source),
            read_only,
        });
    }

    fn share_jail_dir(&mut self, tag: &str, path: PathBuf) -> SharePath {
        if self.shares.iter().all(|share| share.tag != tag) {
            self.shares.push(Share {
                tag: tag.to_owned(),
                path,
            });
        }
        SharePath {
            tag: tag.to_owned(),
            path: PathBuf::new(),
        }
    }

    /// Returns the path in the jail and in the share.
    fn share_host_path(&mut self, path: &Path, read_only: bool) -> (PathBuf, SharePath) {
        let name = self.jail.volumes.len().to_string();
        let in_jail = self
            .jail
            .mount(path, &format!("{SHARED}/{name}"), read_only);
        let root = self.share_jail_dir(SHARED, Path::new(MOUNTS).join(SHARED));
        (
            in_jail,
            SharePath {
                path: name.into(),
                ..root
            },
        )
    }

    fn share_host_programs(&mut self) {
        for name in prism_sandbox::host_dirs() {
            let path = Path::new("/").join(name);
            let source = match name {
                // Unlike the host's, the jail's `/usr` hides a data directory inside it.
                "usr" => self.share_jail_dir(name, path.clone()),
                _ => self.share_host_path(&path, true).1,
            };
            self.mount(&path, source, true);
        }
    }
}
