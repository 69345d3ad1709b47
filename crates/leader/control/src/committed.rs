//! The copy of the state that readers see. The leader decides on its own copy, and applies a
//! round's changes here once they are durable.

use std::sync::atomic::{AtomicU64, Ordering};

use prism_state::State;
use prism_store::Store;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

tokio::task_local! {
    static READ_MODE: ReadMode;
}

/// Whether [`crate::Control::read`] waits for the round in progress. Both modes see every
/// acknowledged change, and only durable ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// Waits, and excludes commits while reading. This is the default, because the round may be
    /// marking a node offline as its lease is renewed, or referencing data that looks like garbage.
    BetweenRounds,
    /// Does not wait for the disk. Only for callers that report the state and do not act on it.
    Concurrent,
}

impl ReadMode {
    /// Runs `future` in this mode. Tasks that it spawns use the default.
    pub fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        READ_MODE.scope(self, future)
    }
}

pub(crate) struct CommittedState {
    /// Write-locked from a round's first decision until it is published. Locked before `state`.
    round: RwLock<()>,
    state: RwLock<State>,
    /// `state` has every change up to this store revision.
    revision: AtomicU64,
}

/// Read access to the committed state.
pub(crate) struct StateGuard<'a> {
    pub(crate) state: RwLockReadGuard<'a, State>,
    _round: Option<RwLockReadGuard<'a, ()>>,
}

impl CommittedState {
    pub(crate) fn new(state: State) -> Self {
        Self {
            round: RwLock::new(()),
            state: RwLock::new(state),
            revision: AtomicU64::new(0),
        }
    }

    pub(crate) async fn read(&self, store: &dyn Store) -> StateGuard<'_> {
        if READ_MODE.try_with(|mode| *mode).ok() == Some(ReadMode::Concurrent) {
            let state = self.state.read().await;
            // The store shows a commit just before this copy does. A caller may have read results
            // there, and must not then get an older state.
            if store.status().revision.0 <= self.revision.load(Ordering::SeqCst) {
                return StateGuard {
                    state,
                    _round: None,
                };
            }
        }
        let round = self.round.read().await;
        StateGuard {
            state: self.state.read().await,
            _round: Some(round),
        }
    }

    /// Whether a read of a cold record has failed.
    pub(crate) async fn has_cold_fault(&self) -> bool {
        self.state.read().await.cold_fault().is_some()
    }

    pub(crate) async fn release_cold(&self) {
        self.state.write().await.release_cold();
    }

    /// Blocks [`ReadMode::BetweenRounds`] readers until the guard is dropped.
    pub(crate) async fn begin_round(&self, store: &dyn Store) -> RwLockWriteGuard<'_, ()> {
        let round = self.round.write().await;
        self.revision
            .store(store.status().revision.0, Ordering::SeqCst);
        round
    }

    /// Makes new readers of either mode wait for the round in progress.
    pub(crate) fn block_readers(&self) {
        self.revision.store(0, Ordering::SeqCst);
    }

    /// Locks the state for applying the round that `store` has just committed.
    pub(crate) async fn write(&self, store: &dyn Store) -> RwLockWriteGuard<'_, State> {
        let state = self.state.write().await;
        self.revision
            .store(store.status().revision.0, Ordering::SeqCst);
        state
    }
}
