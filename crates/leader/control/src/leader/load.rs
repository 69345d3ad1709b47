//! Loads the state from the store, for a new leader or for reading only.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use prism_state::State;
use prism_store::{BoxFuture, Item, KeyRange, Revision, Store};
use prism_types::Fence;
use tokio::sync::{Notify, mpsc, watch};

use crate::cold_source::{LeaderSource, PinnedSource};
use crate::committed::CommittedState;
use crate::handle::{ControlShared, Counters, Request};
use crate::steps::{RoundConfig, RoundRunner, SessionTable};
use crate::{Clock, Control, ControlError, Leader};

/// Capacity of the proposal queue. Further callers wait.
const QUEUE_CAPACITY: usize = 4096;
/// Number of items per page when loading the state.
const PAGE_SIZE: usize = 4096;
/// How long a read-only handle reads the cold records of its own revision, and not the latest ones.
pub const READ_ONLY_PIN_TIME: Duration = Duration::from_secs(10);

/// Acquires leadership of a store and loads its state.
///
/// # Errors
/// Fails if the store does not grant leadership or the stored state cannot be read.
pub fn open(store: Arc<dyn Store>) -> BoxFuture<'static, Result<(Control, Leader), ControlError>> {
    Box::pin(async move {
        let leadership = store.lead().await.map_err(ControlError::Store)?;
        crate::restore::clean_up_interrupted(&*store, leadership.fence).await?;
        let (mut state, source) = load_whole(&store).await?;
        let mut prefixes = state.result_prefixes();
        prefixes.insert(0, prism_state::events_prefix().to_owned());
        let prefixes = Vec::from_iter(prefixes.iter().map(String::as_str));
        let account = |item: Item| state.account(&item.key, &item.value);
        scan(&*store, store.status().revision, &prefixes, account).await?;
        let (control, requests, restores) = new_control(store, state.clone(), leadership.fence);
        control.read(|s| control.services().load(s)).await;
        let runner = control
            .read(|s| RoundRunner::new(s, RoundConfig::default(), control.steady()))
            .await;
        let leader = Leader {
            restores,
            control: control.clone(),
            leadership,
            requests,
            runner,
            working: Box::new(state),
            cold_source: LeaderSource(source),
            id: None,
            server_id: None,
            initialised: false,
        };
        Ok((control, leader))
    })
}

type ControlWithReceivers = (
    Control,
    mpsc::Receiver<Request>,
    mpsc::Receiver<crate::restore::RestoreRequest>,
);

fn new_control(store: Arc<dyn Store>, state: State, fence: Fence) -> ControlWithReceivers {
    let clock = Clock::start(&state);
    let (sender, requests) = mpsc::channel(QUEUE_CAPACITY);
    let (restores, restore_requests) = mpsc::channel(1);
    let shared = ControlShared {
        model_calls: crate::model_calls::ModelCalls::new(&state, clock.steady()),
        state: CommittedState::new(state),
        store,
        stopped: AtomicBool::new(false),
        fence,
        scheduler: std::sync::OnceLock::new(),
        requests: sender,
        restores,
        changed: watch::channel(0).0,
        waits: Arc::default(),
        step_taps: Arc::default(),
        retention_holds: crate::retention::RetentionHolds::new(),
        admission: watch::channel(0).0,
        sessions: std::sync::Mutex::new(SessionTable::new(clock.steady())),
        handshakes: Default::default(),
        wake_leader: Notify::new(),
        retained: watch::channel(None).0,
        blobs: Arc::default(),
        copies: Arc::default(),
        revisions_changed: Notify::new(),
        images: crate::built_images::ImageTracker::default(),
        server_connected: Notify::new(),
        volumes_released: Notify::new(),
        replica_stopped: Notify::new(),
        agent_handler: Default::default(),
        manifests: Default::default(),
        services: std::sync::Mutex::default(),
        activity: crate::activity::ActivityLog::new(clock.steady()).into(),
        change_feed: std::sync::Mutex::default(),
        clock,
        counters: Counters::default(),
        traces: Default::default(),
        conditions: Default::default(),
    };
    let control = Control {
        shared: Arc::new(shared),
    };
    (control, requests, restore_requests)
}

