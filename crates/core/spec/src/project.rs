//! Content-addressed project directories and output files of a job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::contents::digest;
use crate::error::quoted;
use crate::limits;

/// The environment variable with a digest of the packages in a job's environments, which may be
/// mounted rather than uploaded.
pub const PACKAGES_VARIABLE: &str = "INSTALLED_PACKAGES_SHA256";

/// A job's uploaded directories and outputs, and how its tasks receive and report values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Project {
    /// Uploaded directories.
    #[serde(skip_serializing_if = "is_default")]
    pub trees: Vec<TreeSpec>,
    /// The files to save from each task's working directory.
    #[serde(skip_serializing_if = "is_default")]
    pub outputs: Outputs,
    /// Number of seeds to run everything with; 0 disables seeding.
    #[serde(skip_serializing_if = "is_default")]
    pub repeat: u32,
    /// For a map over a table, the names of its columns.
    #[serde(skip_serializing_if = "is_default")]
    pub columns: Vec<String>,
    /// The parameters of a sweep that are passed as a flag or left out.
    #[serde(skip_serializing_if = "is_default")]
    pub flags: Vec<String>,
    /// A [`crate::MetricPattern`] that reads a sweep's objective from text.
    #[serde(skip_serializing_if = "is_default")]
    pub metric_pattern: Option<String>,
    /// The variables that a pipeline's cache keeps from the tasks.
    #[serde(skip_serializing_if = "is_default")]
    pub hidden_position: crate::HiddenPosition,
}

/// An uploaded directory. At the working directory, each task gets its own writable view; elsewhere it is read-only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TreeSpec {
    /// Mount path.
    pub at: String,
    /// SHA-256 of the tree's [`Manifest`].
    pub sha256: String,
    /// The [`Manifest::version`]. Results are comparable if their trees have the same version.
    pub version: String,
    /// The version without the sweep's aggregate script, so that fixing the script does not rerun the beams.
    #[serde(default, skip_serializing_if = "is_default")]
    pub beam_version: Option<String>,
}

/// The files to save as a task's outputs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Outputs {
    /// Files, directories and patterns relative to the working directory.
    pub paths: Vec<String>,
    /// Whether to save the outputs of failed tasks too.
    pub on_failure: bool,
}

/// Paths on the submitting machine that a spec file refers to. The client converts them to trees or volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalInputs {
    /// The spec's `build` field.
    pub build: Option<Box<crate::BuildSpec>>,
    /// The directory from the spec's `project` field.
    pub project: Option<String>,
    /// The directory from the spec's `python` field.
    pub python: Option<String>,
    /// The directories from the spec's `environments` field.
    pub environments: Vec<String>,
    /// Search path variables, each with a directory to prepend.
    pub search_paths: Vec<(&'static str, String)>,
    /// The source directory and manifest of each tree.
    pub uploads: Vec<(String, Arc<Manifest>)>,
}

/// A listing of a directory tree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Entries sorted by path. Non-empty directories need no entry.
    pub entries: Vec<ManifestEntry>,
    /// For outputs: requested paths that the task did not write.
    #[serde(default, skip_serializing_if = "is_default")]
    pub missing: Vec<String>,
    /// For outputs: the reasons why files were not saved.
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

/// A file, a symbolic link, or a directory if neither `sha256` nor `link` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ManifestEntry {
    /// Path relative to the tree's root.
    pub path: String,
    /// SHA-256 of a file's content.
    #[serde(skip_serializing_if = "is_default")]
    pub sha256: Option<String>,
    /// Size in bytes.
    #[serde(skip_serializing_if = "is_default")]
    pub size: u64,
    /// Whether the file is executable.
    #[serde(skip_serializing_if = "is_default")]
    pub executable: bool,
    /// Modification time, which build tools and Python's caches rely on.
    #[serde(skip_serializing_if = "is_default")]
    pub modified: TimeMs,
    /// Target of a symbolic link.
    #[serde(skip_serializing_if = "is_default")]
    pub link: Option<String>,
}

impl ManifestEntry {
    /// Whether the entry is a file or link outside Python's caches.
    pub(crate) fn affects_version(&self) -> bool {
        !self.path.contains("__pycache__") && (self.sha256.is_some() || self.link.is_some())
    }
}

/// Whether a text is a SHA-256 in hexadecimal.
pub fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether a path is relative and cannot escape its base directory.
pub fn is_beneath(path: &str) -> bool {
    !path.contains('\0')
        && path
            .split('/')
            .all(|part| !matches!(part, "" | "." | "..") && part.len() < 256)
}

impl Manifest {
    /// A digest without modification times, so that writing the same files again does not change it.
    pub fn into_content_digest(mut self) -> prism_types::Digest {
        for entry in &mut self.entries {
            entry.modified = Default::default();
        }
        prism_types::Digest::of(&self.to_bytes())
    }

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

    /// Parses and validates an untrusted manifest. Creating its entries in order never follows a symlink.
    ///
    /// # Errors
    /// Fails if the JSON or an entry is invalid, or there are too many entries.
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

    /// Serialises the manifest for transfer and storage.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only texts and numbers")
    }

    /// Each file with its digest.
    pub fn files(&self) -> impl Iterator<Item = (&str, &ManifestEntry)> {
        self.entries
            .iter()
            .filter_map(|entry| Some((entry.sha256.as_deref()?, entry)))
    }

    /// Returns a digest of the content that can affect results, ignoring timestamps, empty
    /// directories and Python's caches.
    pub fn version(&self) -> String {
        let relevant = self.entries.iter().filter(|e| e.affects_version());
        let relevant: Vec<_> = relevant
            .map(|e| (&e.path, &e.sha256, &e.link, e.executable))
            .collect();
        digest(&serde_json::to_vec(&relevant).expect("it has only texts"))
    }

    /// Returns a spec that mounts this tree at `at`.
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
    /// Whether it has a field that only data format 5 can hold.
    pub fn needs_format_5(&self) -> bool {
        !self.columns.is_empty()
            || !self.flags.is_empty()
            || self.metric_pattern.is_some()
            || !is_default(&self.hidden_position)
    }

    /// Whether the node must prepare anything. The other fields only change a task's command or result.
    pub(crate) fn needs_staging(&self) -> bool {
        !self.trees.is_empty() || !is_default(&self.outputs) || self.repeat > 0
    }

    /// Returns a copy with the beam versions of `file`, for later comparisons. Both projects must
    /// be equivalent for beams.
    pub(crate) fn with_beam_versions_of(&self, file: &Self) -> Self {
        let mut next = self.clone();
        for (tree, other) in next.trees.iter_mut().zip(&file.trees) {
            tree.beam_version.clone_from(&other.beam_version);
        }
        next
    }

    /// Whether both projects give beams the same input files.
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
