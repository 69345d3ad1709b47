//! Builds the manifest of a directory. Digests in large directories are cached by inode and ctime.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ignore::WalkBuilder;
use prism_objects::sha256_of;
use prism_spec::{Manifest, ManifestEntry, limits};
use prism_types::TimeMs;

use super::{bytecode, hashing, note};

/// Tool metadata that is excluded from a project.
const EXCLUDED_NAMES: &[&str] = &[
    ".git",
    ".hg",
    ".ipynb_checkpoints",
    "__pycache__",
    "lost+found",
    "nohup.out",
];
/// Below this total size, hashing again is faster than using the digest cache.
const CACHE_THRESHOLD_BYTES: u64 = 32 << 20;

type ScannedFiles = BTreeMap<String, Metadata>;

pub(super) fn path_error(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |e| io::Error::other(format!("{}: {e}", path.display()))
}

fn walk(root: &Path, walker: &WalkBuilder) -> io::Result<ScannedFiles> {
    walk_reporting(root, walker, |_| {})
}

/// Calls `skipped` for each socket, pipe and device, which a manifest cannot hold.
fn walk_reporting(
    root: &Path,
    walker: &WalkBuilder,
    mut skipped: impl FnMut(&Path),
) -> io::Result<ScannedFiles> {
    let mut found = ScannedFiles::new();
    for entry in walker.build() {
        let entry = entry.map_err(io::Error::other)?;
        let path = entry
            .path()
            .strip_prefix(root)
            .ok()
            .and_then(Path::to_str)
            .ok_or_else(|| path_error(entry.path())(io::Error::other("its name is not UTF-8")))?;
        let meta = entry.metadata().map_err(io::Error::other)?;
        if entry.depth() > 0 && (meta.is_file() || meta.is_dir() || meta.is_symlink()) {
            found.insert(path.to_owned(), meta);
        } else if entry.depth() > 0 {
            skipped(entry.path());
        }
        if found.len() > limits::TREE_FILES_MAX {
            return Err(io::Error::other(format!(
                "it has more than {} files: mount data with `volumes`",
                limits::TREE_FILES_MAX
            )));
        }
    }
    Ok(found)
}

/// The key of a file in the digest cache.
fn cache_key(path: &str, meta: &Metadata) -> String {
    let (inode, size) = (meta.ino(), meta.len());
    format!(
        "{inode} {size} {}.{} {path}",
        meta.ctime(),
        meta.ctime_nsec()
    )
}

pub(crate) fn manifest(root: &Path, found: ScannedFiles) -> io::Result<Manifest> {
    let total: u64 = found.values().map(Metadata::len).sum();
    let name = sha256_of(root.canonicalize()?.as_os_str().as_encoded_bytes())?.0;
    let cache_file = prism_local_runs::cache::cache_dir()
        .filter(|_| total >= CACHE_THRESHOLD_BYTES)
        .map(|dir| dir.join("digests").join(name));
    let cached: BTreeMap<String, String> = cache_file
        .as_ref()
        .and_then(|file| serde_json::from_slice(&fs::read(file).ok()?).ok())
        .unwrap_or_default();
    let started = crate::server::now().0;
    let mut uncached = Vec::new();
    for (path, meta) in &found {
        if meta.is_file() && !cached.contains_key(&cache_key(path, meta)) {
            uncached.push((path.as_str(), meta.len()));
        }
    }
    let mut hashed = hashing::hash_files(root, &uncached)?;
    let (mut digests, mut manifest) = (BTreeMap::new(), Manifest::default());
    for (path, meta) in found {
        let (absolute, mut entry) = (
            root.join(&path),
            ManifestEntry {
                path,
                ..ManifestEntry::default()
            },
        );
        if meta.is_symlink() {
            entry.link = Some(fs::read_link(&absolute)?.display().to_string());
        } else if meta.is_file() {
            let key = cache_key(&entry.path, &meta);
            let (sha256, size) = hashed
                .remove(&entry.path)
                .unwrap_or_else(|| (cached[&key].clone(), meta.len()));
            // Do not cache recently changed files. Another change in the same clock tick would go unnoticed.
            if meta.ctime().unsigned_abs() + 2 < started / 1_000 {
                digests.insert(key, sha256.clone());
            }
            (entry.sha256, entry.size, entry.executable) =
                (Some(sha256), size, meta.mode() & 0o100 != 0);
            entry.modified = TimeMs(
                u64::try_from(meta.mtime() * 1_000 + meta.mtime_nsec() / 1_000_000).unwrap_or(0),
            );
        }
        manifest.entries.push(entry);
    }
    if let Some(file) = cache_file.filter(|_| digests != cached) {
        // On failure, the next scan hashes the files again.
        let _ = prism_fs::replace(&file, &serde_json::to_vec(&digests)?);
    }
    Ok(manifest)
}

