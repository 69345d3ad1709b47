//! Deterministic state machine that applies committed entries to the shared table in order.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::alias::SnapshotOf;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use prism_store::{HistoryLimits, SharedTable};

use crate::command::{ApplyResponse, Command};
use crate::database::DatabaseHooks;
use crate::log::Log;
use crate::raft::{LogId, Membership, SnapshotMeta, Types};
use crate::revert_guard::TermStarts;
use crate::snapshot::{Builder, PinnedState, SnapshotFile, Snapshots};

/// The store's state and the last applied log entry.
pub struct StateMachine {
    pub(crate) table: Arc<SharedTable>,
    pub(crate) log: Log,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) hooks: Arc<DatabaseHooks>,
    pub(crate) term_starts: Arc<TermStarts>,
    pub(crate) window: HistoryLimits,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: Membership,
}

prism_types::opaque_debug!(StateMachine);

impl StateMachine {
    pub(crate) fn run(&self, command: &Command) -> ApplyResponse {
        self.table.update(|table| match command {
            Command::Commit(writes) => {
                let apply = |write: &crate::command::Write| table.apply(write.fence, &write.batch);
                ApplyResponse::Commit(writes.iter().map(apply).collect())
            }
            Command::Grant => ApplyResponse::Grant(table.grant()),
            Command::Compact(to) => ApplyResponse::Compact(table.compact(*to)),
        })
    }

    pub(crate) fn pin(&self) -> PinnedState {
        PinnedState::new(self.table.pin(), self.applied, self.membership.clone())
    }

    pub(crate) fn set_membership(&mut self, membership: Membership) {
        self.hooks.set_membership(&membership);
        self.membership = membership;
    }

    async fn make_room(&self) {
        let tiered = &self.snapshots.tiered;
        tiered.make_room().await;
        if tiered.is_behind() {
            // A follower keeps receiving entries. They wait on disk instead of in memory.
            self.log.applied(u64::MAX);
        }
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let response = match &entry.payload {
                EntryPayload::Blank => ApplyResponse::None,
                EntryPayload::Normal(proposal) => self.run(&proposal.0),
                EntryPayload::Membership(membership) => {
                    self.set_membership(Membership::new(Some(entry.log_id), membership.clone()));
                    ApplyResponse::None
                }
            };
            if self.applied.map(|it| it.leader_id) != Some(entry.log_id.leader_id) {
                self.term_starts.record(entry.log_id);
            }
            self.applied = Some(entry.log_id);
            if let Some(responder) = responder {
                responder.send(response);
            }
            self.make_room().await;
        }
        if let Some(applied) = self.applied {
            self.log.applied(applied.index);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            snapshots: Arc::clone(&self.snapshots),
            state: Arc::new(self.pin()),
        }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        let (snapshots, window) = (Arc::clone(&self.snapshots), self.window);
        let installed = prism_spawn::blocking(move || snapshots.install(&snapshot.path, window))
            .await
            .map_err(io::Error::other)??;
        self.applied = installed.last_log_id;
        self.set_membership(installed.last_membership);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types, SnapshotFile>>, io::Error> {
        Ok(self.snapshots.current(|| self.pin()))
    }
}
