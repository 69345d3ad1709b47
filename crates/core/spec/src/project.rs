//! Content-addressed project directories and output files of a job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::contents::digest;
use crate::error::quoted;
use crate::limits;

/// The variable with a digest of what is installed in a job's environments, which may be shown in place.
pub const PACKAGES_VARIABLE: &str = "INSTALLED_PACKAGES_SHA256";

/// What a job has of that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Project {
    /// Folders that were uploaded.
    #[serde(skip_serializing_if = "is_default")]
    pub trees: Vec<TreeSpec>,
    /// What is kept of each task's working directory.
    #[serde(skip_serializing_if = "is_default")]
    pub outputs: Outputs,
    /// With how many seeds everything runs; 0 for no seed.
    #[serde(skip_serializing_if = "is_default")]
    pub repeat: u32,
}

/// An uploaded folder. At the working directory tasks can change it, each for itself; elsewhere it is read-only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TreeSpec {
    /// Where it is seen.
    pub at: String,
    /// Of its [`Manifest`].
    pub sha256: String,
    /// [`Manifest::version`]: results of trees that have the same can be compared.
    pub version: String,
    /// The same without the script of a sweep's aggregate, which can be mended without the beams running again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub beam_version: Option<String>,
}

/// Which files are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Outputs {
    /// Files, folders and patterns beneath the working directory.
    pub paths: Vec<String>,
    /// Also those of a task that failed.
    pub on_failure: bool,
}

/// What a file names on the machine that submits it; the client makes trees or volumes of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalInputs {
    /// `project`
    pub project: Option<String>,
    /// `python`
    pub python: Option<String>,
    /// `environments`
    pub environments: Vec<String>,
    /// Search paths, each with a folder that is to come first in it.
    pub searched: Vec<(&'static str, String)>,
    /// The folder that each tree is read from, and what is in it.
    pub uploads: Vec<(String, Arc<Manifest>)>,
}

/// The files of a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// In the order of their paths. Folders that hold something need none.
    pub entries: Vec<ManifestEntry>,
    /// Of outputs: what was asked for and not written.
    #[serde(default, skip_serializing_if = "is_default")]
    pub missing: Vec<String>,
    /// Of outputs: why something was not kept.
    #[serde(default, skip_serializing_if = "is_default")]
    pub refused: Vec<String>,
    /// The attributes of a writable bind's entries by path; the empty path is the directory itself.
    /// They are not in the entries, where older nodes would refuse them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub attributes: BTreeMap<String, FileAttributes>,
}

/// The mode, owner and modification time of a [`ManifestEntry`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileAttributes {
    /// The permission, set-group-ID and sticky bits.
    pub mode: u32,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// Whether the owner is the account that uploaded it.
    pub own: bool,
    /// The modification time in Unix seconds.
    pub seconds: i64,
    /// The nanoseconds of that time.
    pub nanos: u32,
}

/// A file, a symbolic link, or with neither content nor target a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ManifestEntry {
    /// Relative.
    pub path: String,
    /// Of a file's content.
    #[serde(skip_serializing_if = "is_default")]
    pub sha256: Option<String>,
    /// In bytes.
    #[serde(skip_serializing_if = "is_default")]
    pub size: u64,
    /// Whether it may be run.
    #[serde(skip_serializing_if = "is_default")]
    pub executable: bool,
    /// Build tools and Python's caches go by it.
    #[serde(skip_serializing_if = "is_default")]
    pub modified: TimeMs,
    /// Where a link leads.
    #[serde(skip_serializing_if = "is_default")]
    pub link: Option<String>,
}

/// Whether a text is a SHA-256 in hexadecimal.
pub fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether a path is relative, and stays beneath its folder.
pub fn is_beneath(path: &str) -> bool {
    !path.contains('\0')
        && path
            .split('/')
            .all(|part| !matches!(part, "" | "." | "..") && part.len() < 256)
}