/// Builds the manifest of these files, following symlinks.
pub(crate) fn files(root: &Path, paths: &[String]) -> io::Result<Manifest> {
    manifest(
        root,
        paths
            .iter()
            .map(|path| Ok((path.clone(), root.join(path).metadata()?)))
            .collect::<io::Result<_>>()?,
    )
}

/// The manifest of a bind source: `file` in `root`, or all of `root` regardless of ignore files.
/// File times are fixed, so that a fresh checkout restarts no service.
pub(crate) fn bind_source(
    root: &Path,
    file: Option<&str>,
    skipped: impl FnMut(&Path),
) -> io::Result<Manifest> {
    let mut manifest = match file {
        Some(file) => files(root, &[file.to_owned()])?,
        None => {
            let found = walk_reporting(
                root,
                WalkBuilder::new(root).standard_filters(false),
                skipped,
            )?;
            manifest(root, found)?
        }
    };
    for entry in &mut manifest.entries {
        entry.modified = TimeMs::default();
    }
    Ok(manifest)
}

/// Builds the manifest of an environment, without `.git`, unneeded bytecode caches, or conda's
/// package cache and nested environments. `is_optimised` says whether the job uses `python -O`.
/// The directories in `emptied` are listed without their contents.
pub(super) fn environment(
    root: &Path,
    is_optimised: bool,
    emptied: &[PathBuf],
) -> io::Result<Manifest> {
    let (is_conda, emptied) = (root.join("conda-meta").is_dir(), emptied.to_vec());
    let is_included = move |entry: &ignore::DirEntry| {
        if emptied.iter().any(|dir| entry.path().parent() == Some(dir)) {
            return false;
        }
        entry.depth() > 1
            || !(entry.file_name() == ".git"
                || is_conda
                    && ["pkgs", "envs"]
                        .iter()
                        .any(|name| entry.file_name() == *name))
    };
    let mut found = walk(
        root,
        WalkBuilder::new(root)
            .standard_filters(false)
            .filter_entry(is_included),
    )?;
    let is_unneeded = |path: &&String| {
        bytecode::source_of_unneeded(path, is_optimised)
            .is_some_and(|source| found.contains_key(&source))
    };
    let unneeded: Vec<String> = found.keys().filter(is_unneeded).cloned().collect();
    for path in &unneeded {
        found.remove(path);
    }
    manifest(root, found)
}

/// Builds the manifest of the packages in a source directory: files that are not ignored, plus
/// built modules among them.
pub(super) fn sources(root: &Path) -> io::Result<Manifest> {
    let is_repository = ["pyproject.toml", "setup.py", ".git"]
        .iter()
        .any(|marker| root.join(marker).exists());
    let is_code = |name: &str, path: &Path| {
        is_module(name)
            || prism_fs::entries(path)
                .any(|(name, inner)| is_module(&name) || inner.join("__init__.py").exists())
    };
    let others =
        prism_fs::entries(root).filter(|(name, path)| is_repository && !is_code(name, path));
    let mut found = unignored(root, others.map(|(_, path)| path).collect())?;
    add_built_modules(root, &mut found, |_| true);
    manifest(root, found)
}

/// The projects that have been scanned for one file, by root and skipped paths. A pipeline's stages
/// usually share one.
#[derive(Debug, Default)]
pub struct ProjectScans(BTreeMap<(PathBuf, Vec<PathBuf>), Manifest>);

