//! On-disk image store. Records and layers are published by rename, so readers need no lock and a
//! crash leaves partial data only in `incoming` and `tmp`.
//!
//! ```text
//! lock                         held while publishing, removing and collecting garbage
//! unpack-<n>.lock              held while unpacking a layer of a load
//! images/<sha256 of name>      one JSON record per name
//! replaced/<sha256 of digest>  record of an image whose name was reassigned
//! layers/<diff digest>/fs      unpacked layer, read-only by convention
//! layers/<diff digest>/implied directories that the layer uses but does not list
//! layers/<diff digest>/usage   the layer's entries and bytes
//! blobs/<digest>               archives of loaded and built layers
//! builds/, steps/              running builds and their cache; see `build`
//! incoming/<load>              unpublished layers of a running load, which locks the directory
//! tmp/                         work in progress, cleared by the next lock holder
//! ```

mod blobs;
mod copies;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use prism_failpoints::{id, point};
use prism_fs::{AtomicWrite, FileLock, WriteStep, open_lock_file};
use prism_runtime::{PULLED_PREFIX, checksummed};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::disk::DiskGuard;
use super::error::ImageError;
use super::implied;
use super::incoming::{INCOMING_DIR, IncomingLayers};
use super::layer;
use super::limits::Limits;
use super::manifest::{self, LayoutImage, StartConfig};
use super::name::ImageName;
use super::source::{DOCUMENT_MAX, Source};

/// A loaded image, ready to be a sandbox's lower layers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedImage {
    /// The name under which the image was requested or loaded.
    pub name: ImageName,
    /// `sha256:<hex>`, of the manifest (of the configuration for a `docker save` archive).
    pub digest: String,
    /// Directories for `lowerdir`, topmost first, without duplicates.
    pub layers: Vec<PathBuf>,
    /// The image's default runtime settings.
    pub config: StartConfig,
    /// False if an older release loaded it, without `STOPSIGNAL`, `HEALTHCHECK` and `VOLUME`.
    pub has_full_config: bool,
}

/// The result of a garbage collection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RemovedLayers {
    /// Layers deleted.
    pub layers: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    name: String,
    digest: String,
    /// Diff digests (hex), topmost first.
    layers: Vec<String>,
    config: StartConfig,
    #[serde(default)]
    has_full_config: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    blobs: Option<blobs::ImageBlobs>,
}

/// The images of one node.
#[derive(Debug, Clone)]
pub struct ImageStore {
    pub(crate) dir: PathBuf,
    pub(crate) limits: Limits,
}

