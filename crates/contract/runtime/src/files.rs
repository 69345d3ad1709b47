//! The files side of a runtime: what is inside a live sandbox, its snapshots, and the images that things start from.
//!
//! Blocking calls; the worker makes them on threads that may wait.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use prism_types::{Endpoint, RunId, TimeMs};
use serde::{Deserialize, Serialize};

use crate::RuntimeError;

/// What a path inside a sandbox is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its name; bytes that are not UTF-8 are replaced.
    pub name: String,
    /// What it is.
    pub kind: EntryKind,
    /// Size in bytes.
    pub size: u64,
    /// Permission bits.
    pub mode: u32,
    /// Last change of its content.
    pub modified: TimeMs,
    /// Where a symbolic link points.
    pub target: Option<String>,
}

/// Kinds of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// A regular file.
    File,
    /// A directory.
    Dir,
    /// A symbolic link.
    Symlink,
    /// A device, socket or pipe.
    Other,
}

/// Size of a saved file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// Size of the archive in bytes.
    pub bytes: u64,
    /// Number of entries in it.
    pub entries: u64,
}

/// Before its digest, the name that a pulled image is loaded under. [`HostFiles::image`] finds it as any `NAME@sha256:DIGEST`, and
/// [`HostFiles::images`] leaves it out.
pub const PULLED: &str = "prism-pulled/";

/// An image that is ready to start from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageInfo {
    /// Its name.
    pub name: String,
    /// Digest of its manifest.
    pub digest: String,
    /// Unpacked layers, topmost first.
    pub layers: Vec<PathBuf>,
    /// Environment it sets.
    pub env: Vec<(String, String)>,
}

/// This side of a channel.
pub struct Opened {
    /// A stream socket that does not block.
    pub socket: OwnedFd,
    /// Waits until the far end is done, and says whether all went well. Dropping it ends the far end, which may block too.
    pub outcome: Box<dyn FnOnce() -> Result<(), RuntimeError> + Send>,
}

impl std::fmt::Debug for Opened {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.socket.fmt(f)
    }
}

/// Files of live sandboxes, snapshots and images. Every path from outside is opened beneath its root and never followed out of it.
pub trait HostFiles: Send + Sync + 'static {
    /// Opens a channel into a running sandbox, which has this scratch directory and may fill it with so many bytes.
    ///
    /// # Errors
    /// `NotFound` for a path or port where nothing is; `Invalid` with what else is wrong.
    fn open(&self, id: &RunId, to: Endpoint, disk: (PathBuf, u64)) -> Result<Opened, RuntimeError>;

    /// At most `max` bytes of a regular file from `offset`, and whether that was the end.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` when it is no regular file.
    fn read(
        &self,
        id: &RunId,
        path: &str,
        offset: u64,
        max: usize,
    ) -> Result<(Vec<u8>, bool), RuntimeError>;

    /// Counts `bytes` that are about to be written against a sandbox's `disk`: its scratch directory and the limit of that.
    ///
    /// # Errors
    /// `Invalid` when there is no room for them.
    fn take_room(&self, disk: (PathBuf, u64), bytes: u64) -> Result<(), RuntimeError>;

    /// Replaces a regular file whole, making its parents; it belongs to the sandbox's root user.
    ///
    /// # Errors
    /// `NotFound` for the sandbox; `Invalid` when the path is something else already, or the disk is full.
    fn write(&self, id: &RunId, path: &str, data: &[u8], mode: u32) -> Result<(), RuntimeError>;

    /// Entries of a directory by name, at most 100,000; more are an error.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` when it is no directory.
    fn list(&self, id: &RunId, path: &str) -> Result<Vec<Entry>, RuntimeError>;

    /// What a path is, without following a symbolic link at its end.
    ///
    /// # Errors
    /// `NotFound`.
    fn stat(&self, id: &RunId, path: &str) -> Result<Entry, RuntimeError>;

    /// Makes a directory and its parents; not an error when it is there.
    ///
    /// # Errors
    /// `Invalid` when something else is there.
    fn mkdir(&self, id: &RunId, path: &str) -> Result<(), RuntimeError>;

    /// Removes a file, or a directory with everything in it.
    ///
    /// # Errors
    /// `NotFound`.
    fn remove(&self, id: &RunId, path: &str) -> Result<(), RuntimeError>;

    /// Saves what a sandbox has written (the scratch directory it was launched with) as an archive.
    ///
    /// # Errors
    /// `Unavailable` when the disk fails; nothing is left behind.
    fn snapshot(&self, scratch: &Path, archive: &Path) -> Result<Saved, RuntimeError>;

    /// Fills a new scratch directory from an archive, before the sandbox is launched with it.
    ///
    /// # Errors
    /// `Invalid` for a damaged or hostile archive; nothing is left behind.
    fn restore(&self, archive: &Path, scratch: &Path) -> Result<(), RuntimeError>;

    /// Empties the scratch directory of an ended sandbox and moves it to `to`, where it is as good as a new one for the next;
    /// false when it cannot be, and must be removed.
    fn recycle(&self, scratch: &Path, to: &Path) -> bool {
        let (_, _) = (scratch, to);
        false
    }

    /// Makes a scratch directory at `to` ahead of time, as the engine would at a launch; false when it cannot be.
    fn fresh(&self, to: &Path) -> bool {
        let _ = to;
        false
    }

    /// Removes a scratch directory with all that sandboxes have left in it; one that is not there is none.
    ///
    /// # Errors
    /// `Unavailable` when something is left.
    fn discard(&self, scratch: &Path) -> Result<(), RuntimeError>;

    /// Loads an image from an OCI archive or layout directory; answers its name.
    ///
    /// # Errors
    /// `Invalid` for a damaged or hostile image; nothing is left behind.
    fn image_load(&self, path: &Path, name: Option<&str>) -> Result<String, RuntimeError>;

    /// Removes an image, and the layers that no other has.
    ///
    /// # Errors
    /// `Invalid` when there is none.
    fn image_remove(&self, name: &str) -> Result<(), RuntimeError> {
        Err(RuntimeError::Invalid(format!("there is no image {name}")))
    }

    /// Lets this process read all in the scratch directory of a run that is over, whoever wrote it with whatever mode.
    ///
    /// # Errors
    /// `Unavailable` when the disk fails.
    fn reclaim(&self, _scratch: &Path) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// How many bytes a directory takes that runs write to.
    ///
    /// # Errors
    /// `Unavailable` when the disk fails.
    fn taken(&self, _dir: &Path) -> Result<u64, RuntimeError> {
        Ok(0)
    }

    /// Names of the images that are loaded.
    ///
    /// # Errors
    /// `Unavailable` when the store cannot be read.
    fn images(&self) -> Result<Vec<String>, RuntimeError>;

    /// A loaded image by name.
    ///
    /// # Errors
    /// `NotFound`, with the names there are.
    fn image(&self, name: &str) -> Result<ImageInfo, RuntimeError>;
}
