//! Builds the manifest of a directory. Digests in large directories are cached by inode and ctime.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ignore::WalkBuilder;
use prism_objects::sha256_of;
use prism_spec::{Manifest, ManifestEntry, limits};
use prism_types::TimeMs;

use super::{Progress, note};

/// What tools keep in a project for themselves.
const LEFT_OUT: &[&str] = &[
    ".git",
    ".hg",
    ".ipynb_checkpoints",
    "__pycache__",
    "lost+found",
    "nohup.out",
];
/// Less is read again sooner than it is looked up.
const REMEMBERED_FROM: u64 = 32 << 20;

type ScannedFiles = BTreeMap<String, Metadata>;

fn about(path: &Path) -> impl Fn(io::Error) -> io::Error {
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
            .ok_or_else(|| about(entry.path())(io::Error::other("its name is not UTF-8")))?;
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

fn manifest(root: &Path, found: ScannedFiles) -> io::Result<Manifest> {
    let (mut done, total) = (0, found.values().map(Metadata::len).sum());
    let name = sha256_of(root.canonicalize()?.as_os_str().as_encoded_bytes())?.0;
    let memory = prism_local::cache::cache_dir()
        .filter(|_| total >= REMEMBERED_FROM)
        .map(|dir| dir.join("digests").join(name));
    let before: BTreeMap<String, String> = memory
        .as_ref()
        .and_then(|file| serde_json::from_slice(&fs::read(file).ok()?).ok())
        .unwrap_or_default();
    let (mut known, mut manifest, mut progress, began) = (
        BTreeMap::new(),
        Manifest::default(),
        Progress::new(),
        crate::server::now().0,
    );
    for (path, meta) in found {
        let (whole, mut entry) = (
            root.join(&path),
            ManifestEntry {
                path,
                ..ManifestEntry::default()
            },
        );
        if meta.is_symlink() {
            entry.link = Some(fs::read_link(&whole)?.display().to_string());
        } else if meta.is_file() {
            let stamp = format!(
                "{} {} {}.{} {}",
                meta.ino(),
                meta.len(),
                meta.ctime(),
                meta.ctime_nsec(),
                entry.path
            );
            let (sha256, size) = before
                .get(&stamp)
                .map_or_else(
                    || File::open(&whole).and_then(sha256_of),
                    |sha256| Ok((sha256.clone(), meta.len())),
                )
                .map_err(about(&whole))?;
            // A change within the same tick of the file system's clock would not show.
            if meta.ctime().unsigned_abs() + 2 < began / 1_000 {
                known.insert(stamp, sha256.clone());
            }
            (entry.sha256, entry.size, entry.executable) =
                (Some(sha256), size, meta.mode() & 0o100 != 0);
            entry.modified = TimeMs(
                u64::try_from(meta.mtime() * 1_000 + meta.mtime_nsec() / 1_000_000).unwrap_or(0),
            );
        }
        done += meta.len();
        progress.tell(&format!("reading {}", root.display()), done, total);
        manifest.entries.push(entry);
    }
    if let Some(file) = memory.filter(|_| known != before) {
        let _read_again_next_time = prism_fs::replace(&file, &serde_json::to_vec(&known)?);
    }
    Ok(manifest)
}

/// Of these files, wherever their links lead.
pub(super) fn files(root: &Path, paths: &[String]) -> io::Result<Manifest> {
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

/// Of all that is in a folder, but for conda's downloads and other environments.
pub(super) fn environment(root: &Path) -> io::Result<Manifest> {
    let is_conda = root.join("conda-meta").is_dir();
    let is_own = move |entry: &ignore::DirEntry| {
        entry.depth() > 1
            || !(entry.file_name() == ".git"
                || is_conda
                    && ["pkgs", "envs"]
                        .iter()
                        .any(|name| entry.file_name() == *name))
    };
    manifest(
        root,
        walk(
            root,
            WalkBuilder::new(root)
                .standard_filters(false)
                .filter_entry(is_own),
        )?,
    )
}

/// Of the packages in a folder: what is not ignored, and the modules that a build has put among that.
pub(super) fn sources(root: &Path) -> io::Result<Manifest> {
    let is_repository = ["pyproject.toml", "setup.py", ".git"]
        .iter()
        .any(|mark| root.join(mark).exists());
    let is_code = |name: &str, path: &Path| {
        is_module(name)
            || prism_fs::entries(path)
                .any(|(name, inner)| is_module(&name) || inner.join("__init__.py").exists())
    };
    let others =
        prism_fs::entries(root).filter(|(name, path)| is_repository && !is_code(name, path));
    let mut found = unignored(root, others.map(|(_, path)| path).collect())?;
    add_built(root, &mut found, |_| true);
    manifest(root, found)
}

/// Of what `.gitignore` and `.prismignore` leave, without `skipped`, and with `added` in the place of what is there.
pub(super) fn project(
    root: &Path,
    mut skipped: Vec<PathBuf>,
    added: Vec<ManifestEntry>,
) -> io::Result<Manifest> {
    skipped.extend(added.iter().map(|entry| root.join(&entry.path)));
    let mut found = unignored(root, skipped)?;
    // Not any: `local_settings.py` is ignored for its passwords.
    add_built(root, &mut found, |name| {
        [".so", "_version.py", "_pb2.py", "_pb2_grpc.py"]
            .iter()
            .any(|ending| name.ends_with(ending))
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
            Ok(within) if link.as_ref().is_some_and(|to| to.starts_with('/')) => {
                *link = Some(format!(
                    "./{}{}",
                    "../".repeat(path.matches('/').count()),
                    within.display()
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
    manifest.entries.extend(added);
    manifest.entries.sort_by(|a, b| a.path.cmp(&b.path));
    manifest.entries.dedup_by(|a, b| a.path == b.path);
    Ok(manifest)
}

fn unignored(root: &Path, mut skipped: Vec<PathBuf>) -> io::Result<ScannedFiles> {
    // What this very command writes would make each start another run.
    skipped.extend(
        [
            fs::read_link("/proc/self/fd/1").ok(),
            fs::read_link("/proc/self/fd/2").ok(),
            crate::dirs::state(),
            crate::dirs::config(),
        ]
        .into_iter()
        .flatten(),
    );
    let (own_rules, _) = ignore::gitignore::Gitignore::new(root.join(".prismignore"));
    let is_in_git = root.ancestors().any(|dir| dir.join(".git").exists());
    let (rules, left_out) = (own_rules.clone(), skipped.clone());
    let stays = |(path, _): &(String, Metadata)| {
        !rules.matched_path_or_any_parents(path, false).is_ignore()
            && !left_out
                .iter()
                .any(|above| root.join(path).starts_with(above))
            && !path.split('/').any(|part| LEFT_OUT.contains(&part))
    };
    let is_wanted = move |entry: &ignore::DirEntry| {
        let is_environment = || {
            entry.file_type().is_some_and(|kind| kind.is_dir())
                && ["pyvenv.cfg", "conda-meta", crate::verb::job::files::MARK]
                    .iter()
                    .any(|mark| entry.path().join(mark).exists())
        };
        !LEFT_OUT.iter().any(|name| entry.file_name() == *name)
            && !skipped.iter().any(|path| path == entry.path())
            && (!is_environment() || own_rules.matched(entry.path(), true).is_whitelist())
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
    let folders = found
        .iter()
        .filter(|(_, meta)| meta.is_dir())
        .map(|(path, _)| root.join(path));
    folders
        .chain([root.to_owned()])
        .try_for_each(|folder| check_rules(&folder))?;
    let inner = found
        .iter()
        .filter(|(path, meta)| meta.is_dir() && root.join(path).join(".git").exists());
    for above in Vec::from_iter(
        inner
            .map(|(path, _)| format!("{path}/"))
            .chain(is_in_git.then(String::new)),
    ) {
        let tracked = tracked_though_ignored(&root.join(&above))
            .into_iter()
            .flatten();
        found.extend(
            tracked
                .map(|(path, meta)| (format!("{above}{path}"), meta))
                .filter(stays),
        );
    }
    Ok(found)
}

/// `.gitignore` does not count for what git has: `data/` there is not meant for `src/data/load.py`.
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
        let whole = root.join(path);
        let meta = whole.metadata().ok().filter(Metadata::is_file)?;
        (whole.canonicalize().ok()? == whole).then(|| (path.to_owned(), meta))
    };
    Some(
        String::from_utf8_lossy(&listed)
            .split('\0')
            .filter_map(file)
            .collect(),
    )
}

/// Whether a project in this folder has a path.
pub fn has(root: &Path, path: &str) -> bool {
    root.canonicalize()
        .and_then(|root| unignored(&root, Vec::new()))
        .is_ok_and(|all| all.contains_key(path))
}

fn is_module(name: &str) -> bool {
    name.ends_with(".py") || name.ends_with(".so")
}

/// Adds the ignored modules that lie in folders which are not, if they are wanted.
fn add_built(root: &Path, found: &mut ScannedFiles, is_wanted: impl Fn(&str) -> bool) {
    let (own_rules, _) = ignore::gitignore::Gitignore::new(root.join(".prismignore"));
    let folders = Vec::from_iter(
        found
            .iter()
            .filter(|(_, meta)| meta.is_dir())
            .map(|(path, _)| format!("{path}/")),
    );
    for folder in folders.into_iter().chain([String::new()]) {
        for (name, path) in prism_fs::entries(&root.join(&folder)).filter(|(name, _)| {
            is_module(name)
                && is_wanted(name)
                && !own_rules
                    .matched(format!("{folder}{name}"), false)
                    .is_ignore()
        }) {
            found.extend(
                path.metadata()
                    .ok()
                    .filter(Metadata::is_file)
                    .map(|meta| (format!("{folder}{name}"), meta)),
            );
        }
    }
}

/// Rules in UTF-16, as PowerShell writes and appends them, would match nothing, and what they name would be sent.
fn check_rules(folder: &Path) -> io::Result<()> {
    let mut files = [".gitignore", ".prismignore"]
        .iter()
        .map(|name| folder.join(name));
    match files.find(|file| file.is_file() && fs::read(file).is_ok_and(|text| text.contains(&0))) {
        Some(file) => Err(about(&file)(io::Error::other(
            "it is encoded as UTF-16: save it as UTF-8",
        ))),
        None => Ok(()),
    }
}