impl ImageStore {
    /// Opens the store in `dir`, created if missing, with the default [`Limits::IMAGE`].
    ///
    /// # Errors
    /// When the directories cannot be created.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, ImageError> {
        Self::open_with(dir, Limits::IMAGE)
    }

    /// Opens the store with custom limits for subsequent loads.
    ///
    /// # Errors
    /// Fails if the directories cannot be created.
    pub fn open_with(dir: impl Into<PathBuf>, limits: Limits) -> Result<Self, ImageError> {
        let store = Self {
            dir: dir.into(),
            limits,
        };
        for part in ["", "images", "layers", "tmp", INCOMING_DIR] {
            let path = store.dir.join(part);
            point!("image.store.before_make")
                .and_then(|()| fs::create_dir_all(&path))
                .map_err(|error| ImageError::store("cannot create", &path, error))?;
        }
        // Layers contain setuid programs, which the host's other users must not reach.
        for part in ["layers", "tmp", INCOMING_DIR] {
            let path = store.dir.join(part);
            rustix::fs::chmod(&path, rustix::fs::Mode::RWXU).map_err(|error| {
                ImageError::store("cannot protect", &path, std::io::Error::from(error))
            })?;
        }
        if let Some(lock) = store.lock(FileLock::try_acquire)? {
            // An unprivileged account cannot delete files of its subordinate IDs here. The next load removes them.
            let _ = store.clear_tmp(&lock);
        }
        Ok(store)
    }

    /// Loads an image from an OCI layout directory, an OCI archive or a `docker save` archive. The
    /// format is detected from the content.
    ///
    /// If `name` is set, it becomes the image's only name and selects among several images in the
    /// archive. Otherwise the image gets all its names from the archive and is returned under the
    /// first.
    ///
    /// Layers unpack in parallel. For a pulled image, the layout may have a
    /// [`PendingDownload`](crate::PendingDownload), and each layer then unpacks when it arrives.
    ///
    /// # Errors
    /// The error locates the problem in the archive. A rejected image leaves no new layers behind.
    pub fn load(&self, path: &Path, name: Option<&str>) -> Result<LoadedImage, ImageError> {
        let given = name.map(ImageName::parse).transpose()?;
        let lock = self.lock(FileLock::acquire)?;
        self.clear_tmp(&lock)?;
        let source = Source::open(path, self.limits, || self.spool())?;
        let found = manifest::find(&source, given.as_ref().map(ImageName::as_str))?;
        let names = match given {
            Some(name) => vec![name],
            None => found
                .names
                .iter()
                .map(|name| ImageName::parse(name))
                .collect::<Result<Vec<_>, _>>()?,
        };
        let Some(first) = names.first() else {
            let why = "the image has no name; specify one";
            return Err(ImageError::layout(&source.label, why));
        };
        let is_pulled = first.as_str().starts_with(PULLED_PREFIX);
        let mut incoming = IncomingLayers::create(self, &lock)?;
        // A slow download must not keep other loads and builds waiting.
        drop(lock);
        incoming.unpack(&source, &found.layers, is_pulled.then_some(path))?;
        let lock = self.lock(FileLock::acquire)?;
        self.clear_tmp(&lock)?;
        let layers = self.unpack(&source, &found, Some(&incoming), &lock)?;
        let blobs = match is_pulled {
            true => None,
            false => self.keep_blobs(&source, &found),
        };
        let record = Record {
            name: String::new(),
            digest: found.digest,
            layers,
            config: found.start,
            has_full_config: true,
            blobs,
        };
        for name in &names {
            self.write(name, &record)?;
        }
        self.image(first.clone(), record)
    }

    /// Unpacks an image's missing layers. Returns the names of the layers to mount, topmost first.
    pub(crate) fn unpack(
        &self,
        source: &Source,
        image: &LayoutImage,
        incoming: Option<&IncomingLayers>,
        _lock: &FileLock,
    ) -> Result<Vec<String>, ImageError> {
        layer::ensure_all(&self.dir, source, &image.layers, (self.limits, incoming))?;
        let mut layers = topmost_first(image.layers.iter().map(|layer| layer.diff.clone()));
        if let Some(correction) = implied::correction_layer(&self.dir, &layers)? {
            layers.insert(0, correction);
        }
        Ok(layers)
    }

    /// All images, sorted by name.
    ///
    /// # Errors
    /// Fails if a record cannot be read.
    pub fn list(&self) -> Result<Vec<LoadedImage>, ImageError> {
        let mut images = Vec::new();
        for record in self.records()? {
            let name = ImageName::parse(&record.name)?;
            images.push(self.image(name, record)?);
        }
        images.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(images)
    }

    /// The sorted names of all images, including those that have lost a layer.
    ///
    /// # Errors
    /// When a record cannot be read.
    pub fn names(&self) -> Result<Vec<String>, ImageError> {
        let mut names: Vec<String> = self.records()?.into_iter().map(|r| r.name).collect();
        names.sort();
        Ok(names)
    }

    /// Resolves `name[:tag]`. An `@digest` suffix selects that version, even if the name has since been reassigned.
    ///
    /// # Errors
    /// [`ImageError::NotFound`] if no image matches.
    pub fn resolve(&self, name: &str) -> Result<LoadedImage, ImageError> {
        let (name, record) = self.find_record(name)?;
        self.image(name, record)
    }

    /// The root directory of an unpacked layer, if the store has it.
    pub fn layer_root(&self, name: &str) -> Option<PathBuf> {
        let root = layer::directory(&self.dir, name);
        (hex::decode(name).is_ok() && root.is_dir()).then_some(root)
    }

    fn find_record(&self, name: &str) -> Result<(ImageName, Record), ImageError> {
        let (name, digest) = match name
            .find("@sha256:")
            .filter(|at| name.len() - at == "@sha256:".len() + 64)
        {
            Some(at) => (&name[..at], Some(&name[at + 1..])),
            None => (name, None),
        };
        let name = ImageName::parse(name)?;
        let mut record = read_record(&self.record_path(&name))?;
        if let Some(digest) = digest
            && record
                .as_ref()
                .is_none_or(|current| current.digest != digest)
        {
            record = read_record(&self.replaced_path(digest))?;
        }
        match record {
            Some(record) => Ok((name, record)),
            None => Err(ImageError::NotFound(name.to_string())),
        }
    }

    /// Removes the name. The layers remain until [`Self::collect_garbage`].
    ///
    /// # Errors
    /// [`ImageError::NotFound`] if no image has the name.
    pub fn remove(&self, name: &str) -> Result<(), ImageError> {
        let name = ImageName::parse(name)?;
        let _lock = self.lock(FileLock::acquire)?;
        let path = self.record_path(&name);
        match fs::remove_file(&path) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(ImageError::NotFound(name.to_string()))
            }
            Err(error) => Err(ImageError::store("cannot remove", &path, error)),
        }
    }

    /// Deletes the layers that no name or build refers to, except those in `in_use` (the `layers` of
    /// images that sandboxes run on).
    ///
    /// # Errors
    /// When a record cannot be read or a layer not deleted; nothing that is referred to is
    /// touched.
    pub fn collect_garbage(&self, in_use: &[PathBuf]) -> Result<RemovedLayers, ImageError> {
        self.collect_locked(in_use, &self.lock(FileLock::acquire)?)
    }

    pub(crate) fn collect_locked(
        &self,
        in_use: &[PathBuf],
        lock: &FileLock,
    ) -> Result<RemovedLayers, ImageError> {
        self.clear_tmp(lock)?;
        let records = self.records()?;
        let built = crate::build::retained_names(&self.dir);
        let mut keep: BTreeSet<PathBuf> = in_use.iter().cloned().collect();
        let referenced = records
            .iter()
            .flat_map(|record| &record.layers)
            .chain(&built);
        keep.extend(referenced.map(|diff| layer::directory(&self.dir, diff)));
        let mut removed = RemovedLayers::default();
        let layers = self.dir.join("layers");
        for entry in entries(&layers)? {
            if keep.contains(&layers.join(&entry).join("fs")) {
                continue;
            }
            // Move it to `tmp` first, so that a crash cannot leave a partially deleted layer published.
            let trash = self.dir.join("tmp").join(&entry);
            let from = layers.join(&entry);
            fs::rename(&from, &trash)
                .map_err(|error| ImageError::store("cannot remove", &from, error))?;
            removed.layers += 1;
        }
        self.clear_tmp(lock)?;
        self.collect_blobs(records, built)?;
        Ok(removed)
    }

    /// The layers of images whose names were reassigned. Sandboxes and snapshots may still depend on them.
    ///
    /// # Errors
    /// Fails if a record cannot be read.
    pub fn replaced_layers(&self) -> Result<Vec<PathBuf>, ImageError> {
        let (dir, mut layers) = (self.dir.join("replaced"), Vec::new());
        for entry in if dir.exists() {
            entries(&dir)?
        } else {
            Vec::new()
        } {
            let diffs = read_record(&dir.join(entry))?
                .into_iter()
                .flat_map(|record| record.layers);
            layers.extend(diffs.map(|diff| layer::directory(&self.dir, &diff)));
        }
        Ok(layers)
    }

    fn image(&self, name: ImageName, record: Record) -> Result<LoadedImage, ImageError> {
        let layers: Vec<PathBuf> = record
            .layers
            .iter()
            .map(|diff| layer::directory(&self.dir, diff))
            .collect();
        if let Some(missing) = layers.iter().find(|layer| !layer.is_dir()) {
            let error = io::Error::from(io::ErrorKind::NotFound);
            return Err(ImageError::store(
                "a layer is missing, load the image again:",
                missing,
                error,
            ));
        }
        Ok(LoadedImage {
            name,
            digest: record.digest,
            layers,
            config: record.config,
            has_full_config: record.has_full_config,
        })
    }

    fn record_path(&self, name: &ImageName) -> PathBuf {
        self.dir
            .join("images")
            .join(hex::encode(Sha256::digest(name.as_str())))
    }

    fn replaced_path(&self, digest: &str) -> PathBuf {
        self.dir
            .join("replaced")
            .join(hex::encode(Sha256::digest(digest)))
    }

    /// Preserves the record at `path` for existing sandboxes and snapshots, unless it already has `digest`.
    fn preserve_replaced(&self, path: &Path, digest: &str) -> io::Result<()> {
        // Ignore a corrupt record, so that loading the image again repairs it.
        let Some(old) = read_record(path)
            .ok()
            .flatten()
            .filter(|old| old.digest != digest)
        else {
            return Ok(());
        };
        let dir = self.dir.join("replaced");
        fs::create_dir_all(&dir)?;
        let kept = self.replaced_path(&old.digest);
        if old.has_full_config && matches!(read_record(&kept), Ok(Some(r)) if !r.has_full_config) {
            // Until the link is made, `path` still serves this digest.
            fs::remove_file(&kept)?;
        }
        match fs::hard_link(path, kept) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(e),
            _ => prism_fs::sync(&dir),
        }
    }

    fn records(&self) -> Result<Vec<Record>, ImageError> {
        let images = self.dir.join("images");
        let mut records = Vec::new();
        for entry in entries(&images)? {
            records.extend(read_record(&images.join(entry))?);
        }
        Ok(records)
    }

    fn write(&self, name: &ImageName, record: &Record) -> Result<(), ImageError> {
        let path = self.record_path(name);
        let named = Record {
            name: name.to_string(),
            digest: record.digest.clone(),
            layers: record.layers.clone(),
            config: record.config.clone(),
            blobs: record.blobs.clone(),
            has_full_config: record.has_full_config,
        };
        let store_error = |error: io::Error| ImageError::store("cannot write", &path, error);
        let bytes = serde_json::to_vec(&named).map_err(|error| store_error(error.into()))?;
        let bytes = checksummed::append_checksum(bytes);
        self.preserve_replaced(&path, &record.digest)
            .map_err(store_error)?;
        AtomicWrite::new(&path)
            .via(self.dir.join("tmp/record"))
            .mode(0o666)
            .failpoint(WriteStep::Create, id!("image.record.before_write"))
            .failpoint(WriteStep::Sync, id!("image.record.before_sync"))
            .failpoint(WriteStep::Rename, id!("image.record.before_rename"))
            .failpoint(WriteStep::Return, id!("image.record.after"))
            .write(&bytes)
            .map_err(store_error)
    }

    pub(crate) fn spool(&self) -> Result<(File, DiskGuard), ImageError> {
        let path = self.dir.join("tmp").join("archive");
        let options = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path);
        let file = options.map_err(|error| ImageError::store("cannot create", &path, error))?;
        // Unlink now, so that the file is freed when its descriptor closes, even after a crash.
        fs::remove_file(&path).map_err(|error| ImageError::store("cannot unlink", &path, error))?;
        Ok((file, DiskGuard::new(&self.dir)))
    }

    fn clear_tmp(&self, lock: &FileLock) -> Result<(), ImageError> {
        IncomingLayers::remove_abandoned(&self.dir, lock);
        let tmp = self.dir.join("tmp");
        let store_error = |error: io::Error| ImageError::store("cannot clear", &tmp, error);
        let opened = File::open(&tmp).map_err(store_error)?;
        for entry in entries(&tmp)? {
            prism_sys::beneath::remove_tree(&opened, entry.as_os_str()).map_err(store_error)?;
        }
        Ok(())
    }

    pub(crate) fn lock<T>(&self, acquire: fn(File) -> io::Result<T>) -> Result<T, ImageError> {
        let path = self.dir.join("lock");
        open_lock_file(&path)
            .and_then(acquire)
            .map_err(|error| ImageError::store("cannot lock", &path, error))
    }
}

