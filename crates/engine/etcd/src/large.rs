//! Stores oversized values and commits as chunks, invisible until a small transaction references
//! them. A chunked commit is durable and visible from then on. It is applied to its keys in steps
//! that the next leader can resume.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prism_store::{Batch, Key, StoreError};
use prism_types::Fence;

use crate::client::RetryBackoff;
use crate::engine::{Engine, HeldLeadership, unavailable};
use crate::error::CallError;
use crate::group::{fits, merged, write};
use crate::json::{self, OPERATIONS, Operations, TxnCondition, TxnResponse};
use crate::layout::{Change, ChunkSet, KeyContent, StagedCommit, span};
use crate::load::{LoadError, staged};
use crate::mirror::Entry;

/// How a batch gets into etcd.
#[derive(Debug)]
pub enum BatchEncoding {
    /// In one transaction, also together with others.
    Whole,
    /// In one transaction that refers to pieces.
    Parted(Vec<(Key, ChunkSet)>),
    /// As a stage.
    Staged(ChunkSet, Vec<Change>),
}

impl Engine {
    /// Brings what is too large of a batch to etcd, where nobody sees it yet.
    pub async fn prepare(&self, fence: Fence, batch: &Batch) -> Result<BatchEncoding, StoreError> {
        let limit = self.config.request_bytes;
        if fits(batch, limit) {
            return Ok(BatchEncoding::Whole);
        }
        let Ok(_place) = self.uploads.acquire().await else {
            return Err(StoreError::Stopped("it was closed".to_owned()));
        };
        let held = self.may_write(fence)?;
        // What is put twice counts once, and a batch may get small by that.
        let mut changes = merged(batch, &[]);
        let mut parted = Vec::new();
        for (key, to) in &mut changes {
            let KeyContent::Value(value) = to else {
                continue;
            };
            if value.len() > limit / 2 {
                let parts = self.upload(held, value).await?;
                parted.push((key.clone(), parts));
                *to = KeyContent::Parts(parts);
            }
        }
        if fits(&rest(&changes), limit) {
            return Ok(BatchEncoding::Parted(parted));
        }
        let changes: Vec<Change> = changes
            .into_iter()
            .map(|(key, to)| Change { key, to })
            .collect();
        let written = postcard::to_allocvec(&changes).expect("changes are plain data");
        let parts = self.upload(held, &Bytes::from(written)).await?;
        Ok(BatchEncoding::Staged(parts, changes))
    }

    /// Brings bytes to etcd in pieces.
    async fn upload(&self, held: HeldLeadership, bytes: &Bytes) -> Result<ChunkSet, StoreError> {
        let size = self.config.request_bytes / 2;
        let parts = ChunkSet {
            fence: held.fence,
            stamp: self.stamp(),
            count: u32::try_from(bytes.len().div_ceil(size)).unwrap_or(u32::MAX),
            bytes: bytes.len() as u64,
        };
        for (nth, piece) in (0..).zip(bytes.chunks(size)) {
            let mut operations = Operations::default();
            operations.put(&self.layout.part(&parts, nth), &[piece], 0);
            // A late repetition must not put back what a later leader removed.
            let holds = [TxnCondition::Changed(&self.layout.leader, held.seated)];
            let body = json::transaction(&holds, operations, None, &[]);
            if let Err(error) = self.upload_one(held, body).await {
                if let Err(fault) = self.remove_parts(&parts.id()).await {
                    tracing::info!(%fault, "cannot delete the chunks of an abandoned commit; the next leader will delete them");
                }
                return Err(error);
            }
        }
        Ok(parts)
    }

    async fn upload_one(&self, held: HeldLeadership, body: Bytes) -> Result<(), StoreError> {
        let mut pause = RetryBackoff::default();
        loop {
            if self.held() != Some(held) {
                return Err(self.not_ours(Fence(held.fence)));
            }
            match self
                .client
                .call::<TxnResponse>("/v3/kv/txn", body.clone())
                .await
            {
                Ok(done) if done.succeeded => return Ok(()),
                Ok(_) => {
                    self.depose(
                        held.fence,
                        "another server took over, or the etcd lease expired",
                    );
                }
                Err(fault) if fault.passes() => pause.wait().await,
                Err(fault) => return Err(unavailable(&fault)),
            }
        }
    }

