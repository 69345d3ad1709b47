//! Acts as the leader of a stopped server's store: decides commands, cools the records and commits them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use prism_membership::Membership;
use prism_raft::RaftStore;
use prism_state::{
    AccessChange, COLD_PREFIX, Change, ColdChange, ColdCommand, Command, CoolingPolicy, JobChange,
    Proposal, Reply, State, encode_batch, events_prefix, propose,
};
use prism_store::{Batch, Item, KeyRange, Store};
use prism_types::{Fence, TimeMs};

/// The keys that no later batch deletes.
const LASTING_PREFIXES: [&str; 2] = [COLD_PREFIX, "results/"];

pub struct StoppedStore {
    pub state: State,
    store: Arc<RaftStore>,
    fence: Fence,
    uncommitted: Vec<Change>,
    /// The resident keys and events that the server left.
    original_keys: BTreeSet<Vec<u8>>,
    /// Writes of resident keys and events. Most are undone later, so they wait for the last commit.
    deferred: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl StoppedStore {
    /// Opens the store in a server's data directory, and cools the records that it has.
    pub async fn open(data: &Path, now: TimeMs) -> Result<Self> {
        let membership = Membership::load(data)?.context("the server has no membership")?;
        let mut config = prism_raft::Config::new(data.join("store"));
        config.server = membership.number();
        config.bootstrap = false;
        let store = prism_raft::open(config).await?;
        let fence = store.lead().await?.fence;
        let resident = read(&store, State::LOAD_PREFIXES.iter().copied()).await?;
        let mut state = State::load(resident.iter().map(|item| (&item.key, &item.value)))?;
        state.attach_cold(prism_control::cold_source(store.snapshot()?));
        let events = read(&store, [events_prefix()]).await?;
        let results = read(&store, state.result_prefixes().iter().map(String::as_str)).await?;
        for item in events.iter().chain(&results) {
            state.account(&item.key, &item.value);
        }
        let original = resident.iter().chain(&events);
        let mut opened = Self {
            state,
            store,
            fence,
            uncommitted: Vec::new(),
            original_keys: original.map(|item| item.key.to_vec()).collect(),
            deferred: BTreeMap::new(),
        };
        opened.cool(now)?;
        opened.commit().await?;
        Ok(opened)
    }

    pub fn decide(&mut self, proposal: impl Into<Proposal>, now: TimeMs) -> Result<Reply> {
        let decided = propose(&self.state, &proposal.into(), now)?;
        self.apply(decided.changes);
        Ok(decided.reply)
    }

    pub fn apply(&mut self, changes: Vec<Change>) {
        self.state.apply(&changes);
        self.uncommitted.extend(changes);
    }

    /// Cools and commits the records that were added since the last commit.
    pub async fn commit_new_records(&mut self, now: TimeMs) -> Result<()> {
        self.cool(now)?;
        // The resident keys of these records would be written and deleted in the same commit.
        self.uncommitted.retain(|change| match change {
            Change::Job(change) => matches!(change, JobChange::Results { .. }),
            Change::Agent(_)
            | Change::Access(AccessChange::Owner(..))
            | Change::Cold(ColdChange::Cooled(_)) => false,
            _ => true,
        });
        self.commit().await
    }

    fn cool(&mut self, now: TimeMs) -> Result<()> {
        let policy = CoolingPolicy::IMMEDIATE;
        while self.state.next_cooling(policy).is_some() {
            let before = self.uncommitted.len();
            self.decide(Command::from(ColdCommand::Cool(policy)), now)?;
            ensure!(self.uncommitted.len() > before, "idle records do not cool");
        }
        let jobs = self.state.resident_jobs().count();
        let agents = self.state.agents().resident().len();
        ensure!(
            jobs + agents == 0,
            "{jobs} jobs and {agents} agents stay in memory"
        );
        Ok(())
    }

    async fn commit(&mut self) -> Result<()> {
        let changes = std::mem::take(&mut self.uncommitted);
        let mut lasting = Vec::new();
        for (key, value) in encode_batch(&changes, self.state.data_format()) {
            if (LASTING_PREFIXES.iter()).any(|prefix| key.starts_with(prefix.as_bytes())) {
                lasting.push((key, value));
            } else if value.is_some() || self.original_keys.contains(&key) {
                self.deferred.insert(key, value);
            } else {
                self.deferred.remove(&key);
            }
        }
        self.store.commit(self.fence, batch_of(lasting)).await?;
        let source = prism_control::cold_source(self.store.snapshot()?);
        self.state.attach_cold(source);
        self.state.cold_fault().map_or(Ok(()), |it| Err(it.into()))
    }

    /// Commits the deferred writes, and unlocks the directory.
    pub async fn close(self) -> Result<()> {
        drop(self.state);
        let committed = self.store.commit(self.fence, batch_of(self.deferred)).await;
        self.store.close().await;
        Ok(committed.map(drop)?)
    }
}

async fn read(store: &RaftStore, prefixes: impl IntoIterator<Item = &str>) -> Result<Vec<Item>> {
    let mut items = Vec::new();
    for prefix in prefixes {
        let page = store.range(KeyRange::prefix(prefix), None, usize::MAX);
        let page = page.await?;
        ensure!(!page.more, "the keys under {prefix} exceed one page");
        items.extend(page.items);
    }
    Ok(items)
}

fn batch_of(writes: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>) -> Batch {
    (writes.into_iter()).fold(Batch::new(), |batch, (key, value)| match value {
        Some(value) => batch.put(key, value),
        None => batch.delete(key),
    })
}
