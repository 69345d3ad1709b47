//! Mount operations by path and descriptor, for processes with their own mount namespace.

use std::ffi::{CString, OsString};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use crate::{check, check_long, path_text};

/// `mount(2)`: `flags` are `MS_*`.
///
/// # Errors
/// The kernel's.
pub fn mount(
    source: &str,
    target: &Path,
    kind: &str,
    flags: libc::c_ulong,
    data: &str,
) -> io::Result<()> {
    let (source, kind, data) = (
        CString::new(source)?,
        CString::new(kind)?,
        CString::new(data)?,
    );
    let target = path_text(target)?;
    // SAFETY: four NUL-terminated texts that live across the call; every file system we name takes text as data.
    check(unsafe {
        libc::mount(
            source.as_ptr(),
            target.as_ptr(),
            kind.as_ptr(),
            flags,
            data.as_ptr().cast(),
        )
    })
    .map(drop)
}

/// Makes this directory the root and leaves the old root mounted over it, for [`unmount_here`].
///
/// # Errors
/// The kernel's.
pub fn pivot_here() -> io::Result<()> {
    // SAFETY: two NUL-terminated literals.
    check_long(unsafe { libc::syscall(libc::SYS_pivot_root, c".".as_ptr(), c".".as_ptr()) })
        .map(drop)
}

/// Detaches what is mounted on this directory, with everything beneath.
///
/// # Errors
/// The kernel's.
pub fn unmount_here() -> io::Result<()> {
    // SAFETY: a NUL-terminated literal.
    check(unsafe { libc::umount2(c".".as_ptr(), libc::MNT_DETACH) }).map(drop)
}

const AT_RECURSIVE: libc::c_uint = 0x8000;

/// Detaches what is mounted at `path`, with everything beneath.
///
/// # Errors
/// The kernel's.
pub fn unmount(path: &Path) -> io::Result<()> {
    let path = path_text(path)?;
    // SAFETY: a NUL-terminated text.
    check(unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH) }).map(drop)
}

/// Makes this directory, which must be a mount of its own, cover the root of the mount namespace, and the root of this process.
///
/// # Errors
/// The kernel's.
pub fn cover_root_with_here() -> io::Result<()> {
    mount(".", Path::new("/"), "", libc::MS_MOVE, "")?;
    // SAFETY: NUL-terminated literals.
    check(unsafe { libc::chroot(c".".as_ptr()) })?;
    // SAFETY: as above.
    check(unsafe { libc::chdir(c"/".as_ptr()) }).map(drop)
}

/// A detached copy of a mount, on its way to another place.
#[derive(Debug)]
pub struct DetachedMount {
    fd: OwnedFd,
    deep: bool,
    /// Whether it is cut off from what is mounted and unmounted where it was copied.
    apart: bool,
    /// What [`DetachedMount::attach`] has still to restrict: whether it is to be read-only.
    pending: Option<bool>,
}

/// A detached private copy of the mount at `path`, with what is mounted beneath it if `deep`.
///
/// # Errors
/// The kernel's.
pub fn clone_tree(path: &Path, deep: bool) -> io::Result<DetachedMount> {
    let path = path_text(path)?;
    let flags =
        libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | if deep { AT_RECURSIVE } else { 0 };
    // SAFETY: a NUL-terminated text.
    let fd = check_long(unsafe {
        libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags)
    })?;
    let fd = i32::try_from(fd).map_err(io::Error::other)?;
    Ok(DetachedMount {
        // SAFETY: the kernel just gave us this descriptor.
        fd: unsafe { OwnedFd::from_raw_fd(fd) },
        deep,
        apart: false,
        pending: None,
    })
}

/// Like [`clone_tree`], for an open file or directory.
///
/// # Errors
/// The kernel's.
pub fn clone_opened(source: BorrowedFd<'_>, deep: bool) -> io::Result<DetachedMount> {
    use rustix::mount::{OpenTreeFlags, open_tree};
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    flags.set(OpenTreeFlags::AT_RECURSIVE, deep);
    Ok(DetachedMount {
        fd: open_tree(source, "", flags)?,
        deep,
        apart: false,
        pending: None,
    })
}

#[repr(C)]
struct MountAttr {
    set: u64,
    clear: u64,
    propagation: u64,
    userns: u64,
}

const ATTR_RDONLY: u64 = 1;
const ATTR_NOSUID: u64 = 2;
const ATTR_NODEV: u64 = 4;
const ATTR_IDMAP: u64 = 0x0010_0000;

impl DetachedMount {
    /// Restricts it and what is mounted beneath it: no set-user-id, no devices, optionally read-only, optionally seen through a
    /// user namespace's ids. Before Linux 5.12 that is done as soon as it is attached.
    ///
    /// # Errors
    /// EINVAL where the file system cannot be mapped, ENOSYS where this kernel maps none.
    pub fn restrict(&mut self, read_only: bool, ids: Option<BorrowedFd<'_>>) -> io::Result<()> {
        let attr = MountAttr {
            set: ATTR_NOSUID
                | ATTR_NODEV
                | if read_only { ATTR_RDONLY } else { 0 }
                | if ids.is_some() { ATTR_IDMAP } else { 0 },
            clear: 0,
            propagation: libc::MS_PRIVATE,
            userns: ids.map_or(0, |fd| fd.as_raw_fd() as u64),
        };
        // SAFETY: an empty NUL-terminated text and a record of the size that is passed with it.
        let done = check_long(unsafe {
            libc::syscall(
                libc::SYS_mount_setattr,
                self.fd.as_raw_fd(),
                c"".as_ptr(),
                libc::AT_EMPTY_PATH.cast_unsigned() | AT_RECURSIVE,
                &raw const attr,
                std::mem::size_of::<MountAttr>(),
            )
        });
        match done {
            Err(e) if e.raw_os_error() == Some(libc::ENOSYS) && ids.is_none() => {
                self.pending = Some(read_only);
                Ok(())
            }
            done => {
                self.apart = done.is_ok();
                done.map(drop)
            }
        }
    }

