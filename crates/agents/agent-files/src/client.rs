//! A worker's access to the blobs of one namespace.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use prism_agent_blobs::{
    BlobAnswer, BlobError, BlobRef, BlobRequest, FULL_BATCH, Object, ObjectId, TOUCH_BATCH, join,
    parts, split,
};

use crate::store::NamespaceStore;

type Transport = dyn Fn(BlobRequest) -> Result<BlobAnswer, BlobError> + Send + Sync;

/// Stores and reads blobs, and verifies everything that it reads.
#[derive(Clone)]
pub struct BlobClient(Arc<Transport>);

prism_types::opaque_debug!(BlobClient);

impl BlobClient {
    /// Creates a client that sends its requests through `transport`.
    pub fn new(
        transport: impl Fn(BlobRequest) -> Result<BlobAnswer, BlobError> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(transport))
    }

    /// Creates a client that keeps objects in a local directory, without replication.
    pub fn local(dir: PathBuf) -> Self {
        let store = NamespaceStore(dir);
        Self::new(move |request| store.serve(request))
    }

    /// Stores a blob durably.
    pub fn put(&self, data: &[u8]) -> Result<BlobRef, BlobError> {
        let (blob, objects) = split(Bytes::copy_from_slice(data))?;
        for batch in objects.chunks(FULL_BATCH) {
            self.put_batch(batch.to_vec())?;
        }
        Ok(blob)
    }

    /// Reads a blob.
    pub fn get(&self, blob: BlobRef) -> Result<Bytes, BlobError> {
        let head = self.get_batch(&[blob.into()])?.remove(0).data;
        self.assemble(blob, head)
    }

    /// Reads the rest of a blob, given its head.
    pub(crate) fn assemble(&self, blob: BlobRef, head: Bytes) -> Result<Bytes, BlobError> {
        let mut objects = Vec::new();
        for batch in parts(blob, &head).chunks(FULL_BATCH) {
            objects.extend(self.get_batch(batch)?);
        }
        join(blob, head, &objects)
    }

    pub(crate) fn put_batch(&self, objects: Vec<Object>) -> Result<(), BlobError> {
        self.0(BlobRequest::Put(objects)).map(drop)
    }

    pub(crate) fn read_ahead(&self, objects: Vec<(ObjectId, usize)>) {
        // The reads themselves report failures.
        let _ = self.0(BlobRequest::ReadAhead(objects));
    }

    /// Returns one object for each ID, in order.
    pub(crate) fn get_batch(&self, ids: &[ObjectId]) -> Result<Vec<Object>, BlobError> {
        let BlobAnswer::Objects(objects) = self.0(BlobRequest::Get(ids.to_vec()))? else {
            return Err(BlobError::unexpected_answer());
        };
        let mut objects = objects.into_iter();
        let verify = |id: &ObjectId| match objects.next().filter(|object| object.id == *id) {
            Some(object) if object.is_intact() => Ok(object),
            Some(_) => Err(BlobError::Unavailable(format!(
                "object {id} was damaged in transit"
            ))),
            None => Err(BlobError::Lost(format!("object {id} is missing"))),
        };
        ids.iter().map(verify).collect()
    }

    /// Postpones the collection of objects, and returns those that must be uploaded.
    pub(crate) fn touch(&self, ids: &[ObjectId]) -> Result<Vec<ObjectId>, BlobError> {
        let mut missing = Vec::new();
        for batch in ids.chunks(TOUCH_BATCH) {
            let BlobAnswer::Missing(more) = self.0(BlobRequest::Touch(batch.to_vec()))? else {
                return Err(BlobError::unexpected_answer());
            };
            missing.extend(more);
        }
        Ok(missing)
    }
}
