//! Warns about symlinks in volumes that resolve on the host but dangle in a sandbox. Programs often skip such
//! links and complete without the data.

use std::collections::VecDeque;
use std::fs::DirEntry;
use std::path::{Component, Path, PathBuf};

use prism_spec::{JobSpec, TASK_DIR, VolumeSpec};

use crate::output::text::quoted;

/// Most entries of a volume that are looked at, those nearest to its top: it may be of any size.
const ENTRIES: usize = 5_000;

/// What a sandbox has of the machine, or an image in its place.
const SYSTEM: [&str; 8] = [
    "/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc", "/dev", "/proc",
];

/// A line about the first such link, and how to show what it leads to.
pub fn doubt(spec: &JobSpec) -> Option<String> {
    let (link, target, meant) = spec.volumes.iter().find_map(|volume| first(spec, volume))?;
    let real = link.canonicalize().ok()?;
    // Its neighbours are most likely linked to as well.
    let (from, at) = match (real.parent(), meant.parent()) {
        (Some(from), Some(at))
            if real.file_name() == meant.file_name()
                && real.is_file()
                && at.parent().is_some()
                && at != Path::new(TASK_DIR) =>
        {
            (from, at)
        }
        _ => (&*real, &*meant),
    };
    Some(format!(
        "{} is a link to {}, which tasks cannot access: add the target to `volumes`, or use --volume {}",
        link.display(),
        target.display(),
        quoted(&format!("{}:{}:ro", from.display(), at.display()))
    ))
}

/// What a volume has nearest to its top. Hidden folders, such as `.venv`, hold no data.
pub fn entries(volume: &VolumeSpec) -> Vec<DirEntry> {
    let (mut folders, mut found) = (VecDeque::from([PathBuf::from(&volume.path)]), Vec::new());
    while let Some(folder) = folders.pop_front().filter(|_| found.len() < ENTRIES) {
        for entry in folder
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .take(ENTRIES - found.len())
        {
            if entry.file_type().is_ok_and(|kind| kind.is_dir())
                && !entry.file_name().as_encoded_bytes().starts_with(b".")
            {
                folders.push_back(entry.path());
            }
            found.push(entry);
        }
    }
    found
}

/// The link, what it says, and where that is for a task.
fn first(spec: &JobSpec, volume: &VolumeSpec) -> Option<(PathBuf, PathBuf, PathBuf)> {
    entries(volume).into_iter().find_map(|entry| {
        let path = entry.file_type().ok()?.is_symlink().then(|| entry.path())?;
        let target = path.read_link().ok()?;
        let at = Path::new(&volume.at).join(path.parent()?.strip_prefix(&volume.path).ok()?);
        let meant = without_dots(&at.join(&target));
        (!is_seen(spec, &meant) && path.exists()).then_some((path, target, meant))
    })
}

/// Whether a sandbox has something of its own there.
pub fn is_of_system(path: &Path) -> bool {
    SYSTEM.iter().any(|top| path.starts_with(top))
}

fn is_seen(spec: &JobSpec, path: &Path) -> bool {
    // One in the working directory is at its own path too.
    let shows = |volume: &VolumeSpec| {
        path.starts_with(&volume.at)
            || Path::new(&volume.at).starts_with(TASK_DIR) && path.starts_with(&volume.path)
    };
    let mut sent = spec.files.iter();
    is_of_system(path)
        || spec.volumes.iter().any(shows)
        || sent.any(|file| Path::new(TASK_DIR).join(&file.path).starts_with(path))
}

fn without_dots(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(plain.pop()),
            part => plain.push(part),
        }
    }
    plain
}
