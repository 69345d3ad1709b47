//! The steps that change an image's files. All variables in them are expanded.

use serde::{Deserialize, Serialize};

/// The image that a stage starts from.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BaseImage {
    /// No files.
    Scratch,
    /// The node's read-only `/usr`.
    Host,
    /// An image reference, as written.
    Image(String),
    /// The result of the stage with this index.
    Stage(usize),
}

/// The file tree that a copy or a mount reads.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FileSource {
    /// The build context.
    Context,
    /// The result of the stage with this index.
    Stage(usize),
    /// An image reference, as written.
    Image(String),
    /// The result of a download.
    Download(crate::Download),
}

/// One instruction that can add a layer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildStep {
    /// The line in the Dockerfile, from 1. For an `ONBUILD` trigger, the line of `FROM`.
    pub line: u32,
    /// The instruction on one line, for progress output.
    pub text: String,
    /// The index of the step's entry in the image's history.
    pub history: usize,
    /// The change. Together with the files that it reads, it determines the layer.
    pub action: StepAction,
}

/// The change that a step makes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepAction {
    /// `RUN`.
    Run(RunStep),
    /// `COPY` or `ADD`.
    Copy(CopyStep),
    /// `WORKDIR`.
    Workdir(WorkdirStep),
}

impl StepAction {
    /// The file trees that the step reads, besides its own stage.
    pub fn sources(&self) -> Vec<&FileSource> {
        match self {
            Self::Copy(copy) if !copy.sources.is_empty() => vec![&copy.from],
            Self::Run(run) => run.mounts.iter().filter_map(RunMount::source).collect(),
            Self::Copy(_) | Self::Workdir(_) => Vec::new(),
        }
    }

    /// Whether nodes and servers from before data format 5 cannot decode the step.
    pub fn needs_format_5(&self) -> bool {
        let is_seeded = |mount: &RunMount| matches!(mount, RunMount::SeededCache(..));
        match self {
            Self::Copy(copy) => matches!(copy.from, FileSource::Download(_)),
            Self::Run(run) => run.mounts.iter().any(is_seeded),
            Self::Workdir(_) => false,
        }
    }
}

/// Creates a directory and its missing parents with mode 0755.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkdirStep {
    /// An absolute, normalised path.
    pub path: String,
    /// The owner of new directories as `USER[:GROUP]`. Root by default.
    pub owner: Option<String>,
}

/// Copies files into the image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyStep {
    /// The tree that holds `sources`.
    pub from: FileSource,
    /// Normalised paths or wildcards, relative to the root of `from`, which is `.`.
    /// With `parents`, a source can contain one `/./`: only the part after it is kept.
    pub sources: Vec<String>,
    /// Heredocs, copied after `sources` like files with mode 0644.
    pub inline: Vec<InlineFile>,
    /// An absolute, normalised path without a trailing slash.
    pub destination: String,
    /// The destination is a directory even if it does not exist yet.
    pub into_directory: bool,
    /// `--chown` as `USER[:GROUP]`, by name or number.
    pub owner: Option<String>,
    /// `--chmod`.
    pub mode: Option<crate::ModeChange>,
    /// `--link`: the copy ignores the files of earlier layers.
    pub link: bool,
    /// `--parents`: sources keep their directories below the destination.
    pub parents: bool,
    /// `--exclude`: ignore patterns, relative to each source directory.
    pub exclude: Vec<String>,
    /// Sources that are tar archives are extracted, as by `ADD`.
    pub extract: bool,
}

/// A file whose contents are in the Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineFile {
    /// A file name without a directory.
    pub name: String,
    /// The contents.
    pub contents: String,
}

/// Runs a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunStep {
    /// The program and its arguments, including the shell.
    pub command: Vec<String>,
    /// Variables from `ENV` and `ARG`, sorted by name. Always has `PATH`.
    pub env: Vec<(String, String)>,
    /// Proxy build arguments that no `ARG` declares. They are not part of the cache key.
    pub proxy_env: Vec<(String, String)>,
    /// `USER[:GROUP]`, by name or number. Root by default.
    pub user: Option<String>,
    /// An absolute path.
    pub workdir: String,
    /// The mounts, in the order written.
    pub mounts: Vec<RunMount>,
    /// False with `--network=none`.
    pub network: bool,
}

/// A mount that exists only while a command runs. Targets are absolute and normalised.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunMount {
    /// `type=bind`.
    Bind(BindMount),
    /// `type=cache`.
    Cache(CacheMount),
    /// `type=secret`.
    Secret(SecretMount),
    /// `type=tmpfs`.
    Tmpfs {
        /// The mount point.
        target: String,
        /// The size limit in bytes.
        size: Option<u64>,
    },
    /// A heredoc that starts with `#!`, as a read-only file with mode 0755.
    Script {
        /// The path of the file.
        target: String,
        /// The contents.
        contents: String,
    },
    /// `type=cache` with `from=`.
    SeededCache(CacheMount, CacheSeed),
    /// The program that carries out a [`Download`](crate::Download).
    Downloader,
}

impl RunMount {
    /// The file tree that the mount reads.
    pub fn source(&self) -> Option<&FileSource> {
        match self {
            Self::Bind(bind) => Some(&bind.from),
            Self::SeededCache(_, seed) => Some(&seed.from),
            _ => None,
        }
    }
}

/// A file or directory of another tree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindMount {
    /// The tree that holds `source`.
    pub from: FileSource,
    /// A normalised path relative to the root of `from`, which is `.`.
    pub source: String,
    /// The mount point.
    pub target: String,
    /// Writes are allowed, and discarded after the step.
    pub writable: bool,
}

/// A directory that is kept between builds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheMount {
    /// Identifies the cache. Arbitrary text, so not usable as a file name.
    pub id: String,
    /// The mount point.
    pub target: String,
    /// The behaviour when another step uses the cache.
    pub sharing: CacheSharing,
    /// Writes are refused.
    pub read_only: bool,
    /// The mode of a new cache directory.
    pub mode: u32,
    /// The owner of a new cache directory.
    pub uid: u32,
    /// The group of a new cache directory.
    pub gid: u32,
}

/// The directory whose files a new cache starts with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheSeed {
    /// The tree that holds `source`.
    pub from: FileSource,
    /// A normalised path relative to the root of `from`, which is `.`.
    pub source: String,
}

/// The behaviour of a cache mount that another step is using.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CacheSharing {
    /// Use the same directory concurrently.
    Shared,
    /// Use another directory.
    Private,
    /// Never share the directory. Nodes use another one instead of waiting.
    Locked,
}

/// A secret as a file, a variable or both.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretMount {
    /// The secret's ID in the build request.
    pub id: String,
    /// The path of the file.
    pub target: Option<String>,
    /// The name of the variable.
    pub env: Option<String>,
    /// The file's mode.
    pub mode: u32,
    /// The file's owner.
    pub uid: u32,
    /// The file's group.
    pub gid: u32,
}
