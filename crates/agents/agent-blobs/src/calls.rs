//! The messages between workers, the leader and the servers' stores. All are idempotent.

use prism_types::Name;
use serde::{Deserialize, Serialize};

use crate::{Object, ObjectId};

/// An operation on one namespace's objects. A server's store applies it to its own disk. The leader
/// applies it across the servers' stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobRequest {
    /// Stores one batch durably.
    Put(Vec<Object>),
    /// Reads one batch. A single store omits missing objects from its answer, whereas the leader returns
    /// an error.
    Get(Vec<ObjectId>),
    /// Postpones the garbage collection of objects, and returns those that are not stored durably.
    Touch(Vec<ObjectId>),
    /// Announces the next reads, with their lengths, so that the worker can stream them. It is not
    /// sent to other nodes.
    ReadAhead(Vec<(ObjectId, usize)>),
}

/// A call from the leader to one server's store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobCall {
    /// An operation on a namespace.
    Request(Name, BlobRequest),
    /// Lists the namespaces that may have objects.
    Namespaces,
    /// Lists a page of objects in order, after the given one.
    List(Name, Option<ObjectId>),
    /// Removes the objects that were not stored or touched since they were listed.
    Remove(Name, Vec<ListedObject>),
    /// Moves a batch of new objects into their shards, which are directories for each first byte
    /// of the digest. Needs data format 5, because earlier versions do not look there.
    Shard(Name),
    /// Like [`Self::List`], but reads only the shards of the page. It omits objects that were stored
    /// after the last [`ShardProgress::Complete`]. Needs data format 5.
    ListShards(Name, Option<ObjectId>),
}

/// The state of a namespace after [`BlobCall::Shard`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardProgress {
    /// The namespace has too few objects to need shards.
    Unsharded,
    /// More objects are waiting to be moved.
    Partial,
    /// Every object that was stored before the call is in its shard.
    Complete,
}

/// An object in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ListedObject {
    /// The object.
    pub id: ObjectId,
    /// Changes whenever the object is stored or touched.
    pub stamp: i64,
}

/// The response to a [`BlobRequest`] or a [`BlobCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobAnswer {
    /// Success with no data.
    Done,
    /// Verified objects, in the requested order.
    Objects(Vec<Object>),
    /// The response to [`BlobRequest::Touch`].
    Missing(Vec<ObjectId>),
    /// The response to [`BlobCall::Namespaces`].
    Namespaces(Vec<Name>),
    /// A page of objects, and whether another follows.
    Page(Vec<ListedObject>, bool),
    /// The response to [`BlobCall::Shard`].
    Sharded(ShardProgress),
}
