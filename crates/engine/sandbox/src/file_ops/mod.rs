//! Serializable operations on sandbox and image files, run directly or by a [`helper`] process.

mod helper;
mod layers;

use std::borrow::Cow;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use prism_image::snapshot::{self, SnapshotError};
use prism_image::{ImageError, ImageStore, Limits};
use prism_runtime::{Entry, EntryKind, LayerOp, LayerReport, RuntimeError, SnapshotSize};
use prism_sys::beneath::remove_tree;
use prism_types::{MessageMarker, TimeMs};
use serde::{Deserialize, Serialize};

use crate::files::{self, FileError, RootDir, WriteOptions};
use crate::{owners, scratch};

pub use helper::Helpers;
pub(crate) use helper::{WORD, serve};

/// Longest file that is written through the API.
const WRITE_MAX: u64 = 64 << 20;
/// Most entries of a listing.
const LIST_MAX: usize = 100_000;

/// One thing to do. `root` is that of a running sandbox, as the host sees it.
#[derive(Debug, Serialize, Deserialize)]
pub enum FileOp<'a> {
    /// At most `max` bytes of a file: [`FileOutcome::Data`].
    Read {
        /// Of the sandbox.
        root: PathBuf,
        /// In it.
        path: String,
        /// The first byte.
        offset: u64,
        /// Most bytes.
        max: usize,
    },
    /// A whole new file.
    Write {
        /// Of the sandbox.
        root: PathBuf,
        /// In it.
        path: String,
        /// Its content.
        data: Cow<'a, [u8]>,
        /// Its permissions.
        mode: u32,
    },
    /// How many more bytes a scratch directory with this limit may take: [`FileOutcome::Room`].
    Room(PathBuf, u64),
    /// What is in a directory: [`FileOutcome::Entries`].
    List(PathBuf, String),
    /// What a path is: [`FileOutcome::Entries`], one.
    Stat(PathBuf, String),
    /// A directory with its parents.
    MakeDir(PathBuf, String),
    /// Removes a file, or a directory with all that is in it.
    Remove(PathBuf, String),
    /// Saves what is in a scratch directory as an archive: [`FileOutcome::Saved`].
    Snapshot {
        /// The scratch directory.
        scratch: PathBuf,
        /// The archive to make.
        archive: PathBuf,
    },
    /// Fills a new scratch directory from such an archive.
    Restore {
        /// The archive.
        archive: PathBuf,
        /// The scratch directory.
        scratch: PathBuf,
    },
    /// Empties a scratch directory and moves it, if it can be used again: [`FileOutcome::Recycled`].
    Recycle {
        /// The directory.
        scratch: PathBuf,
        /// Where to.
        to: PathBuf,
    },
    /// Removes a scratch directory, if it is there.
    Discard(PathBuf),
    /// Loads an image into the store in a directory: [`FileOutcome::Name`].
    LoadImage {
        /// The store.
        store: PathBuf,
        /// The archive or layout directory.
        from: PathBuf,
        /// What to call it.
        name: Option<String>,
        /// Limit on the unpacked size.
        bytes_max: u64,
    },
    /// Removes an image from the store in a directory.
    RemoveImage(PathBuf, String),
    /// Makes all in a directory that nobody writes to any more the account's own, and readable.
    Reclaim(PathBuf),
    /// Merges image layers into an ext4 disk image. Needs [`Helpers::run_as_root`].
    PackLayers {
        /// The layers, topmost first.
        layers: Vec<PathBuf>,
        /// The disk image to create.
        target: PathBuf,
    },
    /// Works on shared layers: [`FileOutcome::Layer`]. Needs [`Helpers::run_as_root`].
    Layer(LayerOp),
}

/// What came of it.
#[derive(Debug, Serialize, Deserialize)]
pub enum FileOutcome {
    /// Nothing more to say.
    Yes,
    /// Bytes, and whether they are the last.
    Data(Vec<u8>, bool),
    /// Bytes.
    Room(u64),
    /// Entries, by name.
    Entries(Vec<Entry>),
    /// The size of an archive.
    Saved(SnapshotSize),
    /// Whether it can be used again.
    Recycled(bool),
    /// What it is called.
    Name(String),
    /// The result of a [`LayerOp`].
    Layer(LayerReport),
}

