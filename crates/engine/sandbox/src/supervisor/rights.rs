//! Checks the privileges needed for sandboxes before entering a namespace, which cannot be undone.

use std::fs::File;
use std::io;
use std::path::Path;

use prism_sys::mounts;
use prism_sys::process::{self, Fork, SingleThread};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::thread::CapabilitySet;

/// Whether a supervisor started by this process stays in the host's user namespace.
pub fn is_full_root() -> bool {
    crate::slots::own_ids().0 == 0 && crate::subids::has_all() && has_capabilities()
}

/// Whether root has the powers to make sandboxes with the machine's own ids. With only some, as in a container that was given
/// `SYS_ADMIN`, it gets all of them in a user namespace, as an account does.
pub fn has_capabilities() -> bool {
    let needed = CapabilitySet::SYS_ADMIN
        | CapabilitySet::NET_ADMIN
        | CapabilitySet::CHOWN
        | CapabilitySet::DAC_OVERRIDE
        | CapabilitySet::FOWNER
        | CapabilitySet::SETGID
        | CapabilitySet::SETUID
        | CapabilitySet::SYS_CHROOT;
    rustix::thread::capabilities(None).is_ok_and(|own| own.effective.contains(needed))
}

/// Whether this is root, who may read, remove and give away the files of any user: a container may have taken that from it.
pub fn has_powers_over_files() -> bool {
    let needed = CapabilitySet::CHOWN | CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
    rustix::process::geteuid().is_root()
        && rustix::thread::capabilities(None).is_ok_and(|own| own.effective.contains(needed))
}

/// Whether files beneath a directory take a key of this login, which a supervisor of sandboxes gives up.
pub fn takes_login_key(proof: SingleThread, dir: &Path) -> bool {
    /// `FS_ENCRYPT_FL`.
    const ENCRYPTED: u32 = 0x800;
    let Some(dir) = dir.ancestors().find_map(|dir| File::open(dir).ok()) else {
        return false;
    };
    if !rustix::fs::ioctl_getflags(&dir).is_ok_and(|flags| flags.bits() & ENCRYPTED != 0) {
        return false;
    }
    match process::fork(proof, 0, None) {
        Ok(Fork::Child) => {
            let _ = process::new_session_keyring();
            let made = rustix::fs::openat(&dir, ".", OFlags::TMPFILE | OFlags::WRONLY, Mode::RUSR);
            process::exit(i32::from(made.err() == Some(Errno::NOKEY)))
        }
        Ok(Fork::Parent(pid)) => {
            matches!(process::reap(Some(pid), true), Ok(Some(ended)) if ended.status != 0)
        }
        Err(_) => false,
    }
}

/// Why nothing can be mounted in new namespaces of these kinds, if they can be made: AppArmor and filters of system calls allow the
/// one and forbid the other.
pub fn refused_mounts(proof: SingleThread, kinds: i32) -> Option<String> {
    const STEPS: [&str; 2] = ["mount in a new namespace", "change the root (pivot_root)"];
    let is_refused =
        |done: io::Result<()>| done.is_err_and(|e| e.kind() == io::ErrorKind::PermissionDenied);
    match process::fork(proof, 0, None).ok()? {
        Fork::Child => {
            let slave = libc::MS_REC | libc::MS_SLAVE;
            let step = if process::unshare(proof, kinds).is_err() {
                0
            } else if is_refused(mounts::mount("none", Path::new("/"), "none", slave, "")) {
                1
            } else if is_refused(mounts::pivot_here()) {
                // Where it is allowed, the kernel says that this is the root already.
                2
            } else {
                0
            };
            process::exit(step)
        }
        Fork::Parent(pid) => {
            let ended = process::reap(Some(pid), true).ok()??;
            let step = usize::try_from(libc::WEXITSTATUS(ended.status)).ok()?;
            Some(format!(
                "{}: not permitted here",
                STEPS.get(step.checked_sub(1)?)?
            ))
        }
    }
}
