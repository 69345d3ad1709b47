//! Opens and closes the etcd store and implements the store interface.

use std::sync::Arc;

use prism_store::{
    Batch, BoxFuture, Item, Key, KeyRange, Leadership, Page, Revision, SnapshotPin, Status, Store,
    StoreError, Watch,
};
use prism_types::Fence;
use tokio::sync::{mpsc, oneshot, watch};

use crate::client::Client;
use crate::engine::{Engine, LeaderRecord};
use crate::error::OpenError;
use crate::health::{self, Health};
use crate::large::{BatchEncoding, prepare_batch};
use crate::layout::Layout;
use crate::lead::AbortOnDrop;
use crate::mirror::Mirror;
use crate::queue::{self, Job};
use crate::{Config, database, feed, group, load};

/// A store on an etcd cluster. Dropping it without [`EtcdStore::close`] is safe for the data; its leadership then ends
/// with its lease.
pub struct EtcdStore {
    engine: Arc<Engine>,
    jobs: mpsc::Sender<Job>,
    _tasks: [AbortOnDrop; 4],
}

impl std::fmt::Debug for EtcdStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EtcdStore")
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}

/// Opens a store, creating it if the prefix is empty. Returns once all acknowledged commits are
/// readable. Must be called on a Tokio runtime.
///
/// # Errors
/// Fails without changing anything if the configuration is invalid, etcd is unreachable, too old or
/// rejects the request, the stored data is unrecognised, or the local database cannot be written.
pub fn open(config: Config) -> BoxFuture<'static, Result<Arc<EtcdStore>, OpenError>> {
    Box::pin(async move {
        validate_config(&config)?;
        let client = Client::new(&config)?;
        health::check_version(&health::version(&client).await?)?;
        let layout = Layout::new(&config.prefix);
        let settings = config.clone();
        let (home, faults) = database::blocking(move || database::prepare_home(&settings)).await?;
        let (table, position) = load::state(&client, &layout, config.window, &home).await?;
        let (_, leader) = load::read_key(&client, &layout.leader).await?;
        let record =
            leader.and_then(|pair| serde_json::from_slice::<LeaderRecord>(&pair.value).ok());
        let mirror = Mirror::new(config.window, home, table, position);
        let engine = Arc::new(Engine::new(client, config, mirror, record));
        let (jobs, inbox) = mpsc::channel(queue::CAPACITY);
        let tasks = [
            prism_spawn::task(feed::run(Arc::clone(&engine))),
            prism_spawn::task(health::run(Arc::clone(&engine))),
            prism_spawn::task(database::stop_on_fault(Arc::clone(&engine), faults)),
            prism_spawn::task(serve(Arc::clone(&engine), inbox)),
        ];
        Ok(Arc::new(EtcdStore {
            engine,
            jobs,
            _tasks: tasks.map(AbortOnDrop),
        }))
    })
}

fn validate_config(config: &Config) -> Result<(), OpenError> {
    let invalid = |what, why: &str| {
        Err(OpenError::Config {
            what,
            why: why.to_owned(),
        })
    };
    if config.prefix.is_empty() || !config.prefix.ends_with('/') {
        return invalid(
            "the prefix in etcd",
            "must be a non-empty name that ends with a slash",
        );
    }
    if config.lease.as_secs() < 2 {
        return invalid("the lease", "must be at least two seconds");
    }
    if config.request_bytes < 64 * 1024 {
        return invalid("the request size limit", "must be at least 64 KiB");
    }
    Ok(())
}

/// Runs the commit queue, and marks the store as stopped when the queue exits.
async fn serve(engine: Arc<Engine>, jobs: mpsc::Receiver<Job>) {
    queue::run(Arc::clone(&engine), jobs).await;
    engine.mirror.table.stop("the store was closed");
    engine.mirror.invalidate_fences(u64::MAX);
}

impl Drop for EtcdStore {
    fn drop(&mut self) {
        self.engine.mirror.table.stop("the store was dropped");
        self.engine.mirror.invalidate_fences(u64::MAX);
        // Stop renewing the lease, or a dropped store would block other servers from leading.
        if let Some(keepalive) = self
            .engine
            .leader_term()
            .lease
            .take()
            .and_then(|lease| lease.keepalive)
        {
            keepalive.abort();
        }
    }
}

