//! Reads one server's objects in digest order, a page at a time.

use std::collections::VecDeque;

use prism_types::{Name, NodeId};

use crate::{BlobAnswer, BlobCall, BlobCluster, BlobError, ListedObject, ObjectId, ShardProgress};

/// Bounds the wait for a store whose objects arrive faster than they move.
const MAX_SHARD_CALLS: usize = 10_000;

/// A position in the objects that a server had when the listing began. It may omit later ones.
pub(crate) struct ServerListing {
    pub(crate) server: NodeId,
    is_sharded: bool,
    page: VecDeque<ListedObject>,
    after: Option<ObjectId>,
    has_more: bool,
}

impl ServerListing {
    pub(crate) fn new(server: NodeId, after: Option<ObjectId>) -> Self {
        Self {
            server,
            is_sharded: false,
            page: VecDeque::new(),
            after,
            has_more: true,
        }
    }

    /// Moves the server's new objects into their shards, which makes the pages cheap. After a
    /// failure the listing is slower but complete, so that collection can free a full disk.
    pub(crate) async fn shard(&mut self, cluster: &dyn BlobCluster, namespace: &Name) {
        for _ in 0..MAX_SHARD_CALLS {
            let call = BlobCall::Shard(namespace.clone());
            match cluster.call(self.server, call).await {
                Ok(BlobAnswer::Sharded(ShardProgress::Partial)) => {}
                Ok(answer) => {
                    self.is_sharded = answer == BlobAnswer::Sharded(ShardProgress::Complete);
                    return;
                }
                Err(error) => {
                    tracing::warn!(%namespace, %error, "cannot move agent data into its shards");
                    return;
                }
            }
        }
    }

    /// Reads pages until [`Self::peek`] has an object or the listing ends.
    pub(crate) async fn fill(
        &mut self,
        cluster: &dyn BlobCluster,
        namespace: &Name,
    ) -> Result<(), BlobError> {
        while self.page.is_empty() && self.has_more {
            let call = if self.is_sharded {
                BlobCall::ListShards(namespace.clone(), self.after)
            } else {
                BlobCall::List(namespace.clone(), self.after)
            };
            let BlobAnswer::Page(page, has_more) = cluster.call(self.server, call).await? else {
                return Err(BlobError::unexpected_answer());
            };
            self.after = page.last().map(|object| object.id).or(self.after);
            (self.page, self.has_more) = (page.into(), has_more);
        }
        Ok(())
    }

    pub(crate) fn peek(&self) -> Option<ObjectId> {
        self.page.front().map(|object| object.id)
    }

    /// Passes the next object if it is `id`, and returns its stamp.
    pub(crate) fn take(&mut self, id: ObjectId) -> Option<i64> {
        let taken = self.page.pop_front_if(|object| object.id == id);
        taken.map(|object| object.stamp)
    }
}
