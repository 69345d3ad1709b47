//! Builds a sandbox's root file system. Host sources are opened first; the rest runs in a copy of
//! the template's mount namespace, where the host is unreachable. Mount targets must be real
//! directories because images can contain arbitrary symlinks.

use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use prism_runtime::{Image, Launch, MemoryMount, Scratch};
use prism_sys::mounts::DetachedMount;
use prism_sys::{creds, mounts};

use super::mount_paths::MountPaths;
use super::seed::VolumeSeeder;
use super::user_files::UserFiles;
use super::{
    Context, SetupResult, SlotHandles, StepContext, devices, hosts, mount_points, program, tmpfs,
    volumes,
};
use crate::owners::{self, OwnershipMode};
use crate::template::MAX_LAYERS;

/// Where the merged root is mounted, seen from the scratch directory.
const MERGED: &str = "../m";

/// The upper layer, until the change of root.
pub const UPPER: &str = "/b/upper";

pub(super) const NO_POWERS: libc::c_ulong = libc::MS_NOSUID | libc::MS_NODEV;

/// What a root takes from the host, as detached mounts.
pub struct RootMounts {
    layers: Vec<DetachedMount>,
    scratch: Option<DetachedMount>,
    devices: devices::Devices,
    volumes: Vec<volumes::Source>,
}

/// Opens what the launch names, while the host's tree is still there.
pub fn open(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
) -> SetupResult<RootMounts> {
    let image = match &launch.image {
        Image::Host => &[][..],
        Image::Layers(layers) => layers,
    };
    let count = launch.layers.len() + image.len();
    // One more is kept for the skeleton.
    if count >= MAX_LAYERS {
        return Err(format!("{count} layers exceed the limit of {}", MAX_LAYERS - 1).into());
    }
    let layers = launch.layers.iter().chain(image).map(|layer| {
        detach(ctx, layer, true, place).step(format_args!("mount layer {}", layer.display()))
    });
    let scratch = match &launch.scratch {
        Scratch::Memory { .. } => None,
        Scratch::Disk { dir, .. } => {
            Some(detach(ctx, dir, false, place).step("mount the scratch directory")?)
        }
    };
    Ok(RootMounts {
        layers: layers.collect::<SetupResult<_>>()?,
        scratch,
        devices: devices::open(launch)?,
        volumes: volumes::open(ctx, place, launch)?,
    })
}

/// A private copy of a directory's mount: without devices or set-user-id, and what is in it belongs to the sandbox's ids.
fn detach(
    ctx: &Context<'_>,
    from: &Path,
    read_only: bool,
    place: &SlotHandles<'_>,
) -> io::Result<DetachedMount> {
    let shown = match ctx.template.owners {
        OwnershipMode::Same => None,
        OwnershipMode::Shown { .. } => {
            // Unless a kernel that could not show them had them given away, nothing is done.
            owners::give(from, 0)?;
            place.user
        }
        OwnershipMode::Given(base) => {
            owners::give(from, base)?;
            None
        }
    };
    let mut tree = mounts::clone_tree(from, false)?;
    tree.restrict(read_only, shown)?;
    Ok(tree)
}

/// Builds the root, in a new copy of the template's mount namespace.
pub fn build(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    sources: &RootMounts,
    address: Option<Ipv4Addr>,
) -> SetupResult<UserFiles> {
    sources.devices.add().step("mount the devices")?;
    // What is made from here on belongs to root inside; mounting still needs the powers of root outside.
    creds::act_on_files_as(place.base, place.base)
        .step("access files as the sandbox's root user")?;
    scratch(place, launch, sources)?;
    upper(launch)?;
    let workload = launch.workload.as_ref();
    hosts::write(Path::new("upper/etc"), &launch.hostname, workload, address)
        .step("write /etc/hosts")?;
    overlay(ctx, place, launch, sources)?;
    if launch.image == Image::Host {
        for dir in &ctx.template.host_dirs {
            real_directory(dir)?;
            relocate(&format!("../{dir}"), &format!("{MERGED}/{dir}"))?;
        }
    }
    sys_dir(launch, sources)?;
    proc_dir(ctx, launch)?;
    dev(launch)?;
    shared_memory(place, launch)?;
    let paths = MountPaths {
        root: Path::new(MERGED),
        follow_links: launch.workload.is_some() && launch.image != Image::Host,
    };
    let mut user_files = UserFiles::default();
    let mut seeder = VolumeSeeder::default();
    if launch.workload.is_some() || launch.selects_user() {
        let layers: Vec<PathBuf> = (0..sources.layers.len())
            .map(|i| layer_path(i).into())
            .collect();
        restore_owners(&layers[launch.layers.len()..])
            .step("apply the image's directory owners")?;
        if launch.selects_user() {
            user_files.add_inline(&launch.files);
            for layer in &layers[..launch.layers.len()] {
                user_files
                    .add_layer(layer)
                    .step("list the uploaded files")?;
            }
        }
        if let Some(workload) = &launch.workload {
            seeder = VolumeSeeder::open(paths, &layers, &workload.seed)
                .step("open the image's volume directories")?;
        }
    }
    volumes::show(place, launch, &sources.volumes, paths, &mut seeder)?;
    if launch.container().is_some_and(|it| it.read_only) {
        make_read_only(launch)?;
        user_files.read_only_root = true;
    }
    user_files.volumes = seeder.unowned;
    Ok(user_files)
}

