//! Chooses the files of a version: the agent's directory without ignored paths, and the changes
//! that steps made to the working directory.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use prism_agent_blobs::{WORKDIR_CHANGES, WORKDIR_ORIGINALS};
use prism_fs::{AtomicWrite, Durability};
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::watch::ChangeWatcher;
use crate::workdir::{RootLayout, WorkdirState};

/// Beside the directory, for the daemon that adopts the run.
const STATE_FILE: &str = "selection";

static CACHES: LazyLock<Gitignore> = LazyLock::new(|| {
    compile(&[
        "__pycache__/",
        ".cache/",
        ".mypy_cache/",
        ".pytest_cache/",
        ".ruff_cache/",
    ])
});

/// Skips invalid patterns, as Git does.
pub(crate) fn compile(patterns: &[impl AsRef<str>]) -> Gitignore {
    let mut builder = GitignoreBuilder::new(".");
    for pattern in patterns {
        _ = builder.add_line(None, pattern.as_ref());
    }
    builder.build().unwrap_or_else(|_| Gitignore::empty())
}

/// The spec's `ignore` field.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct IgnoreList {
    patterns: Vec<String>,
    #[serde(skip)]
    compiled: OnceLock<Gitignore>,
}

impl IgnoreList {
    /// Returns `None` if no pattern mentions the path.
    pub(crate) fn ignores(&self, path: &[u8], is_directory: bool) -> Option<bool> {
        let compiled = self.compiled.get_or_init(|| compile(&self.patterns));
        let found = compiled.matched(OsStr::from_bytes(path), is_directory);
        (!found.is_none()).then(|| found.is_ignore())
    }

    /// Outside the agent's directory, caches are ignored by default.
    pub(crate) fn ignores_outside(&self, path: &[u8], is_directory: bool) -> bool {
        self.ignores(path, is_directory).unwrap_or_else(|| {
            CACHES
                .matched(OsStr::from_bytes(path), is_directory)
                .is_ignore()
        })
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct FileSelection {
    pub(crate) ignore: IgnoreList,
    pub(crate) root: Option<RootLayout>,
    /// The running sandbox's root, for applying deferred changes.
    pub(crate) mounted_root: PathBuf,
    pub(crate) workdir: WorkdirState,
    #[serde(skip)]
    pub(crate) watcher: ChangeWatcher,
}

/// Whether a path of a version records the working directory.
pub(crate) fn is_workdir_record(path: &[u8]) -> bool {
    let top = path.split(|byte| *byte == b'/').next();
    matches!(top, Some(WORKDIR_CHANGES | WORKDIR_ORIGINALS))
}

impl FileSelection {
    pub(crate) fn new(patterns: Vec<String>, root: Option<RootLayout>) -> Self {
        let ignore = IgnoreList {
            patterns,
            compiled: OnceLock::new(),
        };
        Self {
            ignore,
            root,
            ..Self::default()
        }
    }

    pub(crate) fn load(directory: &Path) -> Self {
        let bytes = fs::read(directory.with_file_name(STATE_FILE)).unwrap_or_default();
        let mut selection: Self = postcard::from_bytes(&bytes).unwrap_or_default();
        // Steps may have run since the file was written, unless the run is still replaying.
        selection.workdir.outside_steps = selection.workdir.deferred.pending.is_some();
        selection.workdir.in_background = false;
        selection
    }

    pub(crate) fn store(&self, directory: &Path) -> Result<()> {
        let path = directory.with_file_name(STATE_FILE);
        let bytes = postcard::to_vec(self).map_err(io::Error::other)?;
        let write = AtomicWrite::new(&path).via_extension("new").mode(0o666);
        Ok(write.durability(Durability::None).write(&bytes)?)
    }

    pub(crate) fn invalid_patterns(&self) -> Vec<String> {
        let mut builder = GitignoreBuilder::new(".");
        let patterns = self.ignore.patterns.iter();
        patterns
            .filter_map(|pattern| builder.add_line(None, pattern).err())
            .map(|error| format!("a pattern in `ignore` has no effect: {error}"))
            .collect()
    }

    /// A run that cannot apply changes to its working directory keeps them as ordinary files.
    pub(crate) fn has_workdir(&self) -> bool {
        self.root.as_ref().is_some_and(RootLayout::saves_workdir)
    }
}
