//! Mounts host files and directories into a sandbox.

use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use prism_runtime::{Launch, Volume};
use prism_sys::mounts::{self, DetachedMount};
use prism_sys::start_error::{StartError, StartErrorKind};
use prism_types::MessageMarker;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};

use super::mount_paths::{MountPaths, path_in_root};
use super::mount_points::{make_nested_place, make_place};
use super::program::DEFAULT_DIRECTORY;
use super::seed::VolumeSeeder;
use super::{Context, SetupResult, SlotHandles, StepContext, tmpfs};
use crate::owners::OwnershipMode;
use crate::slots::IDS_PER_SLOT;

/// One of them, taken from the host's tree.
pub struct Source {
    tree: DetachedMount,
    is_folder: bool,
    volume: Volume,
}

/// Takes those of a launch, while the host's tree is still there.
pub fn open(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
) -> SetupResult<Vec<Source>> {
    // Its files belong to the same numbers inside as on the host, so that root is root; where that cannot be, to nobody.
    let ids = place
        .user
        .filter(|_| ctx.template.owners != OwnershipMode::Same);
    let mut sources = Vec::new();
    for volume in launch.volumes.iter().cloned() {
        if is_subpath(launch, &volume) {
            sources.push(open_subpath(volume, ids)?);
            continue;
        }
        let failed = |e| source_error(&volume.path, e);
        let found = fs::metadata(&volume.path).map_err(failed)?;
        if ctx.template.owners != OwnershipMode::Same {
            check_owner(&volume, &found)?;
        }
        let top = fs::canonicalize(&volume.path).map_err(failed)?;
        crate::host_mounts::demand_beneath(&top);
        let mut tree = mounts::clone_tree(&volume.path, true).map_err(failed)?;
        match tree.restrict(volume.read_only, ids) {
            Ok(()) => sources.push(Source {
                tree,
                is_folder: found.is_dir(),
                volume,
            }),
            Err(refused) if ids.is_none() => return Err(failed(refused)),
            // One file system that maps no ids must not take them from the others.
            Err(_) => {
                let beneath = mounted_beneath(&volume, &top, launch)?;
                for part in std::iter::once(volume).chain(beneath) {
                    sources.push(open_one_mount(part, ids)?);
                }
            }
        }
    }
    Ok(sources)
}

fn is_subpath(launch: &Launch, volume: &Volume) -> bool {
    launch
        .container()
        .is_some_and(|it| it.subpath_mounts.contains(&volume.at))
}

/// Resolves the path only once, because a run that mounts its parent can replace it with a link.
fn open_subpath(volume: Volume, ids: Option<BorrowedFd<'_>>) -> SetupResult<Source> {
    let failed = |e| source_error(&volume.path, e);
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let source = openat2(
        CWD,
        &volume.path,
        flags,
        Mode::empty(),
        ResolveFlags::NO_SYMLINKS,
    );
    let source = fs::File::from(source.map_err(io::Error::from).map_err(failed)?);
    let found = source.metadata().map_err(failed)?;
    if ids.is_some() {
        check_owner(&volume, &found)?;
    }
    crate::host_mounts::demand_beneath(&volume.path);
    let tree = mounts::clone_opened(source.as_fd(), true).map_err(failed)?;
    restricted_source(volume, &found, tree, ids)
}

/// The failure to mount the host path of a volume.
pub(super) fn source_error(path: &Path, error: io::Error) -> StartError {
    let kind = match error.kind() {
        io::ErrorKind::NotFound => StartErrorKind::MountMissing,
        _ => StartErrorKind::Other,
    };
    let message = format!("{}{}: {error}", MessageMarker::MountSource, path.display());
    StartError::new(kind, message)
}

/// The mounts beneath a volume, upper ones first, each as a volume.
fn mounted_beneath(volume: &Volume, top: &Path, launch: &Launch) -> SetupResult<Vec<Volume>> {
    let mut points = mounts::submounts(top).map_err(|e| source_error(top, e))?;
    points.sort();
    points.dedup();
    let mut parts = Vec::new();
    for path in points {
        let flags = match rustix::fs::statvfs(&path).map_err(io::Error::from) {
            // Another mount covers it. One that is left out for another error would look like an empty folder.
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            found => found.step(format_args!("mount {}", path.display()))?.f_flag,
        };
        let is_named_so = launch
            .volumes
            .iter()
            .any(|other| other.read_only && other.path == path);
        let read_only = volume.read_only
            || is_named_so
            || flags.contains(rustix::fs::StatVfsMountFlags::RDONLY);
        let at = volume.at.join(path.strip_prefix(top).unwrap_or(&path));
        parts.push(Volume {
            path,
            at,
            read_only,
        });
    }
    Ok(parts)
}