/// Mounts the skeleton's `/sys` into an image, and adds what a GPU's driver reads there.
fn sys_dir(launch: &Launch, sources: &RootMounts) -> SetupResult<()> {
    if launch.image != Image::Host && real_directory("sys").is_ok() {
        let mut tree = mounts::clone_tree(Path::new("/skel/sys"), false).step("open /sys")?;
        tree.restrict(true, None)
            .and_then(|()| tree.attach(&Path::new(MERGED).join("sys")))
            .step("mount /sys")?;
    }
    if let Some(sys) = &sources.devices.sys {
        real_directory("sys")?;
        sys.attach(&Path::new(MERGED).join("sys"))
            .step("mount /sys")?;
    } else if let Some(modules) = &sources.devices.modules
        && real_directory("sys/module").is_ok()
    {
        modules
            .mount(&Path::new(MERGED).join("sys/module"))
            .step("mount /sys/module")?;
    }
    Ok(())
}

/// Creates the working directory first, since that is impossible afterwards.
fn make_read_only(launch: &Launch) -> SetupResult<()> {
    let root = Path::new(MERGED);
    if let Some(dir) = launch.program.as_ref().map(program::directory)
        && dir.starts_with('/')
    {
        let paths = MountPaths {
            root,
            follow_links: true,
        };
        paths
            .resolve(Path::new(&*dir))
            .and_then(|path| mount_points::make_place(root, &path, true))
            .step(format_args!("create working directory {dir}"))?;
    }
    mount_points::remount_read_only(root).step("make the root read-only")
}

fn layer_path(index: usize) -> String {
    format!("../l/{index}")
}

/// The directories that [`upper`] creates hide the owners and modes that the image gives them.
fn restore_owners(image: &[PathBuf]) -> io::Result<()> {
    for name in ["etc", "run", "work"] {
        let found = image
            .iter()
            .find_map(|layer| layer.join(name).symlink_metadata().ok());
        if let Some(meta) = found.filter(|meta| meta.is_dir() && real_directory(name).is_ok()) {
            let path = Path::new(MERGED).join(name);
            lchown(&path, Some(meta.uid()), Some(meta.gid()))?;
            fs::set_permissions(&path, meta.permissions())?;
        }
    }
    Ok(())
}

/// Moves into what [`build`] has made.
pub fn change() -> SetupResult<()> {
    std::env::set_current_dir(MERGED).step("enter the new root")?;
    mounts::cover_root_with_here().step("change the root")
}

/// Mounts the scratch space at `b` and enters it.
fn scratch(place: &SlotHandles<'_>, launch: &Launch, sources: &RootMounts) -> SetupResult<()> {
    let at = Path::new("/b");
    match (&launch.scratch, &sources.scratch) {
        (Scratch::Memory { bytes }, _) => {
            let size = match (bytes.0, launch.limits.memory.0) {
                (0, 0) => 256 << 20,
                (0, memory) => memory,
                (size, _) => size,
            };
            let inodes = crate::supervisor::files(size);
            let base = place.base;
            let options = format!("size={size},nr_inodes={inodes},mode=755,uid={base},gid={base}");
            mounts::mount("tmpfs", at, "tmpfs", NO_POWERS, &options).step("mount scratch space")?;
        }
        (Scratch::Disk { .. }, Some(tree)) => {
            tree.attach(at).step("mount the scratch directory")?;
        }
        (Scratch::Disk { .. }, None) => return Err("the scratch directory was not opened".into()),
    }
    std::env::set_current_dir(at).step("enter the scratch space")
}

/// Directories at the top: real ones, whatever an image has in their place.
fn upper(launch: &Launch) -> SetupResult<()> {
    const ALWAYS: &[(&str, u32)] = &[
        ("upper", 0o755),
        ("work", 0o755),
        // These are written to by nearly every program; here they need no copying up first.
        ("upper/tmp", 0o1777),
        ("upper/work", 0o755),
        ("upper/etc", 0o755),
    ];
    const IMAGE: &[(&str, u32)] = &[
        ("upper/dev", 0o755),
        ("upper/proc", 0o555),
        ("upper/run", 0o755),
    ];
    let host = launch.image == Image::Host;
    let more = if host { &[][..] } else { IMAGE };
    for (dir, mode) in ALWAYS.iter().chain(more) {
        match fs::DirBuilder::new().mode(*mode).create(dir) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => {
                return Err(format!("create {dir} in the scratch space: {e}").into());
            }
            _ => {}
        }
    }
    Ok(())
}

