//! A server's objects. Each is written as `NAMESPACE/SHA256`, and may later move into a shard.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use prism_agent_blobs::{
    BATCH_BYTES, BlobAnswer, BlobCall, BlobError, BlobRequest, ListedObject, OBJECT_BYTES, Object,
    ObjectId,
};
use prism_fs::if_found;
use prism_objects::{ObjectDir, UseTime};
use prism_types::Name;

use crate::shards::{ObjectPage, locate, names_of};

/// The objects of all namespaces in a directory, which is created on first use.
#[derive(Clone, Debug)]
pub struct ObjectStore(pub PathBuf);

impl ObjectStore {
    /// Serves a call from the leader. A disk error is `Unavailable`, never a missing object.
    pub fn serve(&self, call: BlobCall) -> Result<BlobAnswer, BlobError> {
        let namespace = |name: Name| self.namespace(&name);
        let page = |page: io::Result<ObjectPage>| {
            let page = page.map_err(disk_error)?;
            Ok(BlobAnswer::Page(page.objects, page.has_more))
        };
        match call {
            BlobCall::Request(name, request) => namespace(name).serve(request),
            BlobCall::Namespaces => self.namespaces().map_err(disk_error),
            BlobCall::List(name, after) => page(namespace(name).list(after)),
            BlobCall::Remove(name, objects) => namespace(name).remove(&objects).map_err(disk_error),
            BlobCall::Shard(name) => {
                let progress = namespace(name).shard().map_err(disk_error)?;
                Ok(BlobAnswer::Sharded(progress))
            }
            BlobCall::ListShards(name, after) => page(self.list_shards(&name, after)),
        }
    }

    /// Serves [`BlobCall::ListShards`].
    pub fn list_shards(&self, name: &Name, after: Option<ObjectId>) -> io::Result<ObjectPage> {
        self.namespace(name).list_shards(after)
    }

    fn namespace(&self, name: &Name) -> NamespaceStore {
        NamespaceStore(self.0.join(name.as_str()))
    }

    fn namespaces(&self) -> io::Result<BlobAnswer> {
        let mut names = Vec::new();
        for entry in if_found(fs::read_dir(&self.0))?.into_iter().flatten() {
            names.extend(entry?.file_name().to_string_lossy().parse::<Name>());
        }
        Ok(BlobAnswer::Namespaces(names))
    }
}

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
            BlobRequest::ReadAhead(_) => Ok(BlobAnswer::Done),
            BlobRequest::Get(ids) => self.get(&ids),
            BlobRequest::Touch(ids) => self.touch(&ids).map_err(disk_error),
        }
    }

    pub(crate) fn objects(&self) -> ObjectDir {
        ObjectDir::new(self.0.clone(), UseTime::Modified)
    }

    fn open(&self) -> io::Result<ObjectDir> {
        let marker = self.0.join(".created");
        if !marker.exists() {
            prism_fs::private_dir(&self.0)?;
            for parent in ["..", "../.."] {
                prism_fs::sync(self.0.join(parent))?;
            }
            File::create(marker)?;
        }
        Ok(self.objects())
    }

    fn put(&self, objects: &[Object]) -> io::Result<BlobAnswer> {
        let (dir, mut new) = (self.open()?, Vec::new());
        for object in objects {
            let is_stored = locate(object.id, |name| {
                let is_intact = read(&dir.path(name))? == object.data;
                dir.touch(name).map(|()| is_intact)
            });
            if !is_stored.unwrap_or(false) {
                new.push((object.id.to_string(), &object.data[..]));
            }
        }
        dir.put(&new).map(|()| BlobAnswer::Done)
    }

    fn touch(&self, ids: &[ObjectId]) -> io::Result<BlobAnswer> {
        let (dir, mut missing) = (self.open()?, Vec::new());
        for id in ids {
            if if_found(locate(*id, |name| dir.touch(name)))?.is_none() {
                missing.push(*id);
            }
        }
        // Another writer may not have synced its rename yet.
        dir.sync()?;
        Ok(BlobAnswer::Missing(missing))
    }

    fn get(&self, ids: &[ObjectId]) -> Result<BlobAnswer, BlobError> {
        let (mut objects, mut bytes) = (Vec::new(), 0);
        for id in ids {
            let found = locate(*id, |name| self.read_verified(*id, name));
            if let Some(object) = if_found(found).map_err(disk_error)? {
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
    fn read_verified(&self, id: ObjectId, name: &str) -> io::Result<Object> {
        let dir = self.objects();
        let (path, stamp) = (dir.path(name), dir.stamp(name)?);
        let object = Object::new(read(&path)?.into());
        if object.id == id {
            return Ok(object);
        }
        tracing::warn!(?path, "removing a damaged copy of agent data");
        dir.remove_if_unchanged(name, stamp)?;
        Err(ErrorKind::NotFound.into())
    }

    fn remove(&self, objects: &[ListedObject]) -> io::Result<BlobAnswer> {
        let dir = self.objects();
        for object in objects {
            for name in names_of(object.id) {
                dir.remove_if_unchanged(&name, object.stamp)?;
            }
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

fn disk_error(error: io::Error) -> BlobError {
    BlobError::Unavailable(format!("a server's disk reported: {error}"))
}
