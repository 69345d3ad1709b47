//! Watches etcd for other servers' writes; the leader watches only the leader key. A broken watch
//! resumes at its last revision, or reloads the state if that revision was compacted.

use std::sync::Arc;

use bytes::Bytes;
use prism_store::{Batch, Key};

use crate::client::RetryBackoff;
use crate::engine::{Engine, FeedMode, HeldLeadership, LeaderRecord};
use crate::error::CallError;
use crate::json::{self, EtcdPair, Event, Line, WatchResponse};
use crate::layout::{HeadOperation, KeyContent, StagedCommit, stored};
use crate::load::{self, LoadError, gather, staged};
use crate::mirror::{ApplyOutcome, Entry};

/// Why a watch ended.
#[derive(Debug)]
enum WatchEnd {
    /// To be opened again.
    Broken(String),
    /// The state has to be read anew.
    Behind(String),
    /// Somebody removed the store's keys, or wrote what is not ours.
    Wrong(String),
}

impl From<LoadError> for WatchEnd {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Fault(fault) => Self::Behind(fault.to_string()),
            LoadError::Open(error) => Self::Wrong(error.to_string()),
        }
    }
}

/// Keeps the mirror current until the store is closed.
pub(crate) async fn run(engine: Arc<Engine>) {
    let mut modes = engine.mode.subscribe();
    let mut pause = RetryBackoff::default();
    loop {
        let mode = *modes.borrow_and_update();
        let before = engine.mirror.version();
        let end = tokio::select! {
            // The sender lives in the engine that is held here.
            _changed = modes.changed() => continue,
            () = engine.poke.notified() => WatchEnd::Behind("the watch has stalled".to_owned()),
            end = follow(&engine, mode) => end,
        };
        if engine.mirror.version() > before {
            pause = RetryBackoff::default();
        }
        match end {
            WatchEnd::Broken(why) => tracing::debug!(why, "reopening the etcd watch"),
            WatchEnd::Behind(why) => {
                tracing::info!(why, "reloading the state from etcd");
                if let Err(why) = again(&engine, mode).await {
                    engine.mirror.stop(why);
                    return;
                }
            }
            WatchEnd::Wrong(why) => {
                engine.mirror.stop(why);
                return;
            }
        }
        pause.wait().await;
    }
}

/// Reads what a watch would have said, when it cannot say it any more. Errors end the store.
async fn again(engine: &Engine, mode: FeedMode) -> Result<(), String> {
    if mode == FeedMode::Lead {
        // What was on the way when the watch ended is looked at, too.
        if let Err(fault) = look(engine).await {
            tracing::debug!(%fault, "cannot read the leader from etcd; retrying");
        }
        return Ok(());
    }
    let window = engine.mirror.window();
    match load::state(&engine.client, &engine.layout, window).await {
        Ok((table, position)) => engine.mirror.replace(table, position),
        Err(LoadError::Open(error)) => Err(error.to_string()),
        Err(LoadError::Fault(fault)) => {
            tracing::warn!(%fault, "cannot read the state from etcd; retrying");
            Ok(())
        }
    }
}

/// Compares the seat and the number of entries with etcd: a change that a broken watch never told of shows here.
pub(crate) async fn look(engine: &Engine) -> Result<i64, CallError> {
    let held = engine.leader_term().held;
    let (_, pair) = load::one(&engine.client, &engine.layout.leader).await?;
    let seated = pair.as_ref().map(|pair| pair.mod_revision);
    match held {
        Some(held) if seated != Some(held.seated) => {
            unseat(engine, held, pair.as_ref());
        }
        Some(_) => {}
        None => {
            let seat =
                pair.and_then(|pair| serde_json::from_slice::<LeaderRecord>(&pair.value).ok());
            engine.seat.send_if_modified(|now| {
                let other = *now != seat;
                *now = seat;
                other
            });
        }
    }
    // After the seat, so that nothing of it is skipped by a watch from here.
    let (version, etcd) = engine.latest().await?;
    engine.mirror.current(version, etcd);
    Ok(version)
}

