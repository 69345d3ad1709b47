//! Finds the files that a program has written and that no save includes.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::LazyLock;

use ignore::gitignore::Gitignore;
use prism_agent_blobs::{MAX_PATH_BYTES, WORKDIR_CHANGES, WORKDIR_ORIGINALS};
use prism_safe_files::walk::join;
use prism_types::agent::{LayerEntry, LayerListing};
use rustix::fs::{FileType, OFlags};

use crate::RootLayout;
use crate::error::Result;
use crate::index::DirectoryIndex;
use crate::scan::{DirectoryTree, FileStamp, ListedFile, WalkControl, below};
use crate::selection::{FileSelection, compile, is_workdir_record};
use crate::workdir::overwritten::SUFFIX;

pub(crate) const WARNINGS_MAX: usize = 10;
/// For each directory at the second level, so that one installed package cannot hide other files.
const WARNINGS_PER_TREE: usize = 2;
const VISITED_MAX: usize = 100_000;
/// Each level costs a request to the guest.
const GUEST_DEPTH_MAX: usize = 64;
const OUTSIDE: &str = "it is outside /agent; move it there, or add it to `ignore`";
const TOO_MANY: &str = "the sandbox has too many changed files to check; extend `ignore`";
const SPECIAL: &str = "it is a socket or FIFO; create it in /tmp";

/// Temporary files, caches, and the files that the sandbox writes itself.
static DISPOSABLE: LazyLock<Gitignore> = LazyLock::new(|| {
    let patterns = "/tmp /run /dev /var/tmp /var/cache /var/log /var/lock /var/run /var/lib/apt \
        /etc/hosts /etc/hostname /etc/resolv.conf /etc/passwd /etc/group /etc/ld.so.cache \
        .npm/ .nv/ **/.cargo/registry/ **/go/pkg/ .*_history .wget-hsts *.pyc *.tmp *.swp *.pid";
    compile(&Vec::from_iter(patterns.split_whitespace()))
});

/// Tells whether a version would include a path.
type SavedPaths<'a> = &'a dyn Fn(&[u8]) -> bool;

/// Shows a path that is relative to the sandbox's root.
pub(crate) fn display(path: &[u8]) -> String {
    format!("/{}", String::from_utf8_lossy(path))
}

/// The warnings for each directory at the second level.
#[derive(Default)]
struct WarningList(BTreeMap<Vec<u8>, Vec<String>>);

impl WarningList {
    fn tree(path: &[u8]) -> Vec<u8> {
        Vec::from_iter(path.split(|byte| *byte == b'/').take(2)).join(&b'/')
    }

    fn has_room(&self, path: &[u8]) -> bool {
        let listed = self.0.get(&Self::tree(path)).map_or(0, Vec::len);
        listed <= WARNINGS_PER_TREE && self.0.len() <= WARNINGS_MAX
    }

    fn into_vec(self) -> Vec<String> {
        self.0.into_values().flatten().collect()
    }

    fn add(&mut self, path: &[u8], cause: &str) {
        let tree = Self::tree(path);
        let listed = self.0.entry(tree.clone()).or_default();
        listed.push(match listed.len() {
            WARNINGS_PER_TREE => format!("more files in {} will not be saved", display(&tree)),
            _ => format!("{} will not be saved: {cause}", display(path)),
        });
    }
}

pub(crate) fn find(
    directory: &Path,
    selection: &mut FileSelection,
    index: &DirectoryIndex,
) -> Result<Vec<String>> {
    let (files, mut found) = (selection.list(directory, index)?, WarningList::default());
    find_in_directory(&files.directory, selection, &mut found)?;
    let is_saved = |path: &[u8]| files.contains(index, path);
    if let Some(root) = selection.root.as_ref().filter(|root| root.upper.exists()) {
        find_in_root(root, selection, &is_saved, &mut found)?;
    }
    let mut warnings = found.into_vec();
    let listed = files.listing.iter().map(|file| &file.path);
    let paths = index.paths_inside(WORKDIR_CHANGES).chain(listed);
    let copies = paths.filter(|path| path.ends_with(SUFFIX.as_bytes()) && is_saved(path));
    warnings.extend(BTreeSet::from_iter(copies).into_iter().filter_map(|path| {
        let path = below(WORKDIR_CHANGES, path)?.strip_suffix(SUFFIX.as_bytes())?;
        let name = String::from_utf8_lossy(path);
        Some(format!("code outside a step overwrote {name}; write it in a step. The saved version is {name}{SUFFIX}"))
    }));
    Ok(warnings)
}

fn find_in_directory(
    directory: &DirectoryTree,
    selection: &FileSelection,
    found: &mut WarningList,
) -> Result<()> {
    let mut visit = |file: ListedFile| {
        let path = join(b"agent", &file.path);
        if !found.has_room(&path)
            || selection.ignore.ignores(&file.path, file.is_directory()) == Some(true)
        {
            return Ok(WalkControl::SkipContents);
        }
        if selection.has_workdir() && is_workdir_record(&file.path) {
            found.add(&path, "the name is reserved; rename it");
            return Ok(WalkControl::SkipContents);
        }
        if file.is_special() {
            found.add(&path, SPECIAL);
        }
        Ok(WalkControl::Continue)
    };
    let Some(mut candidates) = selection.watcher.directory.special_files() else {
        return directory.walk(visit);
    };
    for name in [WORKDIR_CHANGES, WORKDIR_ORIGINALS] {
        if let Some(file) = directory.find(name, OFlags::PATH | OFlags::NOFOLLOW)? {
            candidates.push(ListedFile {
                path: name.to_vec(),
                stamp: FileStamp::new(&rustix::fs::fstat(file)?),
                link_target: None,
            });
        }
    }
    candidates
        .into_iter()
        .try_for_each(|file| visit(file).map(drop))
}

