//! Finds output files after all of a task's processes have exited. The kernel must never follow a
//! symlink here, because it would resolve on the host.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use glob::{MatchOptions, Pattern};
use prism_spec::{Manifest, ManifestEntry, TASK_DIR, limits};
use prism_types::TimeMs;

use super::input_links::{self, InputMount};
use super::uploads;

/// Maximum size of the file list, in bytes. It is sent to a server in one message.
const LIST_BYTES_MAX: usize = 8 << 20;
const ENTRY_OVERHEAD: usize = 150;
const LINKS_MAX: u32 = 40;
const PROBLEMS_MAX: usize = 3;
const TOO_LARGE: &str = "they exceed the task's `disk` or the limit of about 40,000 files; pack large numbers of files into an archive";

/// Stores a file and returns its digest and size.
type StoreFileFn<'a> = &'a dyn Fn(&Path) -> io::Result<(String, u64)>;

/// The node's directories that make up the files of a task.
#[derive(Clone, Copy, Debug)]
pub struct TaskDirs<'a> {
    /// The files that the task wrote in its working directory.
    pub root: &'a Path,
    /// Its inputs from other jobs.
    pub inputs: &'a [InputMount],
    /// The uploads that its outputs may refer to, from the topmost down.
    pub layers: &'a [PathBuf],
}

/// Resolves symlinks as the task would. Returns `None` if the path is missing or leaves `dirs`.
fn resolve(dirs: TaskDirs<'_>, path: &Path, links: &mut u32) -> Option<PathBuf> {
    let root = dirs.root;
    let mut resolved = root.to_owned();
    for part in path
        .strip_prefix(root)
        .or_else(|_| path.strip_prefix(TASK_DIR))
        .ok()?
        .components()
    {
        match part {
            Component::Normal(name) => resolved.push(name),
            Component::ParentDir if resolved != root && resolved.starts_with(root) => {
                resolved.pop();
            }
            _ => return None,
        }
        if resolved.symlink_metadata().ok()?.is_symlink() {
            *links = links.checked_sub(1)?;
            let target = resolved.parent()?.join(fs::read_link(&resolved).ok()?);
            resolved = input_links::find(root, dirs.inputs, &target)
                .or_else(|| resolve(dirs, &target, links))
                .or_else(|| uploads::find_file(root, dirs.layers, &target))?;
        }
    }
    Some(resolved)
}

/// Records a symlink to a file that cannot be saved. This is no failure: trackers link to volumes,
/// and checkpoints get pruned. An entry of `outputs` that is itself such a link stays missing.
fn record_dangling_link(manifest: &mut Manifest, path: &Path, target: &Path, matched: &[&String]) {
    manifest
        .missing
        .retain(|it| !matched.contains(&it) || Path::new(it) == path);
    let absolute = Path::new(TASK_DIR).join(path).with_file_name(target);
    let step = |depth: usize, part| match part {
        Component::ParentDir => depth.checked_sub(1),
        _ => Some(depth + 1),
    };
    let depth = absolute
        .strip_prefix(TASK_DIR)
        .ok()
        .and_then(|rest| rest.components().try_fold(0, step));
    let advice = match depth {
        Some(_) => "",
        None => ", skipped because it leaves the task's directory: copy the file to save it",
    };
    if manifest
        .missing
        .iter()
        .filter(|text| text.ends_with(')'))
        .count()
        < PROBLEMS_MAX
    {
        manifest
            .missing
            .push(format!("{path:?} (a link to {target:?}{advice})"));
    }
}

/// Lists a directory that is an output, so that it is saved even if it is empty.
fn record_dir(manifest: &mut Manifest, path: &Path, matched: &[&String]) {
    let text = path.to_str().filter(|text| text.len() <= limits::PATH_MAX);
    if let Some(text) = text.filter(|_| !matched.is_empty()) {
        manifest.missing.retain(|it| !matched.contains(&it));
        manifest.entries.push(ManifestEntry {
            path: text.to_owned(),
            ..ManifestEntry::default()
        });
    }
}

/// Lists the output directories that were uploaded empty, and to which the task wrote nothing.
fn record_uploaded_dirs(manifest: &mut Manifest, task: TaskDirs<'_>, wanted: &[String]) {
    for text in wanted {
        if uploads::is_empty_dir(task.root, task.layers, Path::new(text)) {
            record_dir(manifest, Path::new(text), &[text]);
        }
    }
}

/// Returns a note for a renamed project directory, for which overlayfs stores only a redirect.
fn renamed_dir_note(dir: &Path, path: &Path) -> Option<String> {
    rustix::fs::lgetxattr(dir, "trusted.overlay.redirect", &mut [0_u8; 0][..]).ok()?;
    Some(format!(
        "{path:?} (the original contents of a moved directory are not saved: copy it instead)"
    ))
}

