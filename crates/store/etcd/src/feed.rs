//! Watches etcd for other servers' writes; the leader watches only the leader key. A broken watch
//! resumes at its last revision, or reloads the state if that revision was compacted.

use std::sync::Arc;

use bytes::Bytes;
use prism_store::{Batch, Key};

use crate::client::RetryBackoff;
use crate::engine::{Engine, FeedMode, HeldLeadership, LeaderRecord};
use crate::error::{CallError, RejectionKind};
use crate::json::{self, EtcdPair, Event, Line, WatchResponse};
use crate::layout::{HeadOperation, KeyContent, StagedCommit, decode_value};
use crate::load::{self, LoadError, read_chunks, read_staged_changes};
use crate::mirror::{ApplyOutcome, Entry};

/// Why a watch ended.
#[derive(Debug)]
enum WatchEnd {
    /// The watch must be reopened.
    Broken(String),
    /// The state must be reloaded.
    Behind(String),
    /// The store's keys were deleted or contain foreign data.
    Fatal(String),
}

impl From<LoadError> for WatchEnd {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Call(fault) if fault.kind() == Some(RejectionKind::Compacted) => {
                Self::Behind(fault.to_string())
            }
            LoadError::Call(fault) => Self::Broken(fault.to_string()),
            LoadError::Open(error) => Self::Fatal(error.to_string()),
        }
    }
}

/// Keeps the mirror current until the store is closed.
pub(crate) async fn run(engine: Arc<Engine>) {
    let mut modes = engine.mode.subscribe();
    let mut backoff = RetryBackoff::default();
    let mut stalled_at = None;
    loop {
        let mode = *modes.borrow_and_update();
        let before = engine.mirror.version();
        let end = tokio::select! {
            // The channel cannot close, because `engine` owns the sender.
            _ = modes.changed() => continue,
            () = engine.restart_feed.notified() => {
                // A reload reads the whole state, so it waits until a new watch has stalled too.
                let (why, version) = ("the watch has stalled".to_owned(), engine.mirror.version());
                match stalled_at.replace(version) == Some(version) {
                    true => WatchEnd::Behind(why),
                    false => WatchEnd::Broken(why),
                }
            }
            end = follow(&engine, mode) => end,
        };
        if engine.mirror.version() > before {
            backoff = RetryBackoff::default();
        }
        match end {
            WatchEnd::Broken(why) => tracing::debug!(why, "reopening the etcd watch"),
            WatchEnd::Behind(why) => {
                tracing::info!(why, "reloading the state from etcd");
                if let Err(why) = resync(&engine, mode).await {
                    engine.mirror.stop(why);
                    return;
                }
                // A long reload looks like a stalled watch.
                stalled_at = None;
            }
            WatchEnd::Fatal(why) => {
                engine.mirror.stop(why);
                return;
            }
        }
        backoff.wait().await;
    }
}

/// Catches up by reading from etcd when the watch cannot resume. An error stops the store.
async fn resync(engine: &Arc<Engine>, mode: FeedMode) -> Result<(), String> {
    if mode == FeedMode::Lead {
        // Pick up any leader change that was in flight when the watch ended.
        if let Err(fault) = poll_leader_and_version(engine).await {
            tracing::debug!(%fault, "cannot read the leader from etcd; retrying");
        }
        return Ok(());
    }
    let mirror = &engine.mirror;
    let (window, home, began_at) = (mirror.window(), mirror.tiers.home(), mirror.version());
    match load::state(&engine.client, &engine.layout, window, home).await {
        Ok((table, position)) => {
            let engine = Arc::clone(engine);
            let replace = move || engine.mirror.replace(table, position, began_at);
            let replaced = prism_spawn::blocking(replace).await;
            replaced.map_err(|error| error.to_string())?
        }
        Err(LoadError::Open(error)) => Err(error.to_string()),
        Err(LoadError::Call(fault)) => {
            tracing::warn!(%fault, "cannot read the state from etcd; retrying");
            Ok(())
        }
    }
}