async fn follow(engine: &Engine, mode: FeedMode) -> WatchEnd {
    let from = engine.mirror.etcd() + 1;
    let span = match mode {
        FeedMode::Follow => engine.layout.everything(),
        FeedMode::Lead => (engine.layout.leader.clone(), Vec::new()),
    };
    let body = Bytes::from(json::watch(&span, from));
    let mut lines = match engine.client.stream("/v3/watch", body).await {
        Ok(lines) => lines,
        Err(fault) => return WatchEnd::Broken(fault.to_string()),
    };
    let mut collected = RevisionEvents::default();
    loop {
        let seen = match lines.next::<Line<WatchResponse>>().await {
            Ok(Some(Line {
                error: Some(problem),
                ..
            })) => return WatchEnd::Broken(problem.message),
            Ok(Some(line)) => line.result.unwrap_or_default(),
            Ok(None) => return WatchEnd::Broken("the watch stream closed".to_owned()),
            Err(why) => return WatchEnd::Broken(why),
        };
        if seen.compact_revision > 0 {
            return WatchEnd::Behind(format!(
                "etcd compacted its history before revision {}",
                seen.compact_revision
            ));
        }
        if seen.canceled {
            return WatchEnd::Broken(seen.cancel_reason);
        }
        for event in seen.events {
            let taken = match mode {
                FeedMode::Lead => {
                    seated(engine, &event);
                    Ok(())
                }
                FeedMode::Follow => collected.take(engine, event).await,
            };
            if let Err(end) = taken {
                return end;
            }
        }
    }
}

/// Looks at a change of the seat.
fn seated(engine: &Engine, event: &Event) {
    let pair = (!event.removes()).then_some(&event.kv);
    let seat = pair.and_then(|pair| serde_json::from_slice::<LeaderRecord>(&pair.value).ok());
    if seat
        .as_ref()
        .is_some_and(|seat| seat.writer == engine.writer)
    {
        return;
    }
    // An event of before this leadership says nothing about it.
    let held = engine.leader_term().held;
    if let Some(held) = held.filter(|held| event.kv.mod_revision > held.seated) {
        unseat(engine, held, pair);
    }
}

/// Ends a leadership because of what is on the seat; not another that this server got since.
fn unseat(engine: &Engine, held: HeldLeadership, pair: Option<&EtcdPair>) {
    let seat = pair.and_then(|pair| serde_json::from_slice::<LeaderRecord>(&pair.value).ok());
    let why = match &seat {
        Some(seat) => format!("{} took over", seat.name),
        None => "its etcd lease expired or the leader key was deleted".to_owned(),
    };
    engine.seat.send_replace(seat);
    engine.depose(held.fence, &why);
}

/// The events of one revision of etcd, up to its head, which comes last.
#[derive(Debug, Default)]
struct RevisionEvents {
    etcd: i64,
    pairs: Vec<EtcdPair>,
}

impl RevisionEvents {
    async fn take(&mut self, engine: &Engine, event: Event) -> Result<(), WatchEnd> {
        let pair = event.kv.clone();
        if pair.mod_revision != self.etcd {
            self.stray(engine);
            self.etcd = pair.mod_revision;
        }
        if pair.key == engine.layout.leader {
            let seat = serde_json::from_slice::<LeaderRecord>(&pair.value).ok();
            engine.seat.send_replace(seat.filter(|_| !event.removes()));
            return Ok(());
        }
        if pair.key != engine.layout.head {
            // Removals of keys are in the head.
            if !event.removes() && engine.layout.name_of(&pair.key).is_some() {
                self.pairs.push(pair);
            }
            return Ok(());
        }
        if event.removes() {
            let head = engine.config.prefix.clone();
            return Err(WatchEnd::Wrong(format!(
                "the key {head}head was deleted from etcd, so Prism's state is lost; restore etcd from a backup"
            )));
        }
        let pairs = std::mem::take(&mut self.pairs);
        if pair.version <= engine.mirror.version() {
            return Ok(());
        }
        let entry = entry(engine, &pair, pairs).await?;
        match engine.mirror.apply(pair.mod_revision, &entry) {
            ApplyOutcome::Yes => Ok(()),
            ApplyOutcome::Gap => Err(WatchEnd::Behind(
                "entries are missing from the watch".to_owned(),
            )),
        }
    }

