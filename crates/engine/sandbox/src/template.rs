//! Builds the mount namespace that every sandbox copies: a small read-only root, the host's `/usr`
//! and `/dev`. It excludes the rest of the host's tree, is invisible to the host and disappears
//! with the supervisor.

use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use prism_sys::beneath::remove_tree;
use prism_sys::mounts;
use prism_sys::process::{self, Fork, SingleThread};

use crate::etc::{self, HostFingerprint};
use crate::owners::{self, OwnershipMode};

/// The prepared parts. In the namespace's root are `b` (where scratch space is mounted), `dev`, `empty`, `l` (layers), `m` (the
/// merged root), `skel`, the host's directories, and for a normal user `proc`.
#[derive(Debug)]
pub struct Template {
    /// The mount namespace.
    pub namespace: OwnedFd,
    /// Directories of the host that are mounted (read-only) at the same name in a `host` root, such as `usr`.
    pub host_dirs: Vec<&'static str>,
    /// Masked in `/proc`: (name, whether it is a directory).
    pub masked: Vec<(&'static str, bool)>,
    /// How files become a sandbox's own.
    pub owners: OwnershipMode,
    /// Whether sandboxes see this process's `/proc`, because the kernel allows no other where parts of it are covered.
    pub shares_proc: bool,
    /// What the host's programs were when it was made; nothing where no sandbox can be.
    pub of: Option<HostFingerprint>,
    /// Tells it from others, also those of earlier supervisors. What it is `of` does not: the host may be again as it was.
    pub number: u64,
}

/// What a template is made with.
#[derive(Clone, Copy, Debug)]
pub struct TemplatePlan<'a> {
    /// The supervisor's directory.
    pub home: &'a Path,
    /// Whether this is the supervisor of a normal user.
    pub user: bool,
    /// How files become a sandbox's own.
    pub owners: OwnershipMode,
    /// See [`Template::number`].
    pub number: u64,
}

impl TemplatePlan<'_> {
    /// Where to mount on meanwhile.
    fn at(&self) -> PathBuf {
        self.home.join("t")
    }

    /// The skeleton's place on disk, if it has to be there.
    fn skeleton(&self) -> Option<PathBuf> {
        let on_disk = self.owners == OwnershipMode::Shown { in_memory: false };
        on_disk.then(|| self.home.join(format!("{SKELETON}-{}", self.number)))
    }

    /// Removes the skeletons of all other templates, of which no sandbox may live.
    pub fn remove_others(&self) {
        for entry in fs::read_dir(self.home).into_iter().flatten().flatten() {
            let name = entry.file_name();
            if name.as_encoded_bytes().starts_with(SKELETON.as_bytes())
                && Some(entry.path()) != self.skeleton()
            {
                let _tried_again_with_the_next =
                    fs::File::open(self.home).and_then(|home| remove_tree(home, &name));
            }
        }
    }
}

/// How the names of skeletons on disk begin.
const SKELETON: &str = "skeleton";

/// Most read-only layers that one root may have.
pub const MAX_LAYERS: usize = 128;

/// Directories that may be links into `/usr` or directories of their own, by the host's age.
const SYSTEM_DIRS: &[&str] = &["bin", "sbin", "lib", "lib32", "lib64", "libx32"];

/// What packages make at their installation, and their programs in `/usr` do not run without.
const GENERATED: &[&str] = &[
    "var/lib/aspell",
    "var/lib/ghostscript",
    "var/lib/ispell",
    "var/lib/texmf",
];

/// Empty folders that a server's package makes, and that it does not start without: each with what shows that it is installed.
const OF_SERVERS: &[(&str, &str)] = &[
    ("/usr/lib/postgresql", "run/postgresql"),
    ("/usr/lib/postgresql", "var/log/postgresql"),
    ("/usr/sbin/mysqld", "run/mysqld"),
    ("/usr/sbin/nginx", "var/lib/nginx"),
    ("/usr/sbin/nginx", "var/log/nginx"),
];