pub(crate) fn shorten(mut warnings: Vec<String>) -> Vec<String> {
    if warnings.len() > WARNINGS_MAX {
        warnings.truncate(WARNINGS_MAX);
        warnings.push("more files will not be saved".to_owned());
    }
    warnings
}

/// Names the first few files that were written since the indexed version.
pub(crate) fn changed(
    directory: &Path,
    selection: &mut FileSelection,
    index: &DirectoryIndex,
) -> Result<Vec<String>> {
    let listing = selection.list(directory, index)?.listing;
    let workdir = selection.root.as_ref().and_then(RootLayout::saved_workdir);
    let written = listing.iter().filter(|file| {
        file.stamp.is_regular()
            && index
                .get(&file.path)
                .is_none_or(|it| it.stamp != file.stamp)
    });
    let names = written.map(
        |file| match workdir.zip(below(WORKDIR_CHANGES, &file.path)) {
            Some((workdir, path)) => display(&join(workdir, path)),
            None => display(&join(b"agent", &file.path)),
        },
    );
    Ok(names.take(WARNINGS_MAX).collect())
}

/// Walks a guest's writable layer with one request for each level, so that skipped directories
/// cost nothing. The listings are untrusted.
pub(crate) fn find_in_guest(
    selection: &FileSelection,
    list: impl Fn(&[Vec<u8>]) -> LayerListing,
) -> Vec<String> {
    let Some(root) = &selection.root else {
        return Vec::new();
    };
    let (mut found, mut pending) = (WarningList::default(), vec![Vec::new()]);
    let (mut visited, mut depth) = (0, 0);
    while !pending.is_empty() {
        let listing = list(&std::mem::take(&mut pending));
        (visited, depth) = (visited + listing.entries.len(), depth + 1);
        let is_last = listing.is_truncated || visited > VISITED_MAX || depth > GUEST_DEPTH_MAX;
        for entry in listing.entries.into_iter().take(VISITED_MAX) {
            let file = listed_file(entry);
            match check(root, selection, None, &file, &mut found) {
                Ok(WalkControl::Continue) if file.is_directory() => pending.push(file.path),
                Ok(_) => {}
                // The image's version is unreadable, so the file counts as changed.
                Err(_) => found.add(&file.path, OUTSIDE),
            }
        }
        if is_last {
            let mut warnings = found.into_vec();
            warnings.push(TOO_MANY.to_owned());
            return warnings;
        }
    }
    found.into_vec()
}

fn listed_file(mut entry: LayerEntry) -> ListedFile {
    entry.path.truncate(MAX_PATH_BYTES);
    ListedFile {
        path: entry.path,
        stamp: FileStamp {
            mode: entry.mode,
            size: entry.size,
            modified: entry.modified,
            ..FileStamp::default()
        },
        link_target: None,
    }
}

fn find_in_root(
    root: &RootLayout,
    selection: &FileSelection,
    saved: SavedPaths<'_>,
    found: &mut WarningList,
) -> Result<()> {
    let mut visited = 0;
    DirectoryTree::open(&root.upper)?.walk(|file| {
        visited += 1;
        if visited > VISITED_MAX {
            found.add(&file.path, TOO_MANY);
            return Ok(WalkControl::Stop);
        }
        check(root, selection, Some(saved), &file, found)
    })
}

/// Adds a warning if an entry of the writable layer is a change that will be lost.
fn check(
    root: &RootLayout,
    selection: &FileSelection,
    saved: Option<SavedPaths<'_>>,
    file: &ListedFile,
    found: &mut WarningList,
) -> Result<WalkControl> {
    let workdir = root.saved_workdir();
    let (path, is_directory) = (OsStr::from_bytes(&file.path), file.is_directory());
    let in_workdir = workdir.and_then(|workdir| below(workdir, &file.path));
    let is_workdir = workdir == Some(&file.path[..]);
    if !found.has_room(&file.path)
        || DISPOSABLE.matched(path, is_directory).is_ignore()
        || (!is_workdir
            && selection
                .ignore
                .ignores_outside(in_workdir.unwrap_or(&file.path), is_directory))
        || root.mounts.contains(&Path::new("/").join(path))
    {
        return Ok(WalkControl::SkipContents);
    }
    if in_workdir.is_some_and(|path| selection.workdir.is_oversized(path)) {
        found.add(&file.path, &cause(selection, file, in_workdir));
        return Ok(WalkControl::SkipContents);
    }
    let is_saved = saved
        .zip(in_workdir)
        .is_some_and(|(saved, path)| saved(&join(WORKDIR_CHANGES, path)));
    if !is_directory
        && !is_saved
        && root
            .original(&file.path)?
            .is_none_or(|original| !original.has_metadata_of(file))
    {
        found.add(&file.path, &cause(selection, file, in_workdir));
    }
    Ok(WalkControl::Continue)
}

fn cause(selection: &FileSelection, file: &ListedFile, in_workdir: Option<&[u8]>) -> String {
    let Some(path) = in_workdir else {
        return OUTSIDE.to_owned();
    };
    if matches!(file.stamp.file_type(), FileType::Fifo | FileType::Socket) {
        return SPECIAL.to_owned();
    }
    match selection.workdir.written_by_setup(path).map(String::from_utf8_lossy) {
        Some(path) => format!("code outside a step wrote {path:?}; do that in a step, or add it to `ignore`"),
        None => "the saved files would exceed the directory's limits; use a volume, or add it to `ignore`".to_owned(),
    }
}