/// Whether a pattern matches `path` or one of its parent directories.
fn matches_path(text: &str, pattern: Option<&Pattern>, path: &Path) -> bool {
    let shell_options = MatchOptions {
        require_literal_separator: true,
        require_literal_leading_dot: true,
        case_sensitive: true,
    };
    path.ancestors()
        .filter(|path| *path != Path::new(""))
        .any(|path| {
            path == Path::new(text)
                || pattern.is_some_and(|pattern| pattern.matches_path_with(path, shell_options))
        })
}

/// Stores the files of a task that match `wanted`, and lists them with the empty directories.
///
/// # Errors
/// Fails if a file cannot be read or stored, or the outputs exceed a limit.
pub fn collect(
    task: TaskDirs<'_>,
    wanted: &[String],
    bytes_max: u64,
    store: StoreFileFn<'_>,
) -> io::Result<Manifest> {
    let patterns: Vec<_> = wanted
        .iter()
        .map(|text| (text, Pattern::new(text).ok()))
        .collect();
    let mut manifest = Manifest {
        missing: wanted.to_vec(),
        ..Manifest::default()
    };
    let (mut found, mut bytes, mut listed) = (Vec::new(), 0_u64, 0);
    let is_dir = task.root.symlink_metadata()?.is_dir();
    let mut dirs = Vec::from_iter(is_dir.then(|| (task.root.to_owned(), PathBuf::new())));
    while let Some((dir, relative)) = dirs.pop() {
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            let path = relative.join(entry.file_name());
            let is_link = entry.file_type()?.is_symlink();
            let matched: Vec<&String> = patterns
                .iter()
                .filter(|(text, pattern)| matches_path(text, pattern.as_ref(), &path))
                .map(|(text, _)| *text)
                .collect();
            if matched.is_empty()
                && !entry.file_type()?.is_dir()
                && !wanted.iter().any(|text| Path::new(text).starts_with(&path))
            {
                continue;
            }
            let Some(real) = (if is_link {
                resolve(task, &entry.path(), &mut { LINKS_MAX })
            } else {
                Some(entry.path())
            }) else {
                record_dangling_link(
                    &mut manifest,
                    &path,
                    &fs::read_link(entry.path())?,
                    &matched,
                );
                continue;
            };
            let meta = real.symlink_metadata()?;
            if meta.is_dir() && !dir.starts_with(&real) {
                record_dir(&mut manifest, &path, &matched);
                let note = renamed_dir_note(&real, &path).filter(|_| !matched.is_empty());
                manifest.missing.extend(note);
                dirs.push((real, path.clone()));
            } else if meta.is_file() && !matched.is_empty() {
                manifest.missing.retain(|text| !matched.contains(&text));
                let is_own = !is_link && real.starts_with(task.root);
                bytes = bytes.saturating_add(if is_own { meta.len() } else { 0 });
                match path.to_str().filter(|text| text.len() <= limits::PATH_MAX) {
                    Some(text) if meta.len() <= bytes_max => {
                        found.push((text.to_owned(), real, meta))
                    }
                    _ => manifest.refused.push(format!(
                        "{path:?} is too large, or its name is too long or not UTF-8"
                    )),
                }
            }
            listed += matched.len().min(1) * (ENTRY_OVERHEAD + path.as_os_str().len());
            if listed > LIST_BYTES_MAX || bytes > bytes_max {
                return Err(io::Error::other(TOO_LARGE));
            }
        }
    }
    manifest.refused.truncate(PROBLEMS_MAX);
    record_uploaded_dirs(&mut manifest, task, wanted);
    store_entries(manifest, found, store)
}

/// Stores each file, given by its name and resolved path, and adds it to the manifest. Directories
/// with contents need no entry.
fn store_entries(
    mut manifest: Manifest,
    found: Vec<(String, PathBuf, fs::Metadata)>,
    store: StoreFileFn<'_>,
) -> io::Result<Manifest> {
    for (path, real, meta) in found {
        let (sha256, size) = store(&real)?;
        let modified = TimeMs(
            u64::try_from(meta.mtime())
                .unwrap_or(0)
                .saturating_mul(1_000),
        );
        manifest.entries.push(ManifestEntry {
            path,
            sha256: Some(sha256),
            size,
            executable: meta.mode() & 0o100 != 0,
            modified,
            link: None,
        });
    }
    let parent = |entry: &ManifestEntry| Some(entry.path.rsplit_once('/')?.0.to_owned());
    let parents = BTreeSet::from_iter(manifest.entries.iter().filter_map(parent));
    manifest.entries.retain(|it| !parents.contains(&it.path));
    manifest.entries.sort_by(|a, b| a.path.cmp(&b.path));
    manifest.entries.dedup_by(|a, b| a.path == b.path);
    Ok(manifest)
}