impl Manifest {
    /// Lists a spec's inline files, for uploading them as a tree.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn of_files(files: Vec<crate::FileSpec>) -> Result<Self, String> {
        let mut manifest = Self::default();
        for file in files {
            manifest.entries.push(ManifestEntry {
                path: file.path,
                sha256: Some(file.sha256),
                size: file.size,
                executable: file.mode & 0o100 != 0,
                ..ManifestEntry::default()
            });
        }
        manifest.entries.sort_by(|a, b| a.path.cmp(&b.path));
        Self::parse(&manifest.to_bytes())
    }

    /// Reads one that may be anybody's. Its entries can be made in their order without ever going through a link.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let manifest: Self = serde_json::from_slice(bytes)
            .map_err(|e| format!("it is not a valid file manifest: {e}"))?;
        if manifest.entries.len() > limits::TREE_FILES_MAX {
            return Err(format!("it has more than {} files", limits::TREE_FILES_MAX));
        }
        let (mut leaves, mut last) = (BTreeSet::new(), "");
        for entry in &manifest.entries {
            let path = entry.path.as_str();
            let why = if !is_beneath(path) || path.len() > limits::PATH_MAX {
                "is not a path inside its directory"
            } else if path <= last {
                "is duplicated or out of order"
            } else if path
                .match_indices('/')
                .any(|(at, _)| leaves.contains(&path[..at]))
            {
                "has a file or symlink as a parent"
            } else if entry
                .sha256
                .as_ref()
                .is_some_and(|sha| !is_digest(sha) || entry.link.is_some())
            {
                "has an invalid digest"
            } else {
                leaves.extend((entry.sha256.is_some() || entry.link.is_some()).then_some(path));
                last = path;
                continue;
            };
            return Err(format!("{} {why}", quoted(path)));
        }
        Ok(manifest)
    }

    /// As it is sent and kept.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only texts and numbers")
    }

    /// Each file with its digest.
    pub fn files(&self) -> impl Iterator<Item = (&str, &ManifestEntry)> {
        self.entries
            .iter()
            .filter_map(|entry| Some((entry.sha256.as_deref()?, entry)))
    }

    /// A digest of what programs compute with: without times, empty folders and Python's caches.
    pub fn version(&self) -> String {
        let counted = self.entries.iter().filter(|e| {
            !e.path.contains("__pycache__") && (e.sha256.is_some() || e.link.is_some())
        });
        let counted: Vec<_> = counted
            .map(|e| (&e.path, &e.sha256, &e.link, e.executable))
            .collect();
        digest(&serde_json::to_vec(&counted).expect("it has only texts"))
    }

    /// It as a tree that is seen at a place.
    pub fn tree_at(&self, at: &str) -> TreeSpec {
        TreeSpec {
            at: at.to_owned(),
            sha256: digest(&self.to_bytes()),
            version: self.version(),
            beam_version: None,
        }
    }
}

impl Project {
    /// Its own trees, to be compared from now on as those of a file that is the same for beams.
    pub(crate) fn going_on_as(&self, file: &Self) -> Self {
        let mut next = self.clone();
        for (tree, theirs) in next.trees.iter_mut().zip(&file.trees) {
            tree.beam_version.clone_from(&theirs.beam_version);
        }
        next
    }

    /// Whether beams compute with the same in the trees of both.
    pub fn is_same_for_beams(&self, other: &Self) -> bool {
        let has = |tree: &TreeSpec, version: &String| {
            tree.version == *version || tree.beam_version.as_ref() == Some(version)
        };
        let is_same = |(a, b): (&TreeSpec, &TreeSpec)| {
            a.at == b.at
                && a.beam_version
                    .iter()
                    .chain([&a.version])
                    .any(|version| has(b, version))
        };
        self.trees.len() == other.trees.len() && self.trees.iter().zip(&other.trees).all(is_same)
    }
}
