//! A server's objects, as `NAMESPACE/SHA256`. A file is synced before it gets that name.
//!
//! The content store for projects does not fit here: it expires objects by age, takes one writer
//! at a time and does not sync its directories.

use std::collections::BinaryHeap;
use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use prism_blobs::{
    BATCH_BYTES, BlobAnswer, BlobCall, BlobError, BlobRequest, ListedObject, OBJECT_BYTES, Object,
    ObjectId,
};
use prism_sys::writeback;
use prism_types::Name;

const PAGE_OBJECTS: usize = 128 << 10;
/// Above this many files, one sync of the file system is faster than one for each.
const SEPARATE_SYNCS: usize = 64;
const TEMPORARY_PREFIX: &str = ".new-";
/// A temporary file of this age was left by a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

/// The objects of all namespaces in a directory, which is created on first use.
#[derive(Clone, Debug)]
pub struct ObjectStore(pub PathBuf);

impl ObjectStore {
    /// Serves a call from the leader. A disk error is `Unavailable`, never a missing object.
    pub fn serve(&self, call: BlobCall) -> Result<BlobAnswer, BlobError> {
        let namespace = |name: Name| NamespaceStore(self.0.join(name.as_str()));
        match call {
            BlobCall::Request(name, request) => namespace(name).serve(request),
            BlobCall::Namespaces => self.namespaces().map_err(disk_error),
            BlobCall::List(name, after) => namespace(name).list(after).map_err(disk_error),
            BlobCall::Remove(name, objects) => namespace(name).remove(&objects).map_err(disk_error),
        }
    }

    fn namespaces(&self) -> io::Result<BlobAnswer> {
        let mut names = Vec::new();
        for entry in if_found(fs::read_dir(&self.0))?.into_iter().flatten() {
            names.extend(entry?.file_name().to_string_lossy().parse::<Name>());
        }
        Ok(BlobAnswer::Namespaces(names))
    }
}

/// A lock on the directory orders each removal against stamp changes. No sync runs under it.
pub(crate) struct NamespaceStore(pub(crate) PathBuf);

impl NamespaceStore {
    pub(crate) fn serve(&self, request: BlobRequest) -> Result<BlobAnswer, BlobError> {
        match request {
            BlobRequest::Put(objects) => match objects.iter().find(|object| !object.is_intact()) {
                Some(object) => Err(BlobError::Invalid(format!(
                    "object {object:?} is too large or does not match its digest"
                ))),
                None => self.put(&objects).map_err(disk_error),
            },
            BlobRequest::Get(ids) => self.get(&ids),
            BlobRequest::Touch(ids) => self.touch(&ids).map_err(disk_error),
        }
    }

    fn path(&self, id: ObjectId) -> PathBuf {
        self.0.join(id.to_string())
    }