impl ProjectScans {
    /// Builds the manifest of a project, honouring `.gitignore` and `.prismignore`. Omits `skipped`.
    /// Entries in `added` replace those on disk.
    pub(super) fn project(
        &mut self,
        root: &Path,
        mut skipped: Vec<PathBuf>,
        added: Vec<ManifestEntry>,
    ) -> io::Result<Manifest> {
        skipped.extend(added.iter().map(|entry| root.join(&entry.path)));
        // Most mount points do not exist here, and must not make the stages' scans differ.
        skipped.retain(|path| path.symlink_metadata().is_ok());
        let mut manifest = match self.0.entry((root.to_owned(), skipped.clone())) {
            Entry::Occupied(scanned) => scanned.get().clone(),
            Entry::Vacant(unscanned) => unscanned.insert(project(root, skipped)?).clone(),
        };
        manifest.entries.extend(added);
        manifest.entries.sort_by(|a, b| a.path.cmp(&b.path));
        manifest.entries.dedup_by(|a, b| a.path == b.path);
        Ok(manifest)
    }
}

fn project(root: &Path, skipped: Vec<PathBuf>) -> io::Result<Manifest> {
    let mut found = unignored(root, skipped)?;
    // Add only known generated modules. A file such as `local_settings.py` is ignored because it holds passwords.
    add_built_modules(root, &mut found, |name| {
        [".so", "_version.py", "_pb2.py", "_pb2_grpc.py"]
            .iter()
            .any(|suffix| name.ends_with(suffix))
    });
    let mut manifest = manifest(root, found)?;
    let mut outside = None;
    for ManifestEntry { path, link, .. } in manifest
        .entries
        .iter_mut()
        .filter(|entry| entry.link.is_some())
    {
        let Ok(real) = root.join(&*path).canonicalize() else {
            continue;
        };
        match real.strip_prefix(root) {
            Ok(relative) if link.as_ref().is_some_and(|to| to.starts_with('/')) => {
                *link = Some(format!(
                    "./{}{}",
                    "../".repeat(path.matches('/').count()),
                    relative.display()
                ))
            }
            Err(_) if !real.starts_with("/usr") => {
                outside = Some(format!(
                    "{path} is a link to {}, outside the project; mount it with `volumes: [{path}]`",
                    real.display()
                ))
            }
            _ => {}
        }
    }
    outside.inspect(|text| note(text));
    Ok(manifest)
}

pub(crate) fn unignored(root: &Path, mut skipped: Vec<PathBuf>) -> io::Result<ScannedFiles> {
    // Skip files that this command writes, which would make every invocation look like a new run.
    skipped.extend(
        [
            crate::platform::path_of(io::stdout()),
            crate::platform::path_of(io::stderr()),
            crate::dirs::state(),
            crate::dirs::config(),
        ]
        .into_iter()
        .flatten(),
    );
    let (prismignore, _) = ignore::gitignore::Gitignore::new(root.join(".prismignore"));
    let is_in_git = root.ancestors().any(|dir| dir.join(".git").exists());
    let (rules, excluded) = (prismignore.clone(), skipped.clone());
    let is_included = |(path, _): &(String, Metadata)| {
        !rules.matched_path_or_any_parents(path, false).is_ignore()
            && !excluded
                .iter()
                .any(|prefix| root.join(path).starts_with(prefix))
            && !path.split('/').any(|part| EXCLUDED_NAMES.contains(&part))
    };
    let is_wanted = move |entry: &ignore::DirEntry| {
        let is_environment = || {
            entry.file_type().is_some_and(|kind| kind.is_dir())
                && [
                    "pyvenv.cfg",
                    "conda-meta",
                    crate::verb::job::files::MARKER_FILE,
                ]
                .iter()
                .any(|marker| entry.path().join(marker).exists())
        };
        !EXCLUDED_NAMES.iter().any(|name| entry.file_name() == *name)
            && !skipped.iter().any(|path| path == entry.path())
            && (!is_environment() || prismignore.matched(entry.path(), true).is_whitelist())
            && !crate::verb::sweep::report::is_report(entry.path())
    };
    let mut walker = WalkBuilder::new(root);
    walker
        .hidden(false)
        .ignore(false)
        .parents(is_in_git)
        .require_git(is_in_git)
        .add_custom_ignore_filename(".prismignore")
        .filter_entry(is_wanted);
    let mut found = walk(root, &walker)?;
    let dirs = found
        .iter()
        .filter(|(_, meta)| meta.is_dir())
        .map(|(path, _)| root.join(path));
    dirs.chain([root.to_owned()])
        .try_for_each(|folder| check_ignore_encoding(&folder))?;
    let inner = found
        .iter()
        .filter(|(path, meta)| meta.is_dir() && root.join(path).join(".git").exists());
    for prefix in Vec::from_iter(
        inner
            .map(|(path, _)| format!("{path}/"))
            .chain(is_in_git.then(String::new)),
    ) {
        let tracked = tracked_though_ignored(&root.join(&prefix))
            .into_iter()
            .flatten();
        found.extend(
            tracked
                .map(|(path, meta)| (format!("{prefix}{path}"), meta))
                .filter(is_included),
        );
    }
    Ok(found)
}

