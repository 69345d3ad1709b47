//! Unpacks an image's layers in parallel, each as soon as its blob has arrived. They wait in a locked
//! directory of `incoming`, and are published only after the whole image has passed its checks.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use prism_fs::{FileLock, is_locked, open_lock_file};

use super::error::ImageError;
use super::layer;
use super::limits::{Budget, Limits};
use super::manifest::Layer;
use super::source::Source;
use super::store::ImageStore;

/// Not in `tmp`, which an older release that shares the store clears without regard to locks.
pub(crate) const INCOMING_DIR: &str = "incoming";
const DOWNLOAD_MARKER: &str = "downloading";
/// The limit for all loads of a store together. Each thread may hold a zstd window of 128 MiB.
const THREADS_MAX: usize = 4;
/// The downloader may be another process. Its own timeouts bound the wait.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Marks an OCI layout whose layers are still arriving. Each blob must appear atomically. Dropping
/// the mark without [`Self::finish`] fails the load.
#[derive(Debug)]
pub struct PendingDownload {
    marker: PathBuf,
    _lock: FileLock,
}

impl PendingDownload {
    /// Marks the layout in `dir`, before its load starts.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn begin(dir: &Path) -> io::Result<Self> {
        let marker = dir.join(DOWNLOAD_MARKER);
        let _lock = FileLock::acquire(open_lock_file(&marker)?)?;
        Ok(Self { marker, _lock })
    }

    /// Reports that all blobs are there.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn finish(self) -> io::Result<()> {
        fs::remove_file(&self.marker)
    }
}

/// Whether blobs may still arrive. Fails if the download has failed.
fn is_downloading(source: &Source, layout: Option<&Path>) -> Result<bool, ImageError> {
    match layout.map(|dir| dir.join(DOWNLOAD_MARKER)) {
        Some(marker) if is_locked(&marker) => Ok(true),
        Some(marker) if marker.exists() => {
            Err(ImageError::layout(&source.label, "its download has failed"))
        }
        _ => Ok(false),
    }
}

/// The work that the threads of one image share.
struct UnpackQueue<'a> {
    /// The layers that no thread has taken, with their positions in the image.
    waiting: Vec<(usize, &'a Layer)>,
    unpacked: BTreeSet<String>,
    errors: Vec<(usize, ImageError)>,
}

/// The verified layers of an image that is being loaded. Dropping it removes the unpublished ones.
#[derive(Debug)]
pub(crate) struct IncomingLayers {
    store: PathBuf,
    limits: Limits,
    name: String,
    unpacked: BTreeSet<String>,
    _lock: FileLock,
}

impl IncomingLayers {
    /// The store lock keeps others from clearing the directory before it is locked.
    pub(crate) fn create(store: &ImageStore, _lock: &FileLock) -> Result<Self, ImageError> {
        let nanos = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let name = format!("{}-{nanos}", std::process::id());
        let dir = store.dir.join(INCOMING_DIR).join(&name);
        let lock = fs::create_dir(&dir).and_then(|()| FileLock::acquire(File::open(&dir)?));
        Ok(Self {
            store: store.dir.clone(),
            limits: store.limits,
            name,
            unpacked: BTreeSet::new(),
            _lock: lock.map_err(|error| ImageError::store("cannot create", &dir, error))?,
        })
    }

    /// Removes the directories of loads that have crashed.
    pub(crate) fn remove_abandoned(store: &Path, _lock: &FileLock) {
        for (name, dir) in prism_fs::entries(&store.join(INCOMING_DIR)) {
            if !is_locked(&dir) {
                remove(store, &name);
            }
        }
    }

    fn dir_of(&self, diff_id: &str) -> PathBuf {
        self.store.join(INCOMING_DIR).join(&self.name).join(diff_id)
    }

    /// The directory of a layer that is ready to publish.
    pub(crate) fn unpacked(&self, diff_id: &str) -> Option<PathBuf> {
        self.unpacked
            .contains(diff_id)
            .then(|| self.dir_of(diff_id))
    }