fn open_one_mount(volume: Volume, ids: Option<BorrowedFd<'_>>) -> SetupResult<Source> {
    let failed = |e| source_error(&volume.path, e);
    let found = fs::metadata(&volume.path).map_err(failed)?;
    let tree = mounts::clone_tree(&volume.path, false).map_err(failed)?;
    restricted_source(volume, &found, tree, ids)
}

fn restricted_source(
    volume: Volume,
    found: &fs::Metadata,
    mut tree: DetachedMount,
    ids: Option<BorrowedFd<'_>>,
) -> SetupResult<Source> {
    let failed = |e| source_error(&volume.path, e);
    if let Err(refused) = tree.restrict(volume.read_only, ids) {
        check_unmapped(&volume, found, &refused)?;
        tree.restrict(volume.read_only, None).map_err(failed)?;
    }
    Ok(Source {
        tree,
        is_folder: found.is_dir(),
        volume,
    })
}

/// What belongs to an id that a sandbox does not have, as those of a directory service do, is a stranger's even to root inside.
fn check_owner(volume: &Volume, found: &fs::Metadata) -> SetupResult<()> {
    let id = found.uid().max(found.gid());
    if id < IDS_PER_SLOT || (volume.read_only && is_open_to_all(found)) {
        return Ok(());
    }
    Err(format!(
        "cannot mount {}: it belongs to ID {id}, and sandboxes started by root only map IDs below {IDS_PER_SLOT}: run as its owner or with `isolation: none`",
        volume.path.display()
    ).into())
}

/// Where no ids are mapped, a task is one of all the others to the files.
fn check_unmapped(volume: &Volume, found: &fs::Metadata, refused: &io::Error) -> SetupResult<()> {
    let path = volume.path.display();
    let why = match refused.raw_os_error() {
        Some(libc::ENOSYS) => "before Linux 5.12",
        _ => "without ID-mapped mounts,",
    };
    let (cannot, way) = match (volume.read_only, is_open_to_all(found)) {
        (true, true) => return Ok(()),
        (true, false) => ("need it world-readable", "chmod -R o+rX it"),
        (false, _) => ("cannot write", "mount it read-only (:ro)"),
    };
    Err(format!(
        "cannot mount {path}: {why} tasks started by root {cannot}: run as a non-root user or with `isolation: none`, or {way}"
    ).into())
}

/// Whether everybody may read it.
fn is_open_to_all(found: &fs::Metadata) -> bool {
    let needed = if found.is_dir() { 0o005 } else { 0o004 };
    found.mode() & needed == needed
}

/// Mounts the volumes and a workload's tmpfs mounts in the root that is being built.
pub fn show(
    place: &SlotHandles<'_>,
    launch: &Launch,
    sources: &[Source],
    paths: MountPaths<'_>,
    seeder: &mut VolumeSeeder,
) -> SetupResult<()> {
    let root = paths.root;
    let in_memory = launch.container().map_or(&[][..], |it| it.tmpfs.as_slice());
    let mut requested: Vec<&Path> = sources.iter().map(|s| s.volume.at.as_path()).collect();
    requested.extend(in_memory.iter().map(|mount| mount.at.as_path()));
    let order = match launch.workload {
        Some(_) => paths.order(&requested),
        None => (0..requested.len()).collect(),
    };
    let mount_point = |path: &Path, is_folder: bool| match launch.workload {
        Some(_) => make_nested_place(root, path, is_folder),
        None => make_place(root, path, is_folder),
    };
    let mut places = vec![PathBuf::new(); sources.len()];
    for index in order {
        let Some(source) = sources.get(index) else {
            let mount = &in_memory[index - sources.len()];
            paths
                .resolve(&mount.at)
                .and_then(|path| mount_point(&path, true))
                .and_then(|target| tmpfs::mount(place, launch, mount, &target))
                .step(format_args!("mount a tmpfs at {}", mount.at.display()))?;
            continue;
        };
        let at = &source.volume.at;
        let named = format_args!("mount {} at {}", source.volume.path.display(), at.display());
        let path = paths.resolve(at).step(named)?;
        let target = mount_point(&path, source.is_folder).step(named)?;
        if paths.follow_links
            && source.is_folder
            && let Some(other) = places.iter().position(|place| *place == target)
            && requested[other] != at.as_path()
        {
            let (first, second) = (requested[other].display(), at.display());
            return Err(format!("the volumes at {first} and {second} resolve to the same directory; remove one, or set `image_volumes: false`").into());
        }
        source.tree.attach(&target).step(named)?;
        // Before the mount points of nested volumes make it non-empty.
        seeder.seed(at, root, &path).step(format_args!(
            "copy the image's files to the volume at {}",
            at.display()
        ))?;
        places[index] = target;
    }
    show_host_paths(launch, root, sources, &places)
}

