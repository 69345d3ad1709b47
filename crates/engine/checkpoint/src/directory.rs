//! An agent's directory on a node, and its relation to the committed version.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prism_blobs::{BlobRef, Manifest};

use crate::error::Result;
use crate::helper::FileOperation;
use crate::index::DirectoryIndex;
use crate::restore::write_files;
use crate::scan::DirectoryTree;
use crate::{BlobClient, Capture};

/// The location and ownership of an agent's directory.
#[derive(Clone, Debug)]
pub struct DirectoryOptions {
    /// The directory. Its parent must be private to the daemon, and also holds the spool.
    pub path: PathBuf,
    /// The program's user and group, unless it runs as root. They own all restored files.
    pub owner: Option<(u32, u32)>,
    /// The sandboxes' user namespace, if it differs from the daemon's.
    pub users: Option<PathBuf>,
}

/// The directory of one run.
#[derive(Debug)]
pub struct AgentDirectory {
    options: DirectoryOptions,
    /// The last confirmed version and the number of its capture, or 0 for a restored one.
    committed: Option<(u64, DirectoryIndex)>,
    captures: u64,
    /// The number of the capture whose upload began last.
    last_upload: Arc<AtomicU64>,
}

impl AgentDirectory {
    /// Replaces the directory with a version, or with an empty one. No program may be using it.
    pub fn restore(
        options: DirectoryOptions,
        version: Option<BlobRef>,
        blobs: &BlobClient,
    ) -> Result<Self> {
        let mut index = DirectoryIndex::default();
        if options.path.try_exists()? {
            FileOperation::Remove.run(&options, &mut index, None)?;
        }
        if let Some(version) = version {
            index.manifest = Manifest::decode(&blobs.get(version)?)?;
        }
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&options.path)?;
        write_files(&DirectoryTree::open(&options.path)?, &index.manifest, blobs)?;
        // An account without subordinate IDs has only one user to offer.
        let has_users = options.users.is_some() || rustix::process::geteuid().is_root();
        let owner = options.owner.filter(|_| has_users);
        FileOperation::ApplyMetadata(owner).run(&options, &mut index, None)?;
        Ok(Self {
            committed: Some((0, index)),
            ..Self::adopt(options)
        })
    }

    /// Takes over a directory after a daemon restart. It counts as changed until its first save.
    pub fn adopt(options: DirectoryOptions) -> Self {
        Self {
            options,
            committed: None,
            captures: 0,
            last_upload: Arc::default(),
        }
    }

    /// The committed version, unless an upload is unconfirmed. A save that seemed to fail may have
    /// been committed, and the servers then collect the previous version's chunks.
    fn base(&mut self) -> Option<&mut DirectoryIndex> {
        let (number, index) = self.committed.as_mut()?;
        (*number >= self.last_upload.load(Ordering::Relaxed)).then_some(index)
    }

    /// Whether the directory may differ from the committed version. The program can keep running;
    /// every write that finished before this call is noticed.
    pub fn has_changed(&mut self) -> bool {
        let options = self.options.clone();
        self.base().is_none_or(|index| {
            // A concurrent change can cause an error. A lasting error also fails the capture.
            let compared = FileOperation::Compare.run(&options, index, None);
            !compared.is_ok_and(|found| !found.has_changed)
        })
    }

    /// Copies the changes while the program is frozen or has exited. Returns `None` if the
    /// directory equals the committed version.
    pub fn capture(&mut self) -> Result<Option<Capture>> {
        let spool = tempfile::tempfile_in(self.options.path.with_file_name("."))?;
        let mut index = self.base().cloned().unwrap_or_default();
        self.captures += 1;
        let found = FileOperation::Capture.run(&self.options, &mut index, Some(&spool))?;
        if !found.has_changed
            && let Some(base) = self.base()
        {
            *base = index;
            return Ok(None);
        }
        Ok(Some(Capture {
            number: self.captures,
            last_upload: self.last_upload.clone(),
            index,
            spool,
            chunks: found.chunks,
        }))
    }

    /// Records that the leader committed the capture. Captures must commit in order.
    pub fn committed(&mut self, capture: Capture) {
        self.committed = Some((capture.number, capture.index));
    }
}