    /// Unpacks the layers that the store lacks. `layout` is the source's directory, if it may have a
    /// [`PendingDownload`]. Returns only after that download has finished.
    pub(crate) fn unpack(
        &mut self,
        source: &Source,
        layers: &[Layer],
        layout: Option<&Path>,
    ) -> Result<(), ImageError> {
        let (mut total, mut seen) = (Budget::new(self.limits), BTreeSet::new());
        let mut waiting = Vec::new();
        for (position, layer) in layers.iter().enumerate() {
            if layer::is_stored(&self.store, &layer.diff) {
                let published = self.store.join("layers").join(&layer.diff);
                layer::count(source, &published, &mut total)?;
            } else if seen.insert(&layer.diff) {
                waiting.push((position, layer));
            }
        }
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        // One more than the CPUs, because a thread also waits for the disk.
        let threads = waiting.len().min(cpus + 1).min(THREADS_MAX);
        let total = Arc::new(Mutex::new(total));
        let queue = Mutex::new(UnpackQueue {
            waiting,
            unpacked: BTreeSet::new(),
            errors: Vec::new(),
        });
        let work = || self.work(source, layout, &queue, &total);
        std::thread::scope(|scope| {
            for _ in 1..threads {
                // If a thread cannot start, the others do its share.
                let _ = std::thread::Builder::new().spawn_scoped(scope, work);
            }
            work();
        });
        let queue = queue.into_inner();
        if let Some((_, error)) = queue.errors.into_iter().min_by_key(|it| it.0) {
            return Err(error);
        }
        self.unpacked = queue.unpacked;
        while is_downloading(source, layout)? {
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits for one of the store's slots. They are file locks, because a load may run in a helper process.
    fn take_slot(&self, position: usize) -> io::Result<FileLock> {
        let open = |slot: usize| open_lock_file(&self.store.join(format!("unpack-{slot}.lock")));
        for slot in 0..THREADS_MAX {
            if let Some(lock) = FileLock::try_acquire(open(slot)?)? {
                return Ok(lock);
            }
        }
        FileLock::acquire(open(position % THREADS_MAX)?)
    }

    /// Unpacks layers until none is waiting, or one has failed.
    fn work(
        &self,
        source: &Source,
        layout: Option<&Path>,
        queue: &Mutex<UnpackQueue<'_>>,
        total: &Arc<Mutex<Budget>>,
    ) {
        while let Some((position, layer)) = next_arrived(source, layout, queue) {
            let _slot = match self.take_slot(position) {
                Ok(slot) => slot,
                Err(error) => {
                    let error = ImageError::store("cannot lock", &self.store, error);
                    return queue.lock().errors.push((position, error));
                }
            };
            // Another load may have published the layer meanwhile.
            if layer::is_stored(&self.store, &layer.diff) {
                continue;
            }
            let (dir, mut budget) = (
                self.dir_of(&layer.diff),
                Budget::part_of(total, &self.store),
            );
            match layer::unpack_into(source, layer, &dir, &mut budget) {
                Ok(()) => drop(queue.lock().unpacked.insert(layer.diff.clone())),
                Err(error) => queue.lock().errors.push((position, error)),
            }
            if is_downloading(source, layout).unwrap_or(false) {
                // Publishing syncs again. This sync leaves less to write after the download.
                let _ = File::open(&dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?));
            }
        }
    }
}

impl Drop for IncomingLayers {
    fn drop(&mut self) {
        remove(&self.store, &self.name);
    }
}

fn remove(store: &Path, name: &str) {
    if let Ok(parent) = File::open(store.join(INCOMING_DIR)) {
        // The next holder of the store lock deletes anything that remains.
        let _ = prism_sys::beneath::remove_tree(&parent, name.as_ref());
    }
}

/// Waits for the lowest layer whose blob is there. Without a download, a missing blob is returned
/// too, so that unpacking reports it.
fn next_arrived<'a>(
    source: &Source,
    layout: Option<&Path>,
    queue: &Mutex<UnpackQueue<'a>>,
) -> Option<(usize, &'a Layer)> {
    loop {
        let mut queue = queue.lock();
        if queue.waiting.is_empty() || !queue.errors.is_empty() {
            return None;
        }
        let pending = match is_downloading(source, layout) {
            Ok(is_pending) => layout.filter(|_| is_pending),
            Err(error) => {
                queue.errors.push((usize::MAX, error));
                return None;
            }
        };
        let has_arrived =
            |(_, layer): &(usize, &Layer)| pending.is_none_or(|dir| dir.join(&layer.blob).exists());
        if let Some(at) = queue.waiting.iter().position(has_arrived) {
            return Some(queue.waiting.remove(at));
        }
        drop(queue);
        std::thread::sleep(POLL_INTERVAL);
    }
}