/// Runc's list, and more that tells of the host.
const MASKED: &[&str] = &[
    "acpi",
    "asound",
    "kcore",
    "keys",
    "latency_stats",
    "sched_debug",
    "scsi",
    "timer_list",
    "timer_stats",
];

const DEVICES: &[(&str, u32)] = &[
    ("null", 3),
    ("zero", 5),
    ("full", 7),
    ("random", 8),
    ("urandom", 9),
];

impl Template {
    /// What stands for it where no sandbox can be made.
    ///
    /// # Errors
    /// When `/proc` is not there.
    pub fn none() -> io::Result<Self> {
        Ok(Self {
            namespace: fs::File::open("/proc/self/ns/mnt")?.into(),
            host_dirs: Vec::new(),
            masked: Vec::new(),
            owners: OwnershipMode::Same,
            shares_proc: false,
            of: None,
            number: 0,
        })
    }

    /// Whether the host has the programs that it had then.
    pub fn is_current(&self) -> bool {
        self.of.is_none_or(|then| then == HostFingerprint::now())
    }

    /// Makes it.
    ///
    /// # Errors
    /// What failed, and why.
    pub fn make(proof: SingleThread, plan: &TemplatePlan<'_>) -> Result<Self, String> {
        let at = plan.at();
        fs::create_dir_all(&at).map_err(|e| format!("create {}: {e}", at.display()))?;
        crate::host_mounts::demand(proof);
        let of = Some(HostFingerprint::now());
        let shares_proc = plan.user && !can_mount_proc(proof, &at);
        let (mut from, mut to) = io::pipe().map_err(|e| e.to_string())?;
        // A namespace needs a process to be born with; it lives on by its descriptor.
        match process::fork(proof, 0, None).map_err(|e| format!("fork: {e}"))? {
            Fork::Child => {
                process::die_with_parent();
                let made = std::panic::catch_unwind(|| furnish(proof, plan));
                let said = match made {
                    Ok(Ok(())) => "ok".to_owned(),
                    Ok(Err(why)) => why,
                    Err(_) => "internal error: a panic".to_owned(),
                };
                let _ = to.write_all(said.as_bytes());
                drop(to);
                process::reap_for_ever()
            }
            Fork::Parent(pid) => {
                drop(to);
                let mut said = String::new();
                let _ = from.read_to_string(&mut said);
                let opened = fs::File::open(format!("/proc/{pid}/ns/mnt"));
                let _ = process::kill(pid.cast_signed(), libc::SIGKILL);
                let ended = process::reap(Some(pid), true).ok().flatten();
                if said.is_empty() {
                    let how = crate::hints::how_it_died(ended.map(|ended| ended.status));
                    said = format!("the setup process died{how}");
                }
                if said != "ok" {
                    let why = crate::hints::of_refusal(&said);
                    return Err(format!("prepare the sandbox template: {said}{why}"));
                }
                let masked = MASKED.iter().filter_map(|name| {
                    let meta = fs::metadata(Path::new("/proc").join(name)).ok()?;
                    Some((*name, meta.is_dir()))
                });
                Ok(Self {
                    namespace: opened
                        .map_err(|e| format!("open the template's namespace: {e}"))?
                        .into(),
                    host_dirs: host_dirs(),
                    masked: masked.collect(),
                    owners: plan.owners,
                    shares_proc,
                    of,
                    number: plan.number,
                })
            }
        }
    }
}

/// Whether a new pid namespace can have a `/proc` of its own: not where parts of the one that is seen are covered.
fn can_mount_proc(proof: SingleThread, at: &Path) -> bool {
    let kinds = u64::from((libc::CLONE_NEWPID | libc::CLONE_NEWNS).cast_unsigned());
    match process::fork(proof, kinds, None) {
        Ok(Fork::Child) => {
            let mounted = mounts::mount("proc", at, "proc", 0, "");
            process::exit(i32::from(mounted.is_err()))
        }
        Ok(Fork::Parent(pid)) => {
            matches!(process::reap(Some(pid), true), Ok(Some(ended)) if ended.status == 0)
        }
        // Whoever makes sandboxes next will say why.
        Err(_) => true,
    }
}