/// Reverses the layer order and keeps only the topmost occurrence of each layer. Overlayfs rejects
/// duplicate directories, and the upper copy covers everything in the lower one.
fn topmost_first(bottom_first: impl DoubleEndedIterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    bottom_first
        .rev()
        .filter(|diff| seen.insert(diff.clone()))
        .collect()
}

fn entries(directory: &Path) -> Result<Vec<std::ffi::OsString>, ImageError> {
    let store_error = |error: io::Error| ImageError::store("cannot list", directory, error);
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).map_err(store_error)? {
        names.push(entry.map_err(store_error)?.file_name());
    }
    names.sort_by(|one, other| one.as_bytes().cmp(other.as_bytes()));
    Ok(names)
}

fn read_record(path: &Path) -> Result<Option<Record>, ImageError> {
    let store_error = |error: io::Error| ImageError::store("cannot read", path, error);
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(store_error(error)),
    };
    let mut bytes = Vec::new();
    file.take(DOCUMENT_MAX * 2)
        .read_to_end(&mut bytes)
        .map_err(store_error)?;
    let text = checksummed::verify_checksum(path, &bytes).map_err(store_error)?;
    serde_json::from_slice(text).map(Some).map_err(|error| {
        store_error(checksummed::damaged(
            path,
            error.column(),
            &error.to_string(),
        ))
    })
}