fn overlay(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    sources: &RootMounts,
) -> SetupResult<()> {
    let skeleton = match launch.image {
        Image::Host => {
            let skeleton = Path::new("/skel");
            Some(detach(ctx, skeleton, true, place).step("mount the skeleton")?)
        }
        Image::Layers(_) => None,
    };
    let mut lower = Vec::with_capacity(sources.layers.len() + 1);
    for (i, tree) in sources.layers.iter().chain(&skeleton).enumerate() {
        let at = layer_path(i);
        tree.attach(Path::new(&at))
            .step(format_args!("mount layer {i}"))?;
        lower.push(at);
    }
    if lower.is_empty() {
        return Err("the image has no layers".into());
    }
    // Attributes of a normal user's own overlay live where a normal user may write them. Root's has to leave out what some
    // distributions turn on: an upper layer that refers to those below is no snapshot. A task has none taken, and may rename the
    // directories that were sent with it. So may a disk with shared layers, which is flattened for a snapshot.
    let is_archived = launch.is_instance() && !Path::new(prism_runtime::LAYER_LIST).exists();
    let more = match (ctx.user, is_archived) {
        (Some(_), _) => "userxattr",
        (None, true) => "redirect_dir=off,metacopy=off",
        (None, false) => "redirect_dir=on,metacopy=off",
    };
    let options = format!(
        "lowerdir={},upperdir=upper,workdir=work,{more}",
        lower.join(":")
    );
    let on_disk = matches!(launch.scratch, Scratch::Disk { .. });
    let mount = |options: &str| {
        let at = Path::new(MERGED);
        mounts::mount("overlay", at, "overlay", NO_POWERS, options)
    };
    // A task's files go with it. Without this its end waits until the whole disk is written, whoever's files are on it.
    let brief = on_disk && !launch.is_instance();
    let mounted = match brief.then(|| mount(&format!("{options},volatile"))) {
        Some(Ok(())) => Ok(()),
        Some(Err(_)) => {
            // Before Linux 5.10 there was no such option. Or the one before left its mark there, and the kernel wants that to be seen.
            forget_the_mark();
            mount(&options)
        }
        None => mount(&options),
    };
    if on_disk {
        open_to_owner();
    }
    mounted.map_err(|e| match e.raw_os_error() {
        Some(libc::EINVAL) if on_disk => {
            "the data directory's file system does not support overlayfs; in a container, put it on a volume (prismd --data-dir; prismctl doctor shows the path)".into()
        }
        _ => format!("mount the root overlay: {e}").into(),
    })
}

/// What a volatile overlay leaves in its own directory, which no program sees.
const MARK: &str = "work/work/incompat/volatile";

/// Lets the owner remove that directory as any other, which the kernel makes for nobody.
fn open_to_owner() {
    for dir in ["work/work", "work/work/incompat", MARK] {
        let _ = fs::set_permissions(dir, fs::Permissions::from_mode(0o700));
    }
}

/// Removes the mark. There may be no `/proc` here to go by.
fn forget_the_mark() {
    open_to_owner();
    let _ = fs::remove_dir_all(MARK);
}

/// An image, or a scratch directory from an archive, may have a link here that leads out of the root.
fn real_directory(name: &str) -> SetupResult<()> {
    if let Some((parent, _)) = name.rsplit_once('/') {
        real_directory(parent)?;
    }
    let meta = fs::symlink_metadata(Path::new(MERGED).join(name))
        .step(format_args!("stat /{name} of the image"))?;
    if meta.is_dir() {
        Ok(())
    } else {
        Err(format!("/{name} of the image is not a directory").into())
    }
}

fn relocate(from: &str, to: &str) -> SetupResult<()> {
    mounts::mount(from, Path::new(to), "", libc::MS_MOVE, "")
        .step(format_args!("mount /{}", from.trim_start_matches("../")))
}

