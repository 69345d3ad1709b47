//! Group commit queue. Only one entry is in flight, so its outcome is known before the next is
//! built.

use std::collections::VecDeque;
use std::sync::Arc;

use prism_store::{Batch, Leadership, Revision, StoreError};
use prism_types::Fence;
use tokio::sync::{mpsc, oneshot};

use crate::engine::{Engine, HeldLeadership};
use crate::group::CommitGroup;
use crate::large::BatchEncoding;
use crate::layout::{Change, ChunkSet, HeadOperation, StagedCommit};
use crate::mirror::Entry;

/// Capacity of the queue. Further callers wait until there is space.
pub(crate) const CAPACITY: usize = 8192;
/// Maximum number of jobs received from the queue at once.
const RECEIVE_BATCH_MAX: usize = 1024;

type EtcdResponder<T> = oneshot::Sender<Result<T, StoreError>>;

/// A queued request with its response channel.
#[derive(Debug)]
pub(crate) enum Job {
    Commit(Fence, Batch, BatchEncoding, EtcdResponder<Revision>),
    Lead(EtcdResponder<Leadership>),
    Compact(Revision, EtcdResponder<()>),
    Stop,
}

fn respond<T>(responder: EtcdResponder<T>, result: Result<T, StoreError>) {
    // The caller may have stopped waiting.
    let _ = responder.send(result);
}

/// Processes jobs until it receives `Job::Stop`.
pub(crate) async fn run(engine: Arc<Engine>, mut jobs: mpsc::Receiver<Job>) {
    let mut waiting = VecDeque::new();
    let mut received = Vec::new();
    loop {
        if waiting.is_empty() && jobs.recv_many(&mut received, RECEIVE_BATCH_MAX).await == 0 {
            return;
        }
        while received.len() + waiting.len() < RECEIVE_BATCH_MAX {
            let Ok(job) = jobs.try_recv() else { break };
            received.push(job);
        }
        waiting.extend(received.drain(..));
        let Some(job) = waiting.pop_front() else {
            continue;
        };
        match job {
            Job::Stop => return,
            Job::Lead(responder) => respond(responder, engine.acquire_leadership().await),
            Job::Compact(to, responder) => respond(responder, engine.compact(to).await),
            Job::Commit(fence, batch, encoding, responder) => {
                match prepare_write(&engine, fence).await {
                    Err(error) => respond(responder, Err(error)),
                    Ok(held) => match encoding {
                        BatchEncoding::Inline => {
                            commit_grouped(&engine, held, batch, responder, &mut waiting).await
                        }
                        BatchEncoding::Chunked(chunked) => {
                            let mut group = CommitGroup::after(engine.mirror.head().1.revision);
                            group.add(batch, chunked);
                            respond(responder, commit(&engine, held, group).await);
                        }
                        BatchEncoding::Staged(chunks, changes) => {
                            commit_staged(&engine, held, (batch, chunks, changes), responder).await;
                        }
                    },
                }
                engine.mirror.tiers.make_room().await;
            }
        }
    }
}

/// Checks the fence and finishes any pending staged commit.
async fn prepare_write(engine: &Arc<Engine>, fence: Fence) -> Result<HeldLeadership, StoreError> {
    let held = engine.check_fence(fence)?;
    engine.apply_staged(held, None, Vec::new()).await?;
    Ok(held)
}

/// Commits a batch together with the batches queued directly behind it.
async fn commit_grouped(
    engine: &Arc<Engine>,
    held: HeldLeadership,
    batch: Batch,
    responder: EtcdResponder<Revision>,
    waiting: &mut VecDeque<Job>,
) {
    let limit = engine.config.request_bytes;
    let before = engine.mirror.head().1.revision;
    let mut group = CommitGroup::after(before);
    group.add(batch, Vec::new());
    let mut callers = vec![responder];
    while let Some(Job::Commit(fence, batch, BatchEncoding::Inline, _)) = waiting.front() {
        if fence.0 != held.fence || !group.can_add(batch, limit) {
            break;
        }
        if let Some(Job::Commit(_, batch, _, responder)) = waiting.pop_front() {
            group.add(batch, Vec::new());
            callers.push(responder);
        }
    }
    let result = commit(engine, held, group).await;
    for (revision, responder) in (before + 1..).zip(callers) {
        respond(responder, result.clone().map(|_| Revision(revision)));
    }
}

async fn commit(
    engine: &Engine,
    held: HeldLeadership,
    mut group: CommitGroup,
) -> Result<Revision, StoreError> {
    let (version, mut head) = engine.next_head();
    head.revision = group.revision();
    let count = u32::try_from(group.batches.len()).expect("a group is small");
    let operations = engine
        .mirror
        .with_chunked(|old| group.operations(&engine.layout, old));
    head.what = HeadOperation::Commits(count, std::mem::take(&mut group.hidden));
    let entry = Entry {
        version,
        head,
        batches: group.batches,
        chunked: group.chunked,
    };
    engine.propose(held, operations, entry).await
}

/// Writes a staged commit, responds to the caller, and then applies the commit to its keys.
async fn commit_staged(
    engine: &Arc<Engine>,
    held: HeldLeadership,
    (batch, chunks, changes): (Batch, ChunkSet, Vec<Change>),
    responder: EtcdResponder<Revision>,
) {
    let (version, mut head) = engine.next_head();
    head.revision += 1;
    head.what = HeadOperation::Staged;
    head.pending = Some(StagedCommit {
        parts: chunks,
        revision: head.revision,
        done: 0,
    });
    let old = |change: &Change| {
        engine
            .mirror
            .with_chunked(|all| all.get(&change.key).copied())
    };
    let garbage: Vec<ChunkSet> = changes.iter().filter_map(old).collect();
    let chunked = changes.iter().filter_map(|change| match &change.to {
        crate::layout::KeyContent::Parts(chunks) => Some((change.key.clone(), *chunks)),
        _ => None,
    });
    let entry = Entry {
        version,
        head,
        batches: vec![batch],
        chunked: chunked.collect(),
    };
    let result = engine
        .propose(held, crate::json::Operations::default(), entry)
        .await;
    let committed = result.is_ok();
    respond(responder, result);
    if committed && let Err(error) = engine.apply_staged(held, Some(changes), garbage).await {
        tracing::warn!(%error, "a large commit is durable but not yet applied to its keys; the next commit or leader will finish it");
    }
}

impl Engine {
    /// Raises the compaction floor to `to`.
    async fn compact(&self, to: Revision) -> Result<(), StoreError> {
        self.mirror.table.check_running()?;
        let Some(held) = self.held() else {
            let leader = self.describe_leader();
            return Err(StoreError::NotLeader { leader });
        };
        // Only a leader knows the latest revision: the copy of any other server may be behind.
        let status = self.mirror.table.status(true);
        if to > status.revision {
            let latest = status.revision;
            return Err(StoreError::Ahead {
                requested: to,
                latest,
            });
        }
        if to <= status.oldest {
            return Ok(());
        }
        let (version, mut head) = self.next_head();
        head.floor = to.0;
        head.what = HeadOperation::Compacted;
        let entry = Entry {
            version,
            head,
            batches: Vec::new(),
            chunked: Vec::new(),
        };
        let operations = crate::json::Operations::default();
        self.propose(held, operations, entry).await.map(|_| ())
    }
}