/// Reads the leader key and the entry count from etcd, to detect changes that a broken watch
/// missed. Returns the entry count.
pub(crate) async fn poll_leader_and_version(engine: &Engine) -> Result<i64, CallError> {
    let held = engine.leader_term().held;
    let (_, pair) = load::read_key(&engine.client, &engine.layout.leader).await?;
    let mod_revision = pair.as_ref().map(|pair| pair.mod_revision);
    match held {
        Some(held) if mod_revision != Some(held.elected_revision) => {
            on_leadership_lost(engine, held, pair.as_ref());
        }
        Some(_) => {}
        None => {
            let leader =
                pair.and_then(|pair| serde_json::from_slice::<LeaderRecord>(&pair.value).ok());
            engine.leader.send_if_modified(|current| {
                let changed = *current != leader;
                *current = leader;
                changed
            });
        }
    }
    // Read this after the leader key, so that a watch that resumes from here skips no leader change.
    let (version, etcd_revision) = engine.latest().await?;
    engine.mirror.confirm_revision(version, etcd_revision);
    Ok(version)
}

async fn follow(engine: &Engine, mode: FeedMode) -> WatchEnd {
    let from = engine.mirror.etcd_revision() + 1;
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
        let response = match lines.next::<Line<WatchResponse>>().await {
            Ok(Some(Line {
                error: Some(problem),
                ..
            })) => return WatchEnd::Broken(problem.message),
            Ok(Some(line)) => line.result.unwrap_or_default(),
            Ok(None) => return WatchEnd::Broken("the watch stream closed".to_owned()),
            Err(why) => return WatchEnd::Broken(why),
        };
        if response.compact_revision > 0 {
            return WatchEnd::Behind(format!(
                "etcd compacted its history before revision {}",
                response.compact_revision
            ));
        }
        if response.canceled {
            return WatchEnd::Broken(response.cancel_reason);
        }
        for event in response.events {
            let result = match mode {
                FeedMode::Lead => {
                    on_leader_event(engine, &event);
                    Ok(())
                }
                FeedMode::Follow => collected.push(engine, event).await,
            };
            if let Err(end) = result {
                return end;
            }
        }
    }
}

/// Handles a watch event for the leader key.
fn on_leader_event(engine: &Engine, event: &Event) {
    let pair = (!event.is_delete()).then_some(&event.kv);
    let leader = pair.and_then(|pair| serde_json::from_slice::<LeaderRecord>(&pair.value).ok());
    if leader
        .as_ref()
        .is_some_and(|leader| leader.writer == engine.writer)
    {
        return;
    }
    // Ignore events that predate this term.
    let held = engine.leader_term().held;
    if let Some(held) = held.filter(|held| event.kv.mod_revision > held.elected_revision) {
        on_leadership_lost(engine, held, pair);
    }
}

/// Ends the term `held` because the leader key changed. A newer term of this server is unaffected.
fn on_leadership_lost(engine: &Engine, held: HeldLeadership, pair: Option<&EtcdPair>) {
    let leader = pair.and_then(|pair| serde_json::from_slice::<LeaderRecord>(&pair.value).ok());
    let why = match &leader {
        Some(leader) => format!("{} took over", leader.name),
        None => "its etcd lease expired or the leader key was deleted".to_owned(),
    };
    engine.leader.send_replace(leader);
    engine.step_down(held.fence, &why);
}

/// Buffers the events of one etcd revision until its `head` event, which comes last.
#[derive(Debug, Default)]
struct RevisionEvents {
    etcd_revision: i64,
    pairs: Vec<EtcdPair>,
}

