//! Agent data in backups: one item for each object, after the store's keys. The functions that
//! copy must run on a blocking thread of the runtime.

use std::io::{Read, Write};

use prism_agent_blobs::{
    BATCH_OBJECTS, BlobError, FULL_BATCH, LiveRoots, Object, ObjectId, ReplicatedBlobs,
};
use prism_control::restore::invalid;
use prism_state_file::{Item, Reader, Writer};
use prism_types::{Name, Rejection};
use tokio::runtime::Handle;

use super::file::write_failed;

/// Sorts after every key of the store.
pub(super) const PREFIX: &str = "~objects/";
/// Sorts before every character of a name, so that keys are in the order of their namespaces.
const SEPARATOR: char = '+';

fn key(namespace: &Name, id: ObjectId) -> String {
    format!("{PREFIX}{namespace}{SEPARATOR}{id}")
}

/// Returns the namespace and the object, if the item is an intact one.
pub(super) fn decode(item: Item) -> Option<(Name, Object)> {
    let name = std::str::from_utf8(&item.key).ok()?.strip_prefix(PREFIX)?;
    let (namespace, id) = name.split_once(SEPARATOR)?;
    let object = Object {
        id: ObjectId::parse(id)?,
        data: item.value.into(),
    };
    object
        .is_intact()
        .then_some((namespace.parse().ok()?, object))
}

/// Writes every live object. Data that is already lost does not prevent a backup of the rest.
pub(crate) fn export<W: Write>(
    blobs: &ReplicatedBlobs,
    roots: &LiveRoots,
    writer: &mut Writer<W>,
) -> Result<(), Rejection> {
    let runtime = Handle::current();
    for namespace in roots.namespaces() {
        let (mut objects, mut lost) = (blobs.live_objects(roots, namespace), None);
        while let Some(ids) = runtime.block_on(objects.next_batch())? {
            let find = |batch| runtime.block_on(blobs.find(namespace, batch));
            for found in ids.chunks(FULL_BATCH).flat_map(find) {
                match found {
                    Ok(object) => writer
                        .put(key(namespace, object.id).as_bytes(), &object.data)
                        .map_err(write_failed)?,
                    Err(error @ BlobError::Lost(_)) => lost = Some(error),
                    Err(error) => return Err(error.into()),
                }
            }
        }
        if let Some(error) = lost.as_ref().or(objects.lost()) {
            tracing::error!(%namespace, %error, "the backup lacks agent data that the cluster has lost");
        }
    }
    Ok(())
}

/// Stores the objects of a verified backup. If the restore then fails, they are collected.
pub(crate) fn import(blobs: &ReplicatedBlobs, source: impl Read) -> Result<(), Rejection> {
    let store = |(namespace, objects): (Name, Vec<Object>)| {
        Handle::current().block_on(blobs.put_objects(&namespace, &objects))
    };
    let mut reader = Reader::open(source).map_err(invalid)?;
    let mut batch: Option<(Name, Vec<Object>)> = None;
    while let Some(item) = reader.next().map_err(invalid)? {
        let Some((namespace, object)) = decode(item) else {
            continue;
        };
        let full =
            batch.take_if(|(name, objects)| *name != namespace || objects.len() == BATCH_OBJECTS);
        full.map_or(Ok(()), store)?;
        batch.get_or_insert((namespace, Vec::new())).1.push(object);
    }
    Ok(batch.map_or(Ok(()), store)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_follow_the_store_in_the_order_of_namespaces() {
        let keys = ["a", "a-b", "a0"].map(|name| key(&name.parse().unwrap(), ObjectId::of(b"")));
        assert!(keys.is_sorted());
        assert!(
            prism_state::BACKUP_PREFIXES
                .iter()
                .all(|prefix| *prefix < PREFIX)
        );
    }

    #[test]
    fn an_item_must_match_its_digest() {
        let key = key(&"a".parse().unwrap(), ObjectId::of(b"1")).into_bytes();
        for (value, is_valid) in [("1", true), ("2", false)] {
            let item = Item {
                key: key.clone(),
                value: value.into(),
            };
            assert_eq!(decode(item).is_some(), is_valid);
        }
    }
}