    fn open(&self) -> io::Result<File> {
        let marker = self.0.join(".created");
        if !marker.exists() {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&self.0)?;
            for parent in ["..", "../.."] {
                File::open(self.0.join(parent))?.sync_all()?;
            }
            File::create(marker)?;
        }
        File::open(&self.0)
    }

    fn put(&self, objects: &[Object]) -> io::Result<BlobAnswer> {
        let (dir, mut written) = (self.open()?, Vec::new());
        for object in objects {
            let path = self.path(object.id);
            if read(&path).is_ok_and(|data| data == object.data) && restamp(&dir, &path).is_ok() {
                continue;
            }
            let mut file = tempfile::NamedTempFile::with_prefix_in(TEMPORARY_PREFIX, &self.0)?;
            file.write_all(&object.data)?;
            // Only a hint, which lets the syncs below share one journal commit.
            let _ = writeback::start(&file);
            written.push((file.into_temp_path(), path));
        }
        if written.len() > SEPARATE_SYNCS {
            rustix::fs::syncfs(&dir)?;
        } else {
            for (temporary, _) in &written {
                File::open(temporary)?.sync_all()?;
            }
        }
        for (temporary, path) in written {
            locked(&dir, || Ok(temporary.persist(path)?))?;
        }
        dir.sync_all()?;
        Ok(BlobAnswer::Done)
    }

    fn touch(&self, ids: &[ObjectId]) -> io::Result<BlobAnswer> {
        let (dir, mut missing) = (self.open()?, Vec::new());
        for id in ids {
            if if_found(restamp(&dir, &self.path(*id)))?.is_none() {
                missing.push(*id);
            }
        }
        // Another writer may not have synced its rename yet.
        dir.sync_all()?;
        Ok(BlobAnswer::Missing(missing))
    }

    fn get(&self, ids: &[ObjectId]) -> Result<BlobAnswer, BlobError> {
        let (mut objects, mut bytes) = (Vec::new(), 0);
        for id in ids {
            if let Some(object) = if_found(self.read_verified(*id)).map_err(disk_error)? {
                bytes += object.data.len();
                objects.push(object);
            }
            if bytes > BATCH_BYTES {
                return Err(BlobError::Invalid(
                    "the requested objects exceed one batch".to_owned(),
                ));
            }
        }
        Ok(BlobAnswer::Objects(objects))
    }

    /// Removes a damaged copy, so that repair replaces it.
    fn read_verified(&self, id: ObjectId) -> io::Result<Object> {
        let path = self.path(id);
        let stamp = stamp(&path.metadata()?);
        let object = Object::new(read(&path)?.into());
        if object.id == id {
            return Ok(object);
        }
        tracing::warn!(?path, "removing a damaged copy of agent data");
        self.remove(&[ListedObject { id, stamp }])?;
        Err(ErrorKind::NotFound.into())
    }

    fn list(&self, after: Option<ObjectId>) -> io::Result<BlobAnswer> {
        let (mut first, mut has_more) = (BinaryHeap::new(), false);
        for entry in if_found(fs::read_dir(&self.0))?.into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name().into_string().unwrap_or_default();
            first.extend(ObjectId::parse(&name).filter(|id| Some(*id) > after));
            if first.len() > PAGE_OBJECTS {
                first.pop();
                has_more = true;
            }
            if name.starts_with(TEMPORARY_PREFIX)
                && let Some(meta) = if_found(entry.metadata())?
                && meta
                    .modified()?
                    .elapsed()
                    .is_ok_and(|age| age > ABANDONED_AFTER)
            {
                if_found(fs::remove_file(entry.path()))?;
            }
        }
        let mut page = Vec::new();
        for id in first.into_sorted_vec() {
            if let Some(meta) = if_found(self.path(id).metadata())? {
                let stamp = stamp(&meta);
                page.push(ListedObject { id, stamp });
            }
        }
        Ok(BlobAnswer::Page(page, has_more))
    }

    fn remove(&self, objects: &[ListedObject]) -> io::Result<BlobAnswer> {
        let dir = File::open(&self.0)?;
        for object in objects {
            let path = self.path(object.id);
            locked(&dir, || match if_found(path.metadata())? {
                Some(meta) if stamp(&meta) == object.stamp => fs::remove_file(&path),
                _ => Ok(()),
            })?;
        }
        Ok(BlobAnswer::Done)
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut data = vec![0; file.metadata()?.len().min(OBJECT_BYTES as u64) as usize];
    (&file).read_exact(&mut data)?;
    Ok(data)
}

fn stamp(meta: &Metadata) -> i64 {
    meta.mtime().wrapping_shl(30) | meta.mtime_nsec()
}

fn restamp(dir: &File, path: &Path) -> io::Result<()> {
    locked(dir, || File::open(path)?.set_modified(SystemTime::now()))
}

fn locked(dir: &File, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    dir.lock()?;
    change().and(dir.unlock())
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn disk_error(error: io::Error) -> BlobError {
    BlobError::Unavailable(format!("a server's disk reported: {error}"))
}