/// Opens a read-only handle on this server's copy of the state, which may be stale.
///
/// # Errors
/// Fails if the store has stopped or the stored state cannot be read.
pub fn open_read_only(store: Arc<dyn Store>) -> BoxFuture<'static, Result<Control, ControlError>> {
    Box::pin(async move {
        let (state, source) = load_whole(&store).await?;
        let source = Arc::downgrade(&source);
        prism_spawn::task(async move {
            tokio::time::sleep(READ_ONLY_PIN_TIME).await;
            source.upgrade().inspect(|source| source.unpin());
        });
        let fence = store.status().fence;
        Ok(new_control(store, state, fence).0)
    })
}

/// A read-only handle with an empty state, for requests that concern only this server.
pub fn open_without_state(store: Arc<dyn Store>) -> Control {
    let fence = store.status().fence;
    new_control(store, State::default(), fence).0
}

/// A read-only handle with just enough state to check tokens and client certificates.
///
/// # Errors
/// See [`open_read_only`].
pub async fn open_credentials(store: Arc<dyn Store>) -> Result<Control, ControlError> {
    let state = load(&*store, &["meta", "tokens/", "denied/", "users/", "oidc/"]).await?;
    let fence = store.status().fence;
    Ok(new_control(store, state, fence).0)
}

/// Loads only the cluster membership and revocations from this server's copy of the state.
///
/// # Errors
/// See [`open_read_only`].
pub fn load_admission(store: &dyn Store) -> BoxFuture<'_, Result<State, ControlError>> {
    Box::pin(load(
        store,
        &["meta", "members/", "servers/", "denied/", "rotation/"],
    ))
}

/// Loads only the servers and gossip keys from this server's copy of the state.
///
/// # Errors
/// See [`open_read_only`].
pub fn load_servers(store: &dyn Store) -> BoxFuture<'_, Result<State, ControlError>> {
    Box::pin(load(store, &["servers/", "gossip"]))
}

async fn load(store: &dyn Store, prefixes: &[&str]) -> Result<State, ControlError> {
    load_at(store, store.status().revision, prefixes).await
}

/// Loads the resident records, and attaches the cold ones of the same revision.
async fn load_whole(store: &Arc<dyn Store>) -> Result<(State, Arc<PinnedSource>), ControlError> {
    let pin = store.snapshot().map_err(ControlError::Store)?;
    let mut state = load_at(&**store, pin.revision, State::LOAD_PREFIXES).await?;
    let source = PinnedSource::new(store, pin);
    state.attach_cold(source.clone());
    Ok((state, source))
}

async fn load_at(
    store: &dyn Store,
    revision: Revision,
    prefixes: &[&str],
) -> Result<State, ControlError> {
    let mut entries = Vec::new();
    let collect = |item: Item| entries.push((item.key, item.value));
    scan(store, revision, prefixes, collect).await?;
    State::load(entries).map_err(ControlError::Corrupt)
}

/// Visits all keys with these prefixes at one revision.
async fn scan(
    store: &dyn Store,
    revision: Revision,
    prefixes: &[&str],
    mut visit: impl FnMut(Item),
) -> Result<(), ControlError> {
    for prefix in prefixes {
        let mut range = KeyRange::prefix(*prefix);
        loop {
            let page = store.range(range.clone(), Some(revision), PAGE_SIZE).await;
            let page = page.map_err(ControlError::Store)?;
            let Some(last) = page.items.last() else { break };
            range = range.after(&last.key);
            page.items.into_iter().for_each(&mut visit);
            if !page.more {
                break;
            }
        }
    }
    Ok(())
}
