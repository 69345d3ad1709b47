//! Storage for the agent data that stays out of the cluster state: large payloads, archived
//! journals and directory versions.
//!
//! Servers store *objects* of at most 64 KiB by namespace and digest. A *blob* is one object, or an
//! object that lists the blob's parts. A *directory version* is a blob that holds a [`Manifest`],
//! or lists its pages. This crate has the formats, the calls and the leader's logic. It opens only
//! temporary files.

#![forbid(unsafe_code)]

mod calls;
mod collection;
mod error;
mod layout;
mod listing;
mod live_roots;
mod manifest;
mod marks;
mod pages;
mod pins;
mod quorum;
mod repair;
mod replicated;
mod roots;
mod schedule;
mod survey;
mod versions;

pub use calls::{BlobAnswer, BlobCall, BlobRequest, ListedObject, ShardProgress};
pub use error::BlobError;
pub use layout::{
    BATCH_BYTES, BATCH_OBJECTS, FULL_BATCH, MAX_BLOB_BYTES, OBJECT_BYTES, Object, ObjectId,
    TOUCH_BATCH, batches, join, parts, split,
};
pub use live_roots::{LiveRoots, RootSummaries, RootSummary};
pub use manifest::{
    EntryKind, FileContent, MAX_DIRECTORY_BYTES, MAX_ENTRIES, MAX_PATH_BYTES, Manifest,
    ManifestEntry, SAVED_MODE_BITS, WORKDIR_CHANGES, WORKDIR_ORIGINALS,
};
pub use pages::{PAGE_ENTRIES, PageEntry, PageRef, VersionBlob, page_batches, starts_page};
pub use prism_agents::BlobRef;
pub use replicated::{BlobCluster, BlobLedger, ReplicatedBlobs, ServerSet};
pub use roots::Root;
pub use survey::LiveObjects;