    fn stray(&mut self, engine: &Engine) {
        if let Some(pair) = self.pairs.first() {
            let key = pair.key.escape_ascii();
            let prefix = &engine.config.prefix;
            tracing::warn!(%key, prefix, "ignoring a key that another application wrote under Prism's prefix; remove it");
        }
        self.pairs.clear();
    }
}

/// The entry that a head and the keys beside it make.
async fn entry(engine: &Engine, pair: &EtcdPair, pairs: Vec<EtcdPair>) -> Result<Entry, WatchEnd> {
    let Engine { client, layout, .. } = engine;
    let head = load::head_of(pair)?;
    let mut parted: Vec<(Key, crate::layout::ChunkSet)> = Vec::new();
    let mut batches = Vec::new();
    match &head.what {
        HeadOperation::Step | HeadOperation::Granted | HeadOperation::Compacted => {}
        HeadOperation::Commits(count, hidden) => {
            batches.resize(*count as usize, Batch::new());
            let first = head.revision + 1 - u64::from(*count);
            let nth =
                |revision: u64| usize::try_from(revision.wrapping_sub(first)).unwrap_or(usize::MAX);
            for pair in pairs {
                let wrong =
                    |why: String| WatchEnd::Wrong(format!("{}: {why}", pair.key.escape_ascii()));
                let found = stored(&pair.value).map_err(wrong)?;
                let batch = batches.get_mut(nth(found.revision));
                let batch = batch
                    .ok_or_else(|| wrong("its revision belongs to a different entry".to_owned()))?;
                let key = Key::from(layout.name_of(&pair.key).unwrap_or_default());
                let value = match found.to {
                    KeyContent::Value(value) => value,
                    KeyContent::Gone => continue,
                    KeyContent::Parts(parts) => {
                        parted.push((key.clone(), parts));
                        gather(client, layout, &parts, pair.mod_revision).await?
                    }
                };
                batch.puts.push((key, value));
            }
            for change in hidden {
                let Some(batch) = batches.get_mut(nth(change.revision)) else {
                    continue;
                };
                match &change.value {
                    Some(value) => batch.puts.push((change.key.clone(), value.clone())),
                    None => batch.deletes.push(change.key.clone()),
                }
            }
        }
        HeadOperation::Staged => {
            if let Some(stage) = &head.pending {
                let batch = unstage(engine, stage, pair.mod_revision, &mut parted).await?;
                batches.push(batch);
            }
        }
    }
    Ok(Entry {
        version: pair.version,
        head,
        batches,
        parted,
    })
}

async fn unstage(
    engine: &Engine,
    stage: &StagedCommit,
    etcd: i64,
    parted: &mut Vec<(Key, crate::layout::ChunkSet)>,
) -> Result<Batch, WatchEnd> {
    let Engine { client, layout, .. } = engine;
    let mut batch = Batch::new();
    for change in staged(client, layout, stage, etcd).await? {
        let value = match change.to {
            KeyContent::Value(value) => value,
            KeyContent::Gone => {
                batch.deletes.push(change.key);
                continue;
            }
            KeyContent::Parts(parts) => {
                parted.push((change.key.clone(), parts));
                gather(client, layout, &parts, etcd).await?
            }
        };
        batch.puts.push((change.key, value));
    }
    Ok(batch)
}
