//! Agent data in a backup directory, as one file for each object. Must run on a blocking thread of
//! the runtime.

use std::fs;
use std::io;
use std::path::Path;

use prism_agent_blobs::{
    BATCH_OBJECTS, BlobError, FULL_BATCH, LiveRoots, Object, ObjectId, ReplicatedBlobs,
};
use prism_control::restore::invalid;
use prism_types::{Name, Rejection};
use tokio::runtime::Handle;

use super::directory::list;
use super::file::write_failed;
use super::space::BackupSpace;

/// Adds new objects and removes unused ones. Describes the data that is unavailable.
pub(super) fn export(
    blobs: &ReplicatedBlobs,
    roots: &LiveRoots,
    root: &Path,
    space: &BackupSpace,
) -> Result<Vec<String>, Rejection> {
    let mut missing = Vec::new();
    for namespace in roots.namespaces() {
        let dir = root.join(namespace.as_str());
        if !export_namespace(blobs, roots, namespace, &dir, space)? {
            missing.push(format!("some agent data of namespace {namespace}"));
        }
    }
    for (name, dir) in list(root).map_err(write_failed)? {
        if roots.namespaces().all(|it| it.as_str() != name) {
            fs::remove_dir_all(dir).map_err(write_failed)?;
        }
    }
    Ok(missing)
}

/// Returns whether the directory has all live objects.
fn export_namespace(
    blobs: &ReplicatedBlobs,
    roots: &LiveRoots,
    namespace: &Name,
    dir: &Path,
    space: &BackupSpace,
) -> Result<bool, Rejection> {
    fs::create_dir_all(dir).map_err(write_failed)?;
    let (runtime, path) = (Handle::current(), |id: &ObjectId| dir.join(id.to_string()));
    let mut objects = blobs.live_objects(roots, namespace);
    let (mut kept, mut is_complete) = (Vec::new(), true);
    while let Some(mut ids) = runtime.block_on(objects.next_batch())? {
        kept.extend(ids.iter().map(short_id));
        ids.retain(|id| !path(id).exists());
        let find = |batch| runtime.block_on(blobs.find(namespace, batch));
        for found in ids.chunks(FULL_BATCH).flat_map(find) {
            match found {
                Ok(object) => {
                    space.admit(object.data.len()).map_err(write_failed)?;
                    fs::write(path(&object.id), &object.data).map_err(write_failed)?;
                }
                Err(BlobError::Lost(_)) => is_complete = false,
                Err(error) => return Err(error.into()),
            }
        }
    }
    remove_unused(dir, &kept).map_err(write_failed)?;
    Ok(is_complete && objects.lost().is_none())
}

/// The start of an ID, which sorts like the ID. A collision only keeps an unused file.
fn short_id(id: &ObjectId) -> u64 {
    (id.0.iter().take(8)).fold(0, |start, byte| (start << 8) | u64::from(*byte))
}

/// `kept` has the [`short_id`] of each live object, in ascending order.
fn remove_unused(dir: &Path, kept: &[u64]) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let id = entry.file_name().to_str().and_then(ObjectId::parse);
        if id.is_none_or(|id| kept.binary_search(&short_id(&id)).is_err()) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Stores the objects. If the restore then fails, they are collected.
pub(super) fn import(blobs: &ReplicatedBlobs, root: &Path) -> Result<(), Rejection> {
    for (namespace, dir) in list(root).map_err(invalid)? {
        let namespace: Name = namespace.parse().map_err(invalid)?;
        let mut entries = fs::read_dir(dir).map_err(invalid)?.peekable();
        while entries.peek().is_some() {
            let batch = entries.by_ref().take(BATCH_OBJECTS);
            let objects: Option<Vec<Object>> = batch.map(|it| read_object(&it.ok()?)).collect();
            let objects = objects.ok_or_else(|| invalid("it contains damaged agent data"))?;
            Handle::current().block_on(blobs.put_objects(&namespace, &objects))?;
        }
    }
    Ok(())
}

fn read_object(entry: &fs::DirEntry) -> Option<Object> {
    let object = Object {
        id: ObjectId::parse(entry.file_name().to_str()?)?,
        data: fs::read(entry.path()).ok()?.into(),
    };
    object.is_intact().then_some(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_live_objects_remain() {
        let dir = tempfile::tempdir().unwrap();
        let mut ids = Vec::from_iter((0..20u8).map(|n| ObjectId::of(&[n])));
        for name in ids.iter().map(ToString::to_string).chain(["x".to_owned()]) {
            fs::write(dir.path().join(name), "").unwrap();
        }
        ids.truncate(10);
        ids.sort_unstable();
        remove_unused(dir.path(), &Vec::from_iter(ids.iter().map(short_id))).unwrap();
        let left = list(dir.path()).unwrap().into_iter();
        let mut left = Vec::from_iter(left.map(|it| ObjectId::parse(&it.0).unwrap()));
        left.sort_unstable();
        assert_eq!(left, ids);
    }
}
