//! Inspects and prepares the host paths behind the relative binds of stacks.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use prism_protocol::{BindCall, DataAnswer, PathStatus};
use prism_spec::{BIND_ANNOTATION, InstanceSpec, NamedVolume};
use rustix::fs::{Access, CWD, Mode, OFlags, ResolveFlags, access, openat2};

use super::ownership::{FileOwner, SANDBOX_IDS};
use super::volume_setup::SetupTask;
use crate::session::WorkerShared;

/// File systems without ID-mapped mounts: NFS, CIFS, SMB2, FUSE, overlayfs, 9P, vboxsf and eCryptfs.
const UNMAPPED_FILE_SYSTEMS: [u32; 8] = [
    0x6969,
    0xff53_4d42,
    0xfe53_4d42,
    0x6573_5546,
    0x794c_7630,
    0x0102_1997,
    0x786f_4256,
    0xf15f,
];

pub(crate) fn answer(shared: &WorkerShared, call: BindCall) -> io::Result<DataAnswer> {
    let config = &shared.config;
    let paths = match call {
        BindCall::Preview {
            namespace,
            volume,
            tree,
            sandboxed,
        } => {
            let dir = super::volumes::dir(config, &NamedVolume::key(&namespace, &volume, None))?;
            let users = shared.runtime.users().filter(|_| sandboxed);
            let task = SetupTask::Preview {
                namespace: namespace.to_string(),
                tree,
            };
            return task
                .run(&dir, &super::store(config), users.as_deref())
                .map(DataAnswer::Skipped);
        }
        _ if !config.allow_plain => {
            return Err(io::Error::other(
                "this node does not mount host directories without --allow-plain",
            ));
        }
        BindCall::Inspect(paths) => paths,
        BindCall::Create(paths) => {
            for path in &paths {
                create(Path::new(path))
                    .map_err(|e| io::Error::other(format!("cannot create {path}: {e}")))?;
            }
            paths
        }
    };
    Ok(DataAnswer::Paths(
        paths.iter().map(|path| inspect(Path::new(path))).collect(),
    ))
}

/// The mode is that of Compose, whatever the daemon's umask.
fn create(path: &Path) -> io::Result<()> {
    let missing = Vec::from_iter(path.ancestors().take_while(|it| !it.exists()));
    for directory in missing.into_iter().rev() {
        fs::create_dir(directory)?;
        open_directory(directory)?.set_permissions(fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Follows no links, because a service that mounts a parent can replace any part of the path.
fn open_directory(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?.into())
}

fn inspect(path: &Path) -> PathStatus {
    let meta = match path.metadata() {
        Ok(meta) => meta,
        Err(e) => {
            return PathStatus {
                missing: e.kind() == ErrorKind::NotFound,
                ..PathStatus::default()
            };
        }
    };
    let may_write = |path: &Path| access(path, Access::WRITE_OK).is_ok();
    // A database's directory belongs to a user of the container, and is closed to this account.
    let is_in_own_directory = |parent: &Path| {
        may_write(parent) && parent.metadata().is_ok_and(|it| it.mode() & 0o1000 == 0)
    };
    let lacks_mapping = rustix::fs::statfs(path)
        .is_ok_and(|it| UNMAPPED_FILE_SYSTEMS.contains(&(it.f_type as u32)));
    PathStatus {
        missing: false,
        identity: prism_content::path_identity(path).ok(),
        inode: meta.is_dir().then(|| meta.ino()),
        readable: access(path, Access::READ_OK).is_ok(),
        writable: may_write(path) || path.parent().is_some_and(is_in_own_directory),
        unmapped: rustix::process::geteuid().is_root()
            && (lacks_mapping || meta.uid().max(meta.gid()) >= SANDBOX_IDS),
    }
}

/// Gives the instance's unused bind directories to its user, as for a new volume.
pub(crate) fn prepare(shared: &WorkerShared, spec: &InstanceSpec) -> Result<(), String> {
    if spec.service.stack.is_none() || !shared.config.allow_plain {
        return Ok(());
    }
    for bind in spec.attached.paths.iter().filter(|bind| !bind.read_only) {
        let path = Path::new(&bind.path);
        if spec
            .annotations
            .contains_key(&format!("{BIND_ANNOTATION}{}", bind.at))
            && open_unused(path).is_some()
        {
            let users = shared.runtime.users().filter(|_| spec.needs_isolation());
            SetupTask::Claim(FileOwner::of_program(shared, spec))
                .run(path, &super::store(&shared.config), users.as_deref())
                .map_err(|e| format!("cannot prepare {} for {}: {e}", bind.path, bind.at))?;
        }
    }
    Ok(())
}

/// Opens a directory if it is empty and belongs to the daemon's account.
fn open_unused(path: &Path) -> Option<File> {
    let directory = open_directory(path).ok()?;
    let is_own = directory.metadata().ok()?.uid() == rustix::process::geteuid().as_raw();
    (is_own && fs::read_dir(path).ok()?.next().is_none()).then_some(directory)
}

pub(super) fn claim(path: &Path, user: FileOwner) -> io::Result<()> {
    let Some(directory) = open_unused(path) else {
        return Ok(());
    };
    let meta = directory.metadata()?;
    match user {
        FileOwner::Daemon => Ok(()),
        FileOwner::Ids(uid, _) if uid == meta.uid() => Ok(()),
        user => user.apply(&directory, meta.mode()),
    }
}