    /// Removes the pieces of one thing.
    pub(crate) async fn remove_parts(&self, id: &str) -> Result<(), CallError> {
        let mut operations = Operations::default();
        let (all, _) = self.layout.all_parts();
        operations.delete(&span(&[&all, id.as_bytes(), b"/"].concat()));
        let body = json::transaction(&[], operations, None, &[]);
        self.client
            .call::<TxnResponse>("/v3/kv/txn", body)
            .await
            .map(|_| ())
    }

    /// Brings a stage into its keys, if there is one; `changes` are its own when they are known here, `garbage` is what it replaces.
    pub(crate) async fn unfold(
        &self,
        held: HeldLeadership,
        changes: Option<Vec<Change>>,
        garbage: Vec<ChunkSet>,
    ) -> Result<(), StoreError> {
        let (_, head) = self.mirror.head();
        let Some(mut stage) = head.pending else {
            return Ok(());
        };
        let changes = match changes {
            Some(changes) => changes,
            None => self.read_stage(&stage).await?,
        };
        while let Some(next) = self.step(held, stage, &changes, &garbage).await? {
            stage = next;
        }
        Ok(())
    }

    /// One step of it; `None` after the last.
    pub async fn step(
        &self,
        held: HeldLeadership,
        mut stage: StagedCommit,
        changes: &[Change],
        garbage: &[ChunkSet],
    ) -> Result<Option<StagedCommit>, StoreError> {
        let mut operations = Operations::default();
        let (mut bytes, mut count) = (0, 0);
        let from = usize::try_from(stage.done).unwrap_or(usize::MAX);
        for change in changes.iter().skip(from).take(OPERATIONS / 2) {
            let value = if let KeyContent::Value(value) = &change.to {
                value.len()
            } else {
                64
            };
            let cost = change.key.len() + value + 64;
            if bytes + cost > self.config.request_bytes && count > 0 {
                break;
            }
            bytes += cost;
            count += 1;
            write(
                &mut operations,
                &self.layout,
                &change.key,
                stage.revision,
                &change.to,
            );
        }
        stage.done += count;
        let next = (stage.done < changes.len() as u64).then_some(stage);
        if next.is_none() {
            operations.delete(&span(&self.layout.parts_of(&stage.parts)));
            for parts in garbage.iter().take(OPERATIONS / 4) {
                operations.delete(&span(&self.layout.parts_of(parts)));
            }
        }
        let (version, mut head) = self.next_head();
        head.pending = next;
        let entry = Entry {
            version,
            head,
            batches: Vec::new(),
            parted: Vec::new(),
        };
        self.propose(held, operations, entry).await?;
        Ok(next)
    }

    async fn read_stage(&self, stage: &StagedCommit) -> Result<Vec<Change>, StoreError> {
        let read = staged(&self.client, &self.layout, stage, 0).await;
        read.map_err(|error| match error {
            LoadError::Fault(fault) => unavailable(&fault),
            LoadError::Open(error) => StoreError::Stopped(error.to_string()),
        })
    }
}

/// What is left for a transaction when the pieces lie beside it.
fn rest(changes: &BTreeMap<Key, KeyContent>) -> Batch {
    let mut batch = Batch::new();
    for (key, to) in changes {
        batch = match to {
            KeyContent::Value(value) => batch.put(key.clone(), value.clone()),
            KeyContent::Parts(_) => batch.put(key.clone(), Bytes::from_static(&[0; 64])),
            KeyContent::Gone => batch.delete(key.clone()),
        };
    }
    batch
}

/// Turns the batch's form into what the queue takes, in a task of its own: a caller that goes away does not take it back.
pub(crate) async fn prepared(
    engine: Arc<Engine>,
    fence: Fence,
    batch: Batch,
) -> Result<(Batch, BatchEncoding), StoreError> {
    let form = engine.prepare(fence, &batch).await?;
    Ok((batch, form))
}
