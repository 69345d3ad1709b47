//! The store trait. It is object safe so that a node can choose its backend at startup.

use std::future::Future;
use std::pin::Pin;

use prism_types::Fence;
use tokio::sync::watch;

use crate::{Batch, Commit, Item, Key, KeyRange, Page, Revision, SnapshotPin, StoreError};

/// A boxed future, which keeps the trait object safe.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// An ordered, versioned key-value store whose writes require a fencing token.
pub trait Store: Send + Sync + std::fmt::Debug {
    /// Acquires leadership with a durable fencing token that supersedes all earlier ones.
    ///
    /// # Errors
    /// [`StoreError::NotLeader`] if this server cannot lead; [`StoreError::Stopped`] or
    /// [`StoreError::Unanswered`] if the store stops.
    fn lead(&self) -> BoxFuture<'_, Result<Leadership, StoreError>>;

    /// Commits a batch atomically as one revision and returns once it is durable. Concurrent
    /// commits share a disk write. Dropping the future does not cancel the commit.
    ///
    /// # Errors
    /// [`StoreError::Fenced`], [`StoreError::TooLarge`], loss of leadership or a stopped store. The
    /// error reports the batch's outcome.
    fn commit(&self, fence: Fence, batch: Batch) -> BoxFuture<'_, Result<Revision, StoreError>>;

    /// Confirms that `fence` was valid at some point after this call began. The leader must do this
    /// before serving a read from memory. The check is cheap because a leader lease suffices.
    ///
    /// # Errors
    /// [`StoreError::NotLeader`] or [`StoreError::Stopped`].
    fn confirm(&self, fence: Fence) -> BoxFuture<'_, Result<(), StoreError>> {
        let status = self.status();
        let result = if status.leader && status.fence == fence {
            Ok(())
        } else {
            Err(StoreError::NotLeader {
                leader: "a newer leader was elected".to_owned(),
            })
        };
        Box::pin(std::future::ready(result))
    }

    /// Reads a key at the given or latest revision.
    ///
    /// # Errors
    /// [`StoreError::Compacted`], [`StoreError::Ahead`] or [`StoreError::Stopped`].
    fn get<'a>(
        &'a self,
        key: &'a [u8],
        at: Option<Revision>,
    ) -> BoxFuture<'a, Result<Option<Item>, StoreError>>;

    /// Reads up to `limit` items in key order at the given or latest revision.
    ///
    /// # Errors
    /// See [`Store::get`].
    fn range(
        &self,
        range: KeyRange,
        at: Option<Revision>,
        limit: usize,
    ) -> BoxFuture<'_, Result<Page, StoreError>>;

    /// Keeps the latest local revision readable until the pin is dropped. Overwritten values stay
    /// in memory meanwhile, so read promptly.
    ///
    /// # Errors
    /// [`StoreError::Stopped`].
    fn snapshot(&self) -> Result<SnapshotPin, StoreError>;

    /// Watches a key prefix. Delivers each matching commit after revision `after` exactly once, in
    /// order. A commit may report the removal of a disk key that did not exist.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if those revisions are gone; [`StoreError::Ahead`] if `after` does
    /// not exist yet.
    fn watch(&self, prefix: Key, after: Revision) -> BoxFuture<'_, Result<Watch, StoreError>>;

    /// Discards history before `to`. Current values are unaffected.
    ///
    /// # Errors
    /// [`StoreError::Ahead`] if `to` does not exist yet, loss of leadership or a stopped store.
    fn compact(&self, to: Revision) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Returns the current status.
    fn status(&self) -> Status;
}

/// A store's revisions, leadership and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The latest revision.
    pub revision: Revision,
    /// The oldest revision that can be read, or watched from.
    pub oldest: Revision,
    /// Latest fencing token granted.
    pub fence: Fence,
    /// Whether this server is the leader.
    pub leader: bool,
    /// Number of keys. A disk key that changed since its last flush is miscounted until the next.
    pub keys: usize,
}

/// A term of leadership.
#[derive(Debug)]
pub struct Leadership {
    /// Fencing token for all writes in this term.
    pub fence: Fence,
    latest: watch::Receiver<u64>,
}

impl Leadership {
    /// Creates a term that ends when `latest` has a higher token. For use by backends.
    pub fn new(fence: Fence, latest: watch::Receiver<u64>) -> Self {
        Self { fence, latest }
    }

    /// Waits until a newer term starts or the store stops.
    pub async fn lost(&mut self) {
        let fence = self.fence.0;
        // An error means that the store was dropped, which also ends the term.
        let _ = self.latest.wait_for(|latest| *latest > fence).await;
    }
}

/// A backend's implementation of a [`Watch`].
pub trait Watcher: Send {
    /// Waits for the next commit.
    fn next(&mut self) -> BoxFuture<'_, Result<Commit, StoreError>>;
}

/// An open watch, cancelled when dropped.
pub struct Watch(Box<dyn Watcher>);

impl Watch {
    /// Wraps a backend's watcher.
    pub fn new(watcher: impl Watcher + 'static) -> Self {
        Self(Box::new(watcher))
    }

    /// Waits for the next matching commit. This method is cancel safe.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if the consumer fell too far behind: read the current state and
    /// watch from its revision. [`StoreError::Stopped`] if the store has stopped.
    pub async fn next(&mut self) -> Result<Commit, StoreError> {
        self.0.next().await
    }
}

prism_types::opaque_debug!(Watch);