/// Makes the namespace and what is in it, and leaves everything else behind.
fn furnish(proof: SingleThread, plan: &TemplatePlan<'_>) -> Result<(), String> {
    let (at, user) = (&*plan.at(), plan.user);
    let err = |what: &str, e: io::Error| format!("{what}: {e}");
    process::unshare(proof, libc::CLONE_NEWNS).map_err(|e| err("create a mount namespace", e))?;
    let options = "size=64m,nr_inodes=20k,mode=755";
    let flags = libc::MS_NOSUID | libc::MS_NODEV;
    mounts::mount("tmpfs", at, "tmpfs", flags, options).map_err(|e| err("mount a tmpfs", e))?;
    for sub in ["b", "dev", "empty", "l", "m", "skel"] {
        fs::create_dir(at.join(sub)).map_err(|e| err("create a directory", e))?;
    }
    for layer in 0..MAX_LAYERS {
        let dir = at.join("l").join(layer.to_string());
        fs::create_dir(dir).map_err(|e| err("create a directory", e))?;
    }
    seal(&at.join("empty")).map_err(|e| err("remount a directory read-only", e))?;
    skeleton_at(plan, &at.join("skel")).map_err(|e| err("prepare the root skeleton", e))?;
    devices(&at.join("dev")).map_err(|e| err("prepare /dev", e))?;
    for name in host_dirs() {
        let host = Path::new("/").join(name);
        share(&host, &at.join(name)).map_err(|e| err(&format!("share /{name}"), e))?;
    }
    crate::private::hide(plan.home, &host_dirs(), at)
        .map_err(|e| err("hide Prism's data under /usr", e))?;
    if user {
        // Who is not root of the host may mount a /proc only where one is seen already. Sandboxes drop this one.
        let shown = at.join("proc");
        fs::create_dir(&shown)
            .and_then(|()| mounts::clone_tree(Path::new("/proc"), true))
            .and_then(|tree| tree.attach(&shown))
            .map_err(|e| err("mount /proc", e))?;
    }
    std::env::set_current_dir(at)
        .and_then(|()| mounts::pivot_here())
        .and_then(|()| mounts::unmount_here())
        .map_err(|e| err("leave the host's root", e))
}

/// `usr`, and what this host does not keep in it.
pub fn host_dirs() -> Vec<&'static str> {
    let is_dir = |name: &&str| {
        let host = Path::new("/").join(name);
        fs::symlink_metadata(host).is_ok_and(|m| m.is_dir())
    };
    let all = std::iter::once(&"usr")
        .chain(SYSTEM_DIRS)
        .chain(GENERATED)
        .copied();
    all.filter(is_dir).collect()
}

fn share(host: &Path, at: &Path) -> io::Result<()> {
    fs::create_dir_all(at)?;
    let mut tree = mounts::clone_tree(host, true)?;
    tree.restrict(true, None)?;
    tree.attach(at)
}

/// Mounts a directory read-only over itself: what is mounted from it later is read-only too.
fn seal(dir: &Path) -> io::Result<()> {
    let mut tree = mounts::clone_tree(dir, false)?;
    tree.restrict(true, None)?;
    tree.attach(dir)
}

fn devices(dev: &Path) -> io::Result<()> {
    mounts::mount(
        "tmpfs",
        dev,
        "tmpfs",
        libc::MS_NOSUID | libc::MS_NOEXEC,
        "size=64k,nr_inodes=64,mode=755",
    )?;
    for (name, minor) in DEVICES.iter().chain(&[("tty", 0)]) {
        let major = if *name == "tty" { 5 } else { 1 };
        device(dev, name, major, *minor)?;
    }
    fs::create_dir(dev.join("pts"))?;
    fs::create_dir(dev.join("shm"))?;
    for (link, target) in [
        ("fd", "/proc/self/fd"),
        ("stdin", "/proc/self/fd/0"),
        ("stdout", "/proc/self/fd/1"),
        ("stderr", "/proc/self/fd/2"),
        ("ptmx", "pts/ptmx"),
    ] {
        symlink(target, dev.join(link))?;
    }
    let flags = libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY | libc::MS_NOSUID;
    mounts::mount("none", dev, "none", flags | libc::MS_NOEXEC, "")
}