    /// Mounts it at `target`.
    ///
    /// # Errors
    /// The kernel's; it may be mounted then, but not restricted.
    pub fn attach(&self, target: &Path) -> io::Result<()> {
        let text = path_text(target)?;
        // SAFETY: NUL-terminated texts; MOVE_MOUNT_F_EMPTY_PATH (4) makes the descriptor itself the source.
        check_long(unsafe {
            libc::syscall(
                libc::SYS_move_mount,
                self.fd.as_raw_fd(),
                c"".as_ptr(),
                libc::AT_FDCWD,
                text.as_ptr(),
                4,
            )
        })?;
        if !self.apart {
            let deep = if self.deep { libc::MS_REC } else { 0 };
            mount("none", target, "none", libc::MS_PRIVATE | deep, "")?;
        }
        let Some(read_only) = self.pending else {
            return Ok(());
        };
        remount(target, read_only)?;
        let beneath = if self.deep {
            beneath(target)?
        } else {
            Vec::new()
        };
        beneath.iter().try_for_each(|at| remount(at, read_only))
    }
}

/// Restricts one mount, the older way.
fn remount(at: &Path, read_only: bool) -> io::Result<()> {
    let now = rustix::fs::statvfs(at)?.f_flag;
    // What is set already may be locked, and must be said again. These have the same values in both places.
    let kept =
        now.bits() & (libc::MS_NOEXEC | libc::MS_RDONLY | libc::MS_NOATIME | libc::MS_NODIRATIME);
    let wanted = libc::MS_NOSUID | libc::MS_NODEV | if read_only { libc::MS_RDONLY } else { 0 };
    let flags = libc::MS_REMOUNT | libc::MS_BIND | kept | wanted;
    mount("none", at, "none", flags, "")
}

/// Where something is mounted beneath a path of this namespace.
///
/// # Errors
/// When the path or the table of mounts is not there.
pub fn beneath(target: &Path) -> io::Result<Vec<PathBuf>> {
    let top = std::fs::canonicalize(target)?;
    // In a root that is being built, the one for its programs may be there already, and nowhere else.
    let mut roots: Vec<&Path> = top.ancestors().skip(1).collect();
    roots.reverse();
    let tables = roots.iter().map(|root| root.join("proc/self/mountinfo"));
    let table = tables
        .into_iter()
        .find_map(|table| std::fs::read(table).ok())
        .ok_or(io::ErrorKind::NotFound)?;
    let points = table
        .split(|b| *b == b'\n')
        .filter_map(|line| line.split(|b| *b == b' ').nth(4));
    let paths = points.map(|point| PathBuf::from(OsString::from_vec(unescaped(point))));
    Ok(paths
        .filter(|at| *at != top && at.starts_with(&top))
        .collect())
}

/// A path as the kernel's tables have it: blanks and backslashes are three octal digits.
fn unescaped(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((first, more)) = rest.split_first() {
        let digits = more
            .get(..3)
            .filter(|d| *first == b'\\' && d.iter().all(|d| (b'0'..b'8').contains(d)));
        let (byte, used) = match digits {
            Some(d) => (
                d.iter()
                    .fold(0u8, |n, d| n.wrapping_mul(8).wrapping_add(d - b'0')),
                4,
            ),
            None => (*first, 1),
        };
        out.push(byte);
        rest = &rest[used..];
    }
    out
}

/// Sets the host name of this uts namespace.
///
/// # Errors
/// The kernel's.
pub fn set_hostname(name: &str) -> io::Result<()> {
    // SAFETY: pointer and length of one live text.
    check(unsafe { libc::sethostname(name.as_ptr().cast(), name.len()) }).map(drop)
}

/// Brings the loopback interface of this network namespace up.
///
/// # Errors
/// The kernel's.
pub fn loopback_up() -> io::Result<()> {
    // SAFETY: no memory is passed.
    let fd =
        check(unsafe { libc::socket(libc::AF_INET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0) })?;
    // SAFETY: the kernel just gave us this descriptor.
    let socket = unsafe { OwnedFd::from_raw_fd(fd) };
    // SAFETY: ifreq is plain data.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(*b"lo") {
        *to = from.cast_signed();
    }
    request.ifr_ifru.ifru_flags = i16::try_from(libc::IFF_UP).expect("a low bit");
    // SAFETY: SIOCSIFFLAGS reads an ifreq, which this is.
    check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &raw const request) })
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::unescaped;

    #[test]
    fn names_of_mounts_are_read_as_they_are() {
        for (table, name) in [
            (&b"/usr/a\\040b"[..], &b"/usr/a b"[..]),
            (b"/x\\134", b"/x\\"),
            (b"/plain", b"/plain"),
            (b"/end\\04", b"/end\\04"),
        ] {
            assert_eq!(unescaped(table), name);
        }
    }
}