impl RevisionEvents {
    async fn push(&mut self, engine: &Engine, event: Event) -> Result<(), WatchEnd> {
        let pair = event.kv.clone();
        if pair.mod_revision != self.etcd_revision {
            self.discard_foreign_keys(engine);
            self.etcd_revision = pair.mod_revision;
        }
        if pair.key == engine.layout.leader {
            let leader = serde_json::from_slice::<LeaderRecord>(&pair.value).ok();
            engine
                .leader
                .send_replace(leader.filter(|_| !event.is_delete()));
            return Ok(());
        }
        if pair.key != engine.layout.head {
            // The head record lists the deletions.
            if !event.is_delete() && engine.layout.store_key(&pair.key).is_some() {
                self.pairs.push(pair);
            }
            return Ok(());
        }
        if event.is_delete() {
            let head = engine.config.prefix.clone();
            return Err(WatchEnd::Fatal(format!(
                "the key {head}head was deleted from etcd, so Prism's state is lost; restore etcd from a backup"
            )));
        }
        let pairs = std::mem::take(&mut self.pairs);
        if pair.version <= engine.mirror.version() {
            return Ok(());
        }
        let entry = entry(engine, &pair, pairs).await?;
        let outcome = engine.mirror.apply(pair.mod_revision, &entry);
        engine.mirror.tiers.make_room().await;
        match outcome {
            ApplyOutcome::Applied => Ok(()),
            ApplyOutcome::Gap => Err(WatchEnd::Behind(
                "entries are missing from the watch".to_owned(),
            )),
        }
    }

    fn discard_foreign_keys(&mut self, engine: &Engine) {
        if let Some(pair) = self.pairs.first() {
            let key = pair.key.escape_ascii();
            let prefix = &engine.config.prefix;
            tracing::warn!(%key, prefix, "ignoring a key that another application wrote under Prism's prefix; remove it");
        }
        self.pairs.clear();
    }
}

/// Builds an entry from a head record and the keys written in the same revision.
async fn entry(engine: &Engine, pair: &EtcdPair, pairs: Vec<EtcdPair>) -> Result<Entry, WatchEnd> {
    let Engine { client, layout, .. } = engine;
    let head = load::decode_head(pair)?;
    let mut chunked: Vec<(Key, crate::layout::ChunkSet)> = Vec::new();
    let mut batches = Vec::new();
    match &head.what {
        HeadOperation::Step | HeadOperation::Granted | HeadOperation::Compacted => {}
        HeadOperation::Commits(count, hidden) => {
            batches.resize(*count as usize, Batch::new());
            let first = head.revision + 1 - u64::from(*count);
            let batch_index =
                |revision: u64| usize::try_from(revision.wrapping_sub(first)).unwrap_or(usize::MAX);
            for pair in pairs {
                let corrupt =
                    |why: String| WatchEnd::Fatal(format!("{}: {why}", pair.key.escape_ascii()));
                let found = decode_value(&pair.value).map_err(corrupt)?;
                let batch = batches.get_mut(batch_index(found.revision));
                let batch = batch.ok_or_else(|| {
                    corrupt("its revision belongs to a different entry".to_owned())
                })?;
                let key = Key::from(layout.store_key(&pair.key).unwrap_or_default());
                let value = match found.content {
                    KeyContent::Value(value) => value,
                    KeyContent::Gone => continue,
                    KeyContent::Parts(chunks) => {
                        chunked.push((key.clone(), chunks));
                        read_chunks(client, layout, &chunks, pair.mod_revision).await?
                    }
                };
                batch.puts.push((key, value));
            }
            for change in hidden {
                let Some(batch) = batches.get_mut(batch_index(change.revision)) else {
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
                let batch =
                    read_staged_batch(engine, stage, pair.mod_revision, &mut chunked).await?;
                batches.push(batch);
            }
        }
    }
    Ok(Entry {
        version: pair.version,
        head,
        batches,
        chunked,
    })
}

async fn read_staged_batch(
    engine: &Engine,
    stage: &StagedCommit,
    etcd_revision: i64,
    chunked: &mut Vec<(Key, crate::layout::ChunkSet)>,
) -> Result<Batch, WatchEnd> {
    let Engine { client, layout, .. } = engine;
    let mut batch = Batch::new();
    for change in read_staged_changes(client, layout, stage, etcd_revision).await? {
        let value = match change.to {
            KeyContent::Value(value) => value,
            KeyContent::Gone => {
                batch.deletes.push(change.key);
                continue;
            }
            KeyContent::Parts(chunks) => {
                chunked.push((change.key.clone(), chunks));
                read_chunks(client, layout, &chunks, etcd_revision).await?
            }
        };
        batch.puts.push((change.key, value));
    }
    Ok(batch)
}