impl FileOp<'_> {
    /// Does it in this process.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` with what is wrong; `Unavailable` when the disk fails.
    pub fn run(&self) -> Result<FileOutcome, RuntimeError> {
        match self {
            Self::Read {
                root,
                path,
                offset,
                max,
            } => read(root, path, *offset, *max),
            Self::Write {
                root,
                path,
                data,
                mode,
            } => {
                let options = WriteOptions {
                    mode: Some(*mode),
                    owner: None,
                    bytes_max: WRITE_MAX,
                };
                let written = open(root)?.write(OsStr::new(path), &mut &data[..], &options);
                written.map(|_| FileOutcome::Yes).map_err(file_error)
            }
            Self::Room(scratch, limit) => Ok(FileOutcome::Room(crate::supervisor::room_in(
                scratch, *limit,
            ))),
            Self::List(root, path) => list(root, path),
            Self::Stat(root, path) => {
                let found = open(root)?.stat(OsStr::new(path)).map_err(file_error)?;
                Ok(FileOutcome::Entries(vec![entry(found)]))
            }
            Self::MakeDir(root, path) => {
                let made = open(root)?.mkdir(OsStr::new(path), None);
                made.map(|()| FileOutcome::Yes).map_err(file_error)
            }
            Self::Remove(root, path) => {
                let removed = open(root)?.remove(OsStr::new(path), true);
                removed.map(|()| FileOutcome::Yes).map_err(file_error)
            }
            Self::Snapshot { scratch, archive } => save(scratch, archive),
            Self::Restore { archive, scratch } => restore(archive, scratch),
            Self::Recycle { scratch: dir, to } => scratch::recycle(dir, to)
                .map(FileOutcome::Recycled)
                .map_err(|e| unavailable("empty", dir, &e)),
            Self::Discard(dir) => discard(dir)
                .map(|()| FileOutcome::Yes)
                .map_err(|e| not_removed(dir, &e)),
            Self::RemoveImage(store, name) => remove_image(store, name).map_err(image_error),
            Self::Layer(op) => layers::run(op),
            Self::Reclaim(dir) => reclaim(dir).map_err(|e| unavailable("read", dir, &e)),
            Self::PackLayers { layers, target } => pack_layers(layers, target),
            Self::LoadImage {
                store,
                from,
                name,
                bytes_max,
            } => ImageStore::open_with(store, Limits::image(*bytes_max))
                .and_then(|store| store.load(from, name.as_deref()))
                .map(|image| FileOutcome::Name(image.name.to_string()))
                .map_err(image_error),
        }
    }
}

/// Whether this process can give files to any user of a sandbox; else all are the one that it has itself.
fn knows_users() -> bool {
    rustix::process::geteuid().is_root()
}

fn open(root: &Path) -> Result<RootDir, RuntimeError> {
    RootDir::open(root).map_err(file_error)
}

fn read(root: &Path, path: &str, offset: u64, max: usize) -> Result<FileOutcome, RuntimeError> {
    let mut file = open(root)?
        .open_file(OsStr::new(path))
        .map_err(file_error)?;
    let mut data = Vec::new();
    file.seek(SeekFrom::Start(offset))
        .and_then(|_| file.by_ref().take(max as u64).read_to_end(&mut data))
        .map_err(|e| RuntimeError::Invalid(format!("cannot read the file: {e}")))?;
    let end = data.len() < max || offset + data.len() as u64 >= file.size;
    Ok(FileOutcome::Data(data, end))
}

fn list(root: &Path, path: &str) -> Result<FileOutcome, RuntimeError> {
    let listing = open(root)?
        .list(OsStr::new(path), LIST_MAX)
        .map_err(file_error)?;
    if listing.truncated {
        return Err(RuntimeError::Invalid(format!(
            "{path} exceeds the listing limit of {LIST_MAX} entries; download it as an archive, or run find in the sandbox"
        )));
    }
    Ok(FileOutcome::Entries(
        listing.entries.into_iter().map(entry).collect(),
    ))
}

fn save(scratch: &Path, archive: &Path) -> Result<FileOutcome, RuntimeError> {
    let upper = scratch.join("upper");
    let base = knows_users().then(|| owners::base_of_dir(&upper).unwrap_or(0));
    let saved = snapshot::snapshot(&upper, archive, base, Limits::SNAPSHOT);
    let saved = saved.map_err(snapshot_error)?;
    Ok(FileOutcome::Saved(SnapshotSize {
        bytes: saved.bytes,
        entries: saved.files,
    }))
}