impl EtcdStore {
    async fn enqueue<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<Result<T, StoreError>>) -> Job,
    ) -> Result<T, StoreError> {
        self.engine.mirror.table.check_running()?;
        let (responder, response) = oneshot::channel();
        if self.jobs.send(job(responder)).await.is_err() {
            return Err(StoreError::Stopped("its commit queue is closed".to_owned()));
        }
        match response.await {
            Ok(result) => result,
            Err(_) => Err(StoreError::Unanswered("it was stopped".to_owned())),
        }
    }

    /// The last known health of etcd.
    pub fn health(&self) -> Health {
        self.engine.health()
    }

    /// Watches the last known leader. The value does not change while etcd is unreachable.
    pub fn watch_leader(&self) -> watch::Receiver<Option<LeaderRecord>> {
        self.engine.leader.subscribe()
    }

    /// Checks that the store is still running.
    ///
    /// # Errors
    /// [`StoreError::Stopped`] with the reason, after the store was closed or found inconsistent
    /// data in etcd. It must then be reopened.
    pub fn running(&self) -> Result<(), StoreError> {
        self.engine.mirror.table.check_running()
    }

    /// Whether a leader record refers to this process.
    pub fn is_local_leader(&self, leader: &LeaderRecord) -> bool {
        leader.writer == self.engine.writer
    }

    /// Waits until there is no leader or this server is the leader, so that [`Store::lead`] is
    /// worth retrying. The caller sets the deadline.
    pub fn vacant(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut leaders = self.engine.leader.subscribe();
            let local_writer = self.engine.writer;
            let vacant = |leader: &Option<LeaderRecord>| {
                leader
                    .as_ref()
                    .is_none_or(|leader| leader.writer == local_writer)
            };
            // The channel cannot close, because the engine owns the sender.
            let _vacant = leaders.wait_for(vacant).await;
        })
    }

    /// Releases leadership, if held, so that another server can take over immediately. The store stays open.
    pub fn resign(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.engine.resign())
    }

    /// Stops the store and releases leadership, so that another server can take over immediately.
    /// Acknowledged commits are in etcd, and pending ones fail. The local database is removed.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let running = self.engine.mirror.table.check_running().is_ok();
            self.engine.mirror.table.stop("the store was closed");
            self.engine.mirror.invalidate_fences(u64::MAX);
            if running {
                // An error means that the queue has ended already.
                let _ = self.jobs.send(Job::Stop).await;
                self.jobs.closed().await;
            }
            self.engine.resign().await;
            let tiers = Arc::clone(&self.engine.mirror.tiers);
            // The next start removes a file that remains.
            let _ = prism_spawn::blocking(move || tiers.retire().remove()).await;
        })
    }
}

impl Store for EtcdStore {
    fn lead(&self) -> BoxFuture<'_, Result<Leadership, StoreError>> {
        Box::pin(self.enqueue(Job::Lead))
    }

    fn commit(&self, fence: Fence, batch: Batch) -> BoxFuture<'_, Result<Revision, StoreError>> {
        Box::pin(async move {
            batch.check()?;
            self.engine.check_fence(fence)?;
            if group::fits(&batch, self.engine.config.request_bytes) {
                return self
                    .enqueue(|responder| {
                        Job::Commit(fence, batch, BatchEncoding::Inline, responder)
                    })
                    .await;
            }
            let engine = Arc::clone(&self.engine);
            let jobs = self.jobs.clone();
            let (responder, response) = oneshot::channel();
            // Use a separate task, so that dropping the caller does not cancel the commit.
            prism_spawn::task(async move {
                match prepare_batch(engine, fence, batch).await {
                    Err(error) => drop(responder.send(Err(error))),
                    // If the queue is closed, the dropped responder reports that the store has stopped.
                    Ok((batch, encoding)) => {
                        drop(
                            jobs.send(Job::Commit(fence, batch, encoding, responder))
                                .await,
                        );
                    }
                }
            });
            match response.await {
                Ok(result) => result,
                Err(_) => Err(StoreError::Unanswered("it was stopped".to_owned())),
            }
        })
    }

    fn get<'a>(
        &'a self,
        key: &'a [u8],
        at: Option<Revision>,
    ) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        Box::pin(async move {
            self.wait_for_revision(at).await?;
            self.engine.mirror.table.get(key, at)
        })
    }

    fn range(
        &self,
        range: KeyRange,
        at: Option<Revision>,
        limit: usize,
    ) -> BoxFuture<'_, Result<Page, StoreError>> {
        Box::pin(async move {
            self.wait_for_revision(at).await?;
            self.engine.mirror.table.range(&range, at, limit)
        })
    }

    fn snapshot(&self) -> Result<SnapshotPin, StoreError> {
        let table = &self.engine.mirror.table;
        table.check_running()?;
        Ok(table.pin())
    }

    fn watch(&self, prefix: Key, after: Revision) -> BoxFuture<'_, Result<Watch, StoreError>> {
        Box::pin(async move {
            self.wait_for_revision(Some(after)).await?;
            self.engine.mirror.table.watch(prefix, after)
        })
    }

    fn compact(&self, to: Revision) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.enqueue(move |responder| Job::Compact(to, responder)))
    }

    fn status(&self) -> Status {
        let running = self.engine.mirror.table.check_running().is_ok();
        let leader = running && self.engine.held().is_some();
        self.engine.mirror.table.status(leader)
    }
}

impl EtcdStore {
    /// Waits until the mirror has revision `at`, or the latest revision for `None`.
    async fn wait_for_revision(&self, at: Option<Revision>) -> Result<(), StoreError> {
        let mirrored = self.status().revision;
        match at {
            Some(at) if at <= mirrored => Ok(()),
            _ => self.engine.wait_until_current().await,
        }
    }
}
