//! Finds output files after all of a task's processes have exited. The kernel must never follow a
//! symlink here, because it would resolve on the host.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use glob::{MatchOptions, Pattern};
use prism_spec::{Manifest, ManifestEntry, TASK_DIR, limits};
use prism_types::TimeMs;

/// What the list of them may take: it goes to a server in one message.
const LIST_MAX: usize = 8 << 20;
const ENTRY: usize = 150;
const LINKS_MAX: u32 = 40;
const REFUSALS_TOLD: usize = 3;

/// Keeps a file; answers its digest and size.
type StoreFileFn<'a> = &'a dyn Fn(&Path) -> io::Result<(String, u64)>;

/// Where a path leads, as the task saw it; `None` if that is out of its directory, or nowhere.
fn resolve(top: &Path, path: &Path, links: &mut u32) -> Option<PathBuf> {
    let mut at = top.to_owned();
    for part in path
        .strip_prefix(top)
        .or_else(|_| path.strip_prefix(TASK_DIR))
        .ok()?
        .components()
    {
        match part {
            Component::Normal(name) => at.push(name),
            Component::ParentDir if at != top => drop(at.pop()),
            _ => return None,
        }
        if at.symlink_metadata().ok()?.is_symlink() {
            *links = links.checked_sub(1)?;
            at = resolve(top, &at.parent()?.join(fs::read_link(&at).ok()?), links)?;
        }
    }
    Some(at)
}

/// Of a link to what the task has not written. Trackers link to the project's files, and a checkpoint may have been pruned: that fails no task.
fn note_link(manifest: &mut Manifest, path: &Path, to: &Path) {
    let whole = Path::new(TASK_DIR).join(path).with_file_name(to);
    let step = |depth: usize, part| match part {
        Component::ParentDir => depth.checked_sub(1),
        _ => Some(depth + 1),
    };
    let depth = whole
        .strip_prefix(TASK_DIR)
        .ok()
        .and_then(|rest| rest.components().try_fold(0, step));
    if depth.is_none() {
        manifest.refused.push(format!(
            "{path:?} is a link to {to:?}, outside the task's directory: copy the file instead"
        ));
    } else if manifest
        .missing
        .iter()
        .filter(|text| text.ends_with(')'))
        .count()
        < REFUSALS_TOLD
    {
        manifest
            .missing
            .push(format!("{path:?} (a link to {to:?})"));
    }
}

/// Of a folder of the project that was renamed: the overlay has only noted that.
fn moved(folder: &Path, path: &Path) -> Option<String> {
    rustix::fs::lgetxattr(folder, "trusted.overlay.redirect", &mut [0_u8; 0][..]).ok()?;
    Some(format!(
        "{path:?} (the original contents of a moved directory are not saved: copy it instead)"
    ))
}

/// Whether a pattern names a path or a folder above it.
fn names(text: &str, pattern: Option<&Pattern>, path: &Path) -> bool {
    let as_in_shells = MatchOptions {
        require_literal_separator: true,
        require_literal_leading_dot: true,
        case_sensitive: true,
    };
    path.ancestors()
        .filter(|path| *path != Path::new(""))
        .any(|path| {
            path == Path::new(text)
                || pattern.is_some_and(|pattern| pattern.matches_path_with(path, as_in_shells))
        })
}

pub(super) fn collect(
    top: &Path,
    wanted: &[String],
    bytes_max: u64,
    keep: StoreFileFn<'_>,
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
    let mut folders = Vec::from_iter(
        top.symlink_metadata()?
            .is_dir()
            .then(|| (top.to_owned(), PathBuf::new())),
    );
    while let Some((folder, known_as)) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let entry = entry?;
            let (path, is_link) = (
                known_as.join(entry.file_name()),
                entry.file_type()?.is_symlink(),
            );
            let by: Vec<&String> = patterns
                .iter()
                .filter(|(text, pattern)| names(text, pattern.as_ref(), &path))
                .map(|(text, _)| *text)
                .collect();
            if by.is_empty()
                && !entry.file_type()?.is_dir()
                && !wanted.iter().any(|text| Path::new(text).starts_with(&path))
            {
                continue;
            }
            let Some(real) = (if is_link {
                resolve(top, &entry.path(), &mut { LINKS_MAX })
            } else {
                Some(entry.path())
            }) else {
                manifest.missing.retain(|text| !by.contains(&text));
                note_link(&mut manifest, &path, &fs::read_link(entry.path())?);
                continue;
            };
            let meta = real.symlink_metadata()?;
            if meta.is_dir() && !folder.starts_with(&real) {
                manifest
                    .missing
                    .extend(moved(&real, &path).filter(|_| !by.is_empty()));
                folders.push((real, path.clone()));
            } else if meta.is_file() && !by.is_empty() {
                manifest.missing.retain(|text| !by.contains(&text));
                bytes = bytes.saturating_add(if is_link { 0 } else { meta.len() });
                match path.to_str().filter(|text| text.len() <= limits::PATH_MAX) {
                    Some(text) if meta.len() <= bytes_max => {
                        found.push((text.to_owned(), real, meta))
                    }
                    _ => manifest.refused.push(format!(
                        "{path:?} is too large, or its name is too long or not UTF-8"
                    )),
                }
            }
            listed += by.first().map_or(0, |_| ENTRY + path.as_os_str().len());
            if listed > LIST_MAX || bytes > bytes_max {
                return Err(io::Error::other(
                    "they exceed the task's `disk` or the limit of about 40,000 files; pack large numbers of files into an archive",
                ));
            }
        }
    }
    manifest.refused.truncate(REFUSALS_TOLD);
    with_entries(manifest, found, keep)
}

/// Keeps each file, given by its name and where it really is.
fn with_entries(
    mut manifest: Manifest,
    mut found: Vec<(String, PathBuf, fs::Metadata)>,
    keep: StoreFileFn<'_>,
) -> io::Result<Manifest> {
    found.sort_by(|a, b| a.0.cmp(&b.0));
    for (path, real, meta) in found {
        let (sha256, size) = keep(&real)?;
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
    Ok(manifest)
}