/// Repeats the mounts at `places` wherever their host paths make them visible a second time.
fn show_host_paths(
    launch: &Launch,
    root: &Path,
    sources: &[Source],
    places: &[PathBuf],
) -> SetupResult<()> {
    // Outer ones first: the way to an inner one would take their place.
    let mut placed: Vec<_> = sources.iter().zip(places).collect();
    // As in Docker, a read-only subpath stays writable through a mount of its parent.
    placed.retain(|(source, _)| !is_subpath(launch, &source.volume));
    placed.sort_by_key(|(source, _)| &source.volume.path);
    for (inner, from) in placed.iter().filter(|(source, _)| source.volume.read_only) {
        for (outer, top) in placed.iter().filter(|(source, _)| !source.volume.read_only) {
            let named = format_args!("mount {} read-only", inner.volume.path.display());
            lay_over((&outer.volume.path, top), (&inner.volume.path, from)).step(named)?;
        }
    }
    let mut at_own: Vec<(&Path, PathBuf)> = Vec::new();
    placed.retain(|(source, _)| source.volume.at.starts_with(DEFAULT_DIRECTORY));
    for (source, first) in placed {
        let own = &source.volume.path;
        // Where it cannot be, it is not promised.
        if let Some((outer, top)) = at_own.iter().find(|(outer, _)| own.starts_with(outer)) {
            let _ = lay_over((outer, top), (own, first));
        } else if is_free(root, own, sources)
            && let Ok(second) = make_place(root, &path_in_root(own), source.is_folder)
            && bind(first, &second).is_ok()
        {
            at_own.push((own, second));
        }
    }
    Ok(())
}

fn bind(from: &Path, to: &Path) -> io::Result<()> {
    mounts::mount(
        &from.to_string_lossy(),
        to,
        "",
        libc::MS_BIND | libc::MS_REC,
        "",
    )
}

/// Shows a volume that lies within another there too, as writable as it is itself. Each is its path on the machine and where it is mounted.
/// Nothing is made in the outer one, and a way through a link is left alone.
fn lay_over((outer, top): (&Path, &Path), (inner, from): (&Path, &Path)) -> io::Result<()> {
    let is_real = |part: &Path| fs::symlink_metadata(top.join(part)).is_ok_and(|m| !m.is_symlink());
    let is_down = |rest: &Path| {
        rest.components()
            .all(|part| matches!(part, Component::Normal(_)))
    };
    match inner.strip_prefix(outer) {
        Ok(rest) if inner != outer && is_down(rest) && rest.ancestors().all(is_real) => {
            bind(from, &top.join(rest))
        }
        _ => Ok(()),
    }
}

/// Whether a volume can be seen at its own path too, as a plain process sees it: what a script writes there would else go with the task.
fn is_free(root: &Path, own: &Path, sources: &[Source]) -> bool {
    const OF_TASK: &[&str] = &[
        "/dev",
        "/proc",
        "/run/prism",
        "/run/shm",
        "/sys",
        DEFAULT_DIRECTORY,
    ];
    const WRITTEN_BY_ALL: &[&str] = &["/root", "/run", "/run/lock", "/tmp", "/var/tmp"];
    let there = root.join(own.strip_prefix("/").unwrap_or(own));
    let hides_nothing = match fs::symlink_metadata(&there) {
        Ok(meta) => meta.is_dir() && fs::read_dir(&there).is_ok_and(|mut all| all.next().is_none()),
        Err(e) => e.kind() == io::ErrorKind::NotFound,
    };
    hides_nothing
        && !OF_TASK.iter().any(|taken| own.starts_with(taken))
        && !WRITTEN_BY_ALL.iter().any(|taken| own == Path::new(taken))
        // A place in another volume would be made on the machine.
        && !sources.iter().any(|other| own.starts_with(&other.volume.at))
}
