//! Spreads a large namespace over 256 directories, as `NAMESPACE/shards/XX/SHA256`, and lists it.
//!
//! Objects are written to the namespace's own directory, so that a batch syncs one directory, and
//! move later. A move is one rename, and readers try both places. An interrupted move therefore
//! needs no recovery, and the flat directory of an earlier version needs no other migration.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::time::Duration;

use prism_agent_blobs::{ListedObject, ObjectId, ShardProgress};
use prism_failpoints::point;
use prism_fs::{TempPath, if_found};

use crate::store::NamespaceStore;

const SHARDS: &str = "shards";
/// A namespace gets shards at this many objects. Below, they would only cost disk space.
const SHARDED_FROM: usize = 4096;
/// The most objects that one call moves.
const MOVE_BATCH: usize = 2 * SHARDED_FROM;
/// A page of shards ends with the shard that brings it to this size.
const MIN_PAGE: usize = 1024;
const MAX_PAGE: usize = 128 << 10;
/// A temporary file of this age was left by a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

/// A page of a namespace's objects.
#[derive(Debug)]
pub struct ObjectPage {
    /// The objects, in ascending order.
    pub objects: Vec<ListedObject>,
    /// Whether another page may follow.
    pub has_more: bool,
    /// The number of file names that were read for this page.
    pub names_read: usize,
}

fn shard_name(first_byte: u8) -> String {
    format!("{SHARDS}/{first_byte:02x}")
}

/// An object's paths within its namespace, before and after it moves.
pub(crate) fn names_of(id: ObjectId) -> [String; 2] {
    [id.to_string(), format!("{}/{id}", shard_name(id.0[0]))]
}

/// Tries both paths of an object, in the order that cannot miss a concurrent move.
pub(crate) fn locate<T>(id: ObjectId, access: impl Fn(&str) -> io::Result<T>) -> io::Result<T> {
    let [flat, sharded] = names_of(id);
    match access(&flat) {
        Err(error) if error.kind() == ErrorKind::NotFound => access(&sharded),
        result => result,
    }
}

/// The lowest IDs after a given one.
#[derive(Default)]
struct PageBuilder {
    after: Option<ObjectId>,
    ids: BTreeSet<ObjectId>,
    has_more: bool,
    names_read: usize,
}

impl PageBuilder {
    fn add(&mut self, ids: impl Iterator<Item = io::Result<ObjectId>>) -> io::Result<()> {
        for id in ids {
            self.names_read += 1;
            self.ids
                .extend(Some(id?).filter(|id| Some(*id) > self.after));
            if self.ids.len() > MAX_PAGE {
                self.ids.pop_last();
                self.has_more = true;
            }
        }
        Ok(())
    }
}

impl NamespaceStore {
    /// Reads the IDs in one directory, and removes its abandoned temporary files.
    fn ids_in(&self, dir: &str) -> io::Result<impl Iterator<Item = io::Result<ObjectId>> + use<>> {
        let objects = self.objects();
        let parse = move |entry: io::Result<fs::DirEntry>| -> io::Result<Option<ObjectId>> {
            let name = entry?.file_name().into_string().unwrap_or_default();
            if name.starts_with(TempPath::PREFIX) {
                objects.remove_if_idle(&name, ABANDONED_AFTER)?;
            }
            Ok(ObjectId::parse(&name))
        };
        let entries = if_found(fs::read_dir(self.0.join(dir)))?.into_iter();
        Ok(entries.flatten().map(parse).filter_map(Result::transpose))
    }

    /// Moves a batch of objects into their shards.
    pub(crate) fn shard(&self) -> io::Result<ShardProgress> {
        let ids: Vec<_> = self
            .ids_in("")?
            .take(MOVE_BATCH)
            .collect::<Result<_, _>>()?;
        if ids.len() < SHARDED_FROM && !self.0.join(SHARDS).try_exists()? {
            return Ok(ShardProgress::Unsharded);
        }
        if ids.is_empty() {
            return Ok(ShardProgress::Complete);
        }
        let dir = self.objects();
        let shards = BTreeSet::from_iter(ids.iter().map(|id| id.0[0]));
        let shards = Vec::from_iter(shards.into_iter().map(|byte| dir.path(&shard_name(byte))));
        point!("blobs.shard.before_make")?;
        for shard in &shards {
            prism_fs::private_dir(shard)?;
        }
        // A shard must be durable before it has the only name of an object.
        prism_fs::sync(dir.path(SHARDS))?;
        dir.sync()?;
        for id in &ids {
            point!("blobs.shard.before_move")?;
            let [flat, sharded] = names_of(*id);
            if_found(dir.publish_synced(&sharded, &dir.path(&flat)))?;
        }
        point!("blobs.shard.before_sync")?;
        // One by one, because a sync of the whole file system would wait for unrelated writes.
        shards.iter().try_for_each(prism_fs::sync)?;
        Ok(match ids.len() {
            MOVE_BATCH => ShardProgress::Partial,
            _ => ShardProgress::Complete,
        })
    }

    /// Lists the objects in both places. Every page reads all that have not moved.
    pub(crate) fn list(&self, after: Option<ObjectId>) -> io::Result<ObjectPage> {
        let mut page = PageBuilder {
            after,
            ..PageBuilder::default()
        };
        page.add(self.ids_in("")?)?;
        self.add_shards(page, MAX_PAGE)
    }

    pub(crate) fn list_shards(&self, after: Option<ObjectId>) -> io::Result<ObjectPage> {
        let page = PageBuilder {
            after,
            ..PageBuilder::default()
        };
        self.add_shards(page, MIN_PAGE)
    }

    /// Reads shards until the page has `enough` objects, none of them beyond the shards read.
    fn add_shards(&self, mut page: PageBuilder, enough: usize) -> io::Result<ObjectPage> {
        for shard in page.after.map_or(0, |id| id.0[0])..=u8::MAX {
            if page.ids.len() >= enough && page.ids.last().is_some_and(|id| id.0[0] < shard) {
                page.has_more = true;
                break;
            }
            page.add(self.ids_in(&shard_name(shard))?)?;
        }
        let (dir, mut objects) = (self.objects(), Vec::new());
        for id in page.ids {
            let stamp = if_found(locate(id, |name| dir.stamp(name)))?;
            objects.extend(stamp.map(|stamp| ListedObject { id, stamp }));
        }
        Ok(ObjectPage {
            objects,
            has_more: page.has_more,
            names_read: page.names_read,
        })
    }
}