fn restore(archive: &Path, scratch: &Path) -> Result<FileOutcome, RuntimeError> {
    std::fs::create_dir_all(scratch).map_err(|e| unavailable("create", scratch, &e))?;
    // A launch moves the owners to the sandbox's range.
    let base = knows_users().then_some(0);
    snapshot::restore(archive, &scratch.join("upper"), base, Limits::SNAPSHOT)
        .map(|_| FileOutcome::Yes)
        .map_err(snapshot_error)
}

fn remove_image(store: &Path, name: &str) -> Result<FileOutcome, ImageError> {
    let store = ImageStore::open(store)?;
    store.remove(name)?;
    store
        .collect_garbage(&store.replaced_layers()?)
        .map(|_| FileOutcome::Yes)
}

fn pack_layers(layers: &[PathBuf], target: &Path) -> Result<FileOutcome, RuntimeError> {
    prism_image::ext4::pack_layers(layers, target)
        .map(|()| FileOutcome::Yes)
        .map_err(|e| RuntimeError::Unavailable(format!("cannot convert the image to a disk: {e}")))
}

fn reclaim(top: &Path) -> io::Result<FileOutcome> {
    use std::os::unix::fs::PermissionsExt;
    let mut left = vec![top.to_owned()];
    while let Some(path) = left.pop() {
        let meta = path.symlink_metadata()?;
        if meta.is_dir() || meta.is_file() {
            std::os::unix::fs::lchown(&path, Some(rustix::process::geteuid().as_raw()), None)?;
            let mode =
                meta.permissions().mode() & 0o777 | if meta.is_dir() { 0o700 } else { 0o400 };
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode))?;
        }
        if meta.is_dir() {
            left.extend(
                std::fs::read_dir(&path)?
                    .flatten()
                    .map(|entry| entry.path()),
            );
        }
    }
    Ok(FileOutcome::Yes)
}

fn discard(dir: &Path) -> io::Result<()> {
    let (Some(parent), Some(name)) = (dir.parent(), dir.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    match File::open(parent).and_then(|parent| remove_tree(parent, name)) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

/// `Unsupported` where it would fail again.
fn not_removed(dir: &Path, e: &io::Error) -> RuntimeError {
    if e.kind() != io::ErrorKind::PermissionDenied {
        return unavailable("remove", dir, e);
    }
    let word = dir.display().to_string().replace('\'', r"'\''");
    let is_weak_root = knows_users() && !crate::supervisor::has_powers_over_files();
    RuntimeError::Unsupported(match is_weak_root {
        true => format!(
            "{files_stay} on disk because root lacks the capabilities to \
             remove them; add those (docker run --cap-add=DAC_OVERRIDE \
             --cap-add=FOWNER) and run: rm -r '{word}'",
            files_stay = MessageMarker::ForeignFiles
        ),
        false => format!(
            "files created as another user (for example with sudo) cannot be removed {by_account}; {}: sudo rm -r '{word}'",
            crate::hints::where_it_ran(),
            by_account = MessageMarker::ForeignOwner
        ),
    })
}

fn unavailable(what: &str, path: &Path, e: &io::Error) -> RuntimeError {
    RuntimeError::Unavailable(format!("cannot {what} {}: {e}", path.display()))
}

/// An image's error for whoever asked for it.
pub fn image_error(e: ImageError) -> RuntimeError {
    let text = chain(&e);
    match e {
        ImageError::Unreadable { .. } => RuntimeError::ImageUnreadable(text),
        _ => RuntimeError::Invalid(text),
    }
}

fn snapshot_error(e: SnapshotError) -> RuntimeError {
    RuntimeError::Invalid(chain(&e))
}

fn file_error(e: FileError) -> RuntimeError {
    let text = chain(&e);
    match e {
        FileError::NotFound { .. } => RuntimeError::NotFound(text),
        _ => RuntimeError::Invalid(text),
    }
}

/// An error with its causes.
fn chain(e: &dyn std::error::Error) -> String {
    let mut text = e.to_string();
    let mut next = e.source();
    while let Some(cause) = next {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        next = cause.source();
    }
    text
}

fn entry(e: files::Entry) -> Entry {
    Entry {
        name: e.name.to_string_lossy().into_owned(),
        kind: match e.kind {
            files::FileKind::File => EntryKind::File,
            files::FileKind::Directory => EntryKind::Dir,
            files::FileKind::Symlink => EntryKind::Symlink,
            _ => EntryKind::Other,
        },
        size: e.size,
        mode: e.mode,
        modified: TimeMs(u64::try_from(e.mtime_ms).unwrap_or(0)),
        target: e.target.map(|t| t.to_string_lossy().into_owned()),
    }
}
