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

/// Callers that may wait in the queue; more wait for a place in it.
pub(crate) const WAITING: usize = 8192;
/// Jobs that are taken from it at once.
const TAKEN: usize = 1024;

type EtcdResponder<T> = oneshot::Sender<Result<T, StoreError>>;

/// What a caller waits for.
#[derive(Debug)]
pub(crate) enum Job {
    Commit(Fence, Batch, BatchEncoding, EtcdResponder<Revision>),
    Lead(EtcdResponder<Leadership>),
    Compact(Revision, EtcdResponder<()>),
    Stop,
}

fn send<T>(done: EtcdResponder<T>, result: Result<T, StoreError>) {
    // A caller that has gone away does not want to know.
    let _gone = done.send(result);
}

/// Carries jobs out until it is told to stop.
pub(crate) async fn run(engine: Arc<Engine>, mut jobs: mpsc::Receiver<Job>) {
    let mut waiting = VecDeque::new();
    let mut taken = Vec::new();
    loop {
        if waiting.is_empty() && jobs.recv_many(&mut taken, TAKEN).await == 0 {
            return;
        }
        while taken.len() + waiting.len() < TAKEN {
            let Ok(job) = jobs.try_recv() else { break };
            taken.push(job);
        }
        waiting.extend(taken.drain(..));
        let Some(job) = waiting.pop_front() else {
            continue;
        };
        match job {
            Job::Stop => return,
            Job::Lead(done) => send(done, engine.take().await),
            Job::Compact(to, done) => send(done, engine.drop_before(to).await),
            Job::Commit(fence, batch, form, done) => match ready(&engine, fence).await {
                Err(error) => send(done, Err(error)),
                Ok(held) => match form {
                    BatchEncoding::Whole => {
                        together(&engine, held, batch, done, &mut waiting).await
                    }
                    BatchEncoding::Parted(parted) => {
                        let mut group = CommitGroup::after(engine.mirror.head().1.revision);
                        group.add(batch, parted);
                        send(done, commit(&engine, held, group).await);
                    }
                    BatchEncoding::Staged(parts, changes) => {
                        stage(&engine, held, (batch, parts, changes), done).await;
                    }
                },
            },
        }
    }
}

/// Whether a fence may write, with nothing half done before it.
async fn ready(engine: &Arc<Engine>, fence: Fence) -> Result<HeldLeadership, StoreError> {
    let held = engine.may_write(fence)?;
    engine.unfold(held, None, Vec::new()).await?;
    Ok(held)
}

/// Commits one batch with those that wait right behind it.
async fn together(
    engine: &Arc<Engine>,
    held: HeldLeadership,
    batch: Batch,
    done: EtcdResponder<Revision>,
    waiting: &mut VecDeque<Job>,
) {
    let limit = engine.config.request_bytes;
    let before = engine.mirror.head().1.revision;
    let mut group = CommitGroup::after(before);
    group.add(batch, Vec::new());
    let mut callers = vec![done];
    while let Some(Job::Commit(fence, batch, BatchEncoding::Whole, _)) = waiting.front() {
        if fence.0 != held.fence || !group.takes(batch, limit) {
            break;
        }
        if let Some(Job::Commit(_, batch, _, done)) = waiting.pop_front() {
            group.add(batch, Vec::new());
            callers.push(done);
        }
    }
    let result = commit(engine, held, group).await;
    for (revision, done) in (before + 1..).zip(callers) {
        send(done, result.clone().map(|_| Revision(revision)));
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
        .parted(|old| group.operations(&engine.layout, old));
    head.what = HeadOperation::Commits(count, std::mem::take(&mut group.hidden));
    let entry = Entry {
        version,
        head,
        batches: group.batches,
        parted: group.parted,
    };
    engine.propose(held, operations, entry).await
}

/// Makes a commit that lies in pieces, answers, and brings it into its keys.
async fn stage(
    engine: &Arc<Engine>,
    held: HeldLeadership,
    (batch, parts, changes): (Batch, ChunkSet, Vec<Change>),
    done: EtcdResponder<Revision>,
) {
    let (version, mut head) = engine.next_head();
    head.revision += 1;
    head.what = HeadOperation::Staged;
    head.pending = Some(StagedCommit {
        parts,
        revision: head.revision,
        done: 0,
    });
    let old = |change: &Change| engine.mirror.parted(|all| all.get(&change.key).copied());
    let garbage: Vec<ChunkSet> = changes.iter().filter_map(old).collect();
    let parted = changes.iter().filter_map(|change| match &change.to {
        crate::layout::KeyContent::Parts(parts) => Some((change.key.clone(), *parts)),
        _ => None,
    });
    let entry = Entry {
        version,
        head,
        batches: vec![batch],
        parted: parted.collect(),
    };
    let result = engine
        .propose(held, crate::json::Operations::default(), entry)
        .await;
    let made = result.is_ok();
    send(done, result);
    if made && let Err(error) = engine.unfold(held, Some(changes), garbage).await {
        tracing::warn!(%error, "a large commit is durable but not yet applied to its keys; the next commit or leader will finish it");
    }
}

impl Engine {
    /// Raises the floor.
    async fn drop_before(&self, to: Revision) -> Result<(), StoreError> {
        self.mirror.table.running()?;
        let Some(held) = self.held() else {
            let leader = self.who_leads();
            return Err(StoreError::NotLeader { leader });
        };
        // Only a leader knows the latest revision: the copy of any other server may be behind.
        let status = self.mirror.table.status(true);
        if to > status.revision {
            let latest = status.revision;
            return Err(StoreError::Ahead { asked: to, latest });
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
            parted: Vec::new(),
        };
        let operations = crate::json::Operations::default();
        self.propose(held, operations, entry).await.map(|_| ())
    }
}