/// A `/proc` of the sandbox's own processes, read-only, without what tells of the host. In a container that covers parts of its own
/// the kernel allows no other, so it is that one.
fn proc_dir(ctx: &Context<'_>, launch: &Launch) -> SetupResult<()> {
    real_directory("proc")?;
    if ctx.template.shares_proc {
        return relocate("/proc", &format!("{MERGED}/proc"));
    }
    let at = Path::new(MERGED).join("proc");
    let flags = NO_POWERS | libc::MS_NOEXEC | libc::MS_RDONLY;
    // CUDA names its threads through their files, and does not start if it cannot.
    if super::driver_modules::uses_nvidia(launch) {
        devices::mount_proc(&at, flags).step("mount /proc")?;
    } else if mounts::mount("proc", &at, "proc", flags & !libc::MS_RDONLY, "").is_ok() {
        super::network::allow_low_ports(&at);
        mounts::mount("proc", &at, "proc", flags | libc::MS_REMOUNT, "")
            .step("make /proc read-only")?;
    } else {
        mounts::mount("proc", &at, "proc", flags, "").step("mount /proc")?;
    }
    for (name, is_dir) in &ctx.template.masked {
        let over = if *is_dir { "../empty" } else { "../dev/null" };
        mounts::mount(over, &at.join(name), "", libc::MS_BIND, "")
            .step(format_args!("mask /proc/{name}"))?;
    }
    if ctx.user.is_some() {
        mounts::unmount(Path::new("/proc")).step("drop the template's /proc")?;
    }
    Ok(())
}

fn dev(launch: &Launch) -> SetupResult<()> {
    real_directory("dev")?;
    relocate("../dev", &format!("{MERGED}/dev"))?;
    // A sandbox gets its terminals with its first program: file systems are what many idle ones cost.
    if launch.program.is_some() {
        terminals(&Path::new(MERGED).join("dev/pts"))?;
    }
    Ok(())
}

/// What is seen at `/dev/shm` too.
const SHARED_MEMORY: &str = "run/shm";

/// Shared memory of a task whose files are on a disk; elsewhere it is in memory as they are. Sandboxes have it among their files: file
/// systems are what many idle ones cost.
fn shared_memory(place: &SlotHandles<'_>, launch: &Launch) -> SetupResult<()> {
    let at = Path::new(MERGED).join(SHARED_MEMORY);
    if launch.program.is_none() && real_directory(SHARED_MEMORY).is_ok() {
        // It is empty at each start, as after a boot.
        for entry in fs::read_dir(&at).into_iter().flatten().flatten() {
            let _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
        }
    }
    if launch.image != Image::Host && real_directory("run").is_ok() {
        let _mostly_there = fs::DirBuilder::new().mode(0o1777).create(&at);
    }
    let device = Path::new(MERGED).join("dev/shm");
    if real_directory(SHARED_MEMORY).is_err() {
        // An image may have a link to `/dev/shm` there.
        return memory_files(place, launch, &device);
    }
    let on_disk = matches!(launch.scratch, Scratch::Disk { .. });
    if launch.program.is_some() && (on_disk || shm_size(launch).is_some()) {
        memory_files(place, launch, &at)?;
    }
    mounts::mount(
        &format!("{MERGED}/{SHARED_MEMORY}"),
        &device,
        "",
        libc::MS_BIND,
        "",
    )
    .step("mount /dev/shm")
}

/// Mounts a folder in memory that is open to all.
fn memory_files(place: &SlotHandles<'_>, launch: &Launch, at: &Path) -> SetupResult<()> {
    let options = MemoryMount {
        size: shm_size(launch),
        ..MemoryMount::new("/dev/shm")
    };
    tmpfs::mount(place, launch, &options, at).step("mount /dev/shm")
}

fn shm_size(launch: &Launch) -> Option<prism_types::Bytes> {
    launch.container()?.shm_size
}

/// Mounts a `/dev/pts`.
fn terminals(at: &Path) -> SetupResult<()> {
    let flags = libc::MS_NOSUID | libc::MS_NOEXEC;
    let options = "newinstance,ptmxmode=0666,mode=620";
    mounts::mount("devpts", at, "devpts", flags, options).step("mount /dev/pts")
}

/// Blocks, those free to all, inodes, and those free of a run's space in memory, seen from inside its root. Zeroes for that on a disk, which
/// is the host's.
pub fn room_left(launch: &Launch) -> [u64; 4] {
    match (&launch.scratch, rustix::fs::statvfs("/")) {
        (Scratch::Memory { .. }, Ok(room)) => {
            [room.f_blocks, room.f_bavail, room.f_files, room.f_ffree]
        }
        _ => [0; 4],
    }
}

/// Gives a running sandbox its terminals, unless it has them. Its `/dev` is ours and read-only, so the path is what it says.
pub fn add_terminals() -> SetupResult<()> {
    if Path::new("/dev/pts/ptmx").exists() {
        return Ok(());
    }
    terminals(Path::new("/dev/pts"))
}

/// Makes inside, where no link can lead out, what an image may lack.
pub fn finish(launch: &Launch) {
    if launch.image != Image::Host && launch.is_instance() && launch.workload.is_none() {
        let _there_from_an_earlier_start = super::user::add_tools(Path::new("/"));
    }
}