/// Lists files that git tracks although `.gitignore` matches them, as `data/` matches `src/data/load.py`.
fn tracked_though_ignored(root: &Path) -> Option<ScannedFiles> {
    let mut git = std::process::Command::new("git");
    git.args([
        "-c",
        "core.fsmonitor=",
        "ls-files",
        "-ciz",
        "--exclude-standard",
    ]);
    let listed = git.current_dir(root).output().ok()?.stdout;
    let file = |path: &str| {
        let absolute = root.join(path);
        let meta = absolute.metadata().ok().filter(Metadata::is_file)?;
        (absolute.canonicalize().ok()? == absolute).then(|| (path.to_owned(), meta))
    };
    Some(
        String::from_utf8_lossy(&listed)
            .split('\0')
            .filter_map(file)
            .collect(),
    )
}

/// Whether the project in `root` includes `path`.
pub fn includes(root: &Path, path: &str) -> bool {
    root.canonicalize()
        .and_then(|root| unignored(&root, Vec::new()))
        .is_ok_and(|all| all.contains_key(path))
}

fn is_module(name: &str) -> bool {
    name.ends_with(".py") || name.ends_with(".so")
}

/// Adds ignored modules that `is_wanted` accepts, from directories that are not themselves ignored.
fn add_built_modules(root: &Path, found: &mut ScannedFiles, is_wanted: impl Fn(&str) -> bool) {
    let (prismignore, _) = ignore::gitignore::Gitignore::new(root.join(".prismignore"));
    let dirs = Vec::from_iter(
        found
            .iter()
            .filter(|(_, meta)| meta.is_dir())
            .map(|(path, _)| format!("{path}/")),
    );
    for dir in dirs.into_iter().chain([String::new()]) {
        for (name, path) in prism_fs::entries(&root.join(&dir)).filter(|(name, _)| {
            is_module(name)
                && is_wanted(name)
                && !prismignore
                    .matched(format!("{dir}{name}"), false)
                    .is_ignore()
        }) {
            found.extend(
                path.metadata()
                    .ok()
                    .filter(Metadata::is_file)
                    .map(|meta| (format!("{dir}{name}"), meta)),
            );
        }
    }
}

/// Rejects ignore files in UTF-16, as PowerShell writes them. Their rules would match nothing, so
/// ignored files would be uploaded.
fn check_ignore_encoding(dir: &Path) -> io::Result<()> {
    let mut files = [".gitignore", ".prismignore"]
        .iter()
        .map(|name| dir.join(name));
    match files.find(|file| file.is_file() && fs::read(file).is_ok_and(|text| text.contains(&0))) {
        Some(file) => Err(path_error(&file)(io::Error::other(
            "it is encoded as UTF-16: save it as UTF-8",
        ))),
        None => Ok(()),
    }
}