/// Makes a device node, or where that is forbidden mounts the host's own over a file, after checking that it is what it should be.
fn device(dev: &Path, name: &str, major: u32, minor: u32) -> io::Result<()> {
    use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
    use std::os::unix::fs::MetadataExt;
    let at = dev.join(name);
    let mode = Mode::from_raw_mode(0o666);
    if mknodat(
        CWD,
        &at,
        FileType::CharacterDevice,
        mode,
        makedev(major, minor),
    )
    .is_ok()
    {
        fs::set_permissions(&at, fs::Permissions::from_mode(0o666))?;
        // A namespace may accept the node and still refuse to open it.
        if name == "tty" || fs::File::open(&at).is_ok() {
            return Ok(());
        }
        fs::remove_file(&at)?;
    }
    fs::write(&at, "")?;
    let host = Path::new("/dev").join(name);
    let found = fs::symlink_metadata(&host)?;
    if found.rdev() != makedev(major, minor) {
        return Err(io::Error::other(format!(
            "{} is not device {major}:{minor}",
            host.display()
        )));
    }
    mounts::clone_tree(&host, false)?.attach(&at)
}

/// Puts the skeleton where its files can become a sandbox's own, and shows it at `at`.
fn skeleton_at(plan: &TemplatePlan<'_>, at: &Path) -> io::Result<()> {
    let Some(dir) = plan.skeleton() else {
        skeleton(at)?;
        return match plan.owners {
            OwnershipMode::Given(base) => owners::give(at, base),
            OwnershipMode::Same | OwnershipMode::Shown { .. } => Ok(()),
        };
    };
    // That of an attempt that failed.
    if let Some(name) = dir.file_name().filter(|_| dir.exists()) {
        remove_tree(fs::File::open(plan.home)?, name)?;
    }
    fs::create_dir(&dir)?;
    skeleton(&dir)?;
    mounts::clone_tree(&dir, false)?.attach(at)
}

/// Fills an empty directory with the root of `image: host`, except the contents of [`host_dirs`].
pub fn skeleton(root: &Path) -> io::Result<()> {
    for dir in [
        "dev",
        "etc",
        "home",
        "media",
        "mnt",
        "opt",
        "proc",
        "root",
        "run",
        "run/lock",
        "run/shm",
        "srv",
        "sys",
        "tmp",
        "usr",
        "var",
        "var/cache",
        "var/lib",
        "var/log",
        "var/mail",
        "var/spool",
        "var/tmp",
        "work",
        "etc/ssl",
        "etc/ssl/certs",
    ] {
        fs::create_dir(root.join(dir))?;
        let mode = match dir {
            "tmp" | "var/tmp" | "run/lock" | "run/shm" => 0o1777,
            "root" => 0o700,
            _ => 0o755,
        };
        fs::set_permissions(root.join(dir), fs::Permissions::from_mode(mode))?;
    }
    for (_, dir) in OF_SERVERS.iter().filter(|(of, _)| Path::new(of).exists()) {
        fs::create_dir(root.join(dir))?;
        // Their own accounts are not in a sandbox.
        fs::set_permissions(root.join(dir), fs::Permissions::from_mode(0o1777))?;
    }
    symlink("/run", root.join("var/run"))?;
    symlink("/run/lock", root.join("var/lock"))?;
    // The root of it is what a sandbox's `/` looks like.
    fs::set_permissions(root, fs::Permissions::from_mode(0o755))?;
    for name in SYSTEM_DIRS.iter().chain(GENERATED) {
        let host = Path::new("/").join(name);
        match fs::symlink_metadata(&host) {
            Ok(m) if m.is_symlink() => symlink(fs::read_link(&host)?, root.join(name))?,
            Ok(m) if m.is_dir() => fs::create_dir(root.join(name))?,
            _ => {}
        }
    }
    crate::child::user::add_tools(root)?;
    crate::sysfs::fill(root);
    etc::fill(&root.join("etc"))
}
