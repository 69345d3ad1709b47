//! Answers nodes' requests about model calls. The decisions are in [`CallAdmission`], and no call
//! waits for a commit of its own.

mod upkeep;

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use prism_state::{CallAdmission, Change, Command, ModelChange, ModelCommand, State};
use prism_types::model::{Admission, AdmissionRequest, MeterSnapshot, UsageReceipt};
use prism_types::{NodeId, Rejection, TimeMs};

use crate::{Control, ReadMode};

pub(crate) use upkeep::run;

/// The meters whose growth shares a command.
const BATCH_METERS: usize = 2_000;

/// One leader's knowledge of model calls.
pub(crate) struct ModelCalls {
    /// Locked after the state.
    admission: Mutex<CallAdmission>,
    /// Held during a commit, so that the next one covers everything that arrived meanwhile.
    commit_turn: tokio::sync::Mutex<()>,
    /// Whether a budget or allowance has changed, so that a paused agent may be able to continue.
    limits_changed: AtomicBool,
}

impl ModelCalls {
    pub(crate) fn new(state: &State, steady: TimeMs) -> Self {
        Self {
            admission: Mutex::new(CallAdmission::new(state, steady)),
            commit_turn: tokio::sync::Mutex::new(()),
            limits_changed: AtomicBool::new(true),
        }
    }

    /// Call this while holding the write lock under which `changes` were applied.
    pub(crate) fn after_commit(&self, state: &State, changes: &[Change]) {
        self.admission.lock().observe(state, changes);
        let changes_limit = |it: &Change| {
            matches!(
                it,
                Change::Allowance(_) | Change::Model(ModelChange::Budget(..))
            )
        };
        if changes.iter().any(changes_limit) {
            self.limits_changed.store(true, Ordering::SeqCst);
        }
    }

    /// The commands that record the growth that is not committed yet.
    pub(crate) fn record_commands(&self) -> Vec<Command> {
        let reports = self.admission.lock().uncommitted();
        let batches = reports.chunks(BATCH_METERS);
        Vec::from_iter(batches.map(|it| ModelCommand::Record(it.to_vec()).into()))
    }
}

impl Control {
    fn call_admission(&self) -> MutexGuard<'_, CallAdmission> {
        self.shared.model_calls.admission.lock()
    }

    /// Does not wait for a round in progress, whose growth the admission still counts by itself.
    async fn with_admission<R>(
        &self,
        f: impl FnOnce(&mut CallAdmission, &State, TimeMs) -> R,
    ) -> R {
        let read = self.read(|state| f(&mut self.call_admission(), state, self.steady()));
        ReadMode::Concurrent.scope(read).await
    }

    /// Commits the model calls that nodes have reported so far, so that the state's totals are
    /// current. If this server has lost its leadership, the next leader does that instead.
    pub async fn commit_model_usage(&self) {
        let _not_leader = self.try_commit_model_usage().await;
    }

    async fn try_commit_model_usage(&self) -> Result<(), Rejection> {
        let calls = &self.shared.model_calls;
        let _turn = calls.commit_turn.lock().await;
        for command in calls.record_commands() {
            self.propose(command, None).await?;
        }
        Ok(())
    }

    /// Takes in a node's meters, and commits the final ones before answering.
    pub(crate) async fn receive_model_usage(
        &self,
        node: NodeId,
        meters: &[MeterSnapshot],
    ) -> Result<UsageReceipt, Rejection> {
        let hear = |admission: &mut CallAdmission, state: &State, now| {
            let terms = meters
                .iter()
                .filter_map(|it| Some((it.owner, admission.hear(state, node, it, now)?)));
            UsageReceipt {
                terms: terms.collect(),
                prices: state.price_overrides().clone(),
                recorded: Vec::new(),
            }
        };
        let mut receipt = self.with_admission(hear).await;
        let finals = Vec::from_iter(meters.iter().filter(|it| it.is_final));
        if !finals.is_empty() {
            self.try_commit_model_usage().await?;
            let recorded = self.read(|state| {
                let recorded = finals.iter().filter(|it| state.is_meter_recorded(node, it));
                recorded.map(|it| it.meter).collect()
            });
            receipt.recorded = recorded.await;
            // A deposed leader may not know the work, and the node would forget its calls.
            self.confirm().await?;
        }
        Ok(receipt)
    }

    /// Decides whether a call may be sent, and pauses its agent if a limit is spent.
    pub(crate) async fn admit_model_call(
        &self,
        node: NodeId,
        request: &AdmissionRequest,
    ) -> Result<Admission, Rejection> {
        let verdict = self
            .with_admission(|admission, state, now| admission.admit(state, node, request, now))
            .await;
        if let Some(agent) = verdict.pause {
            self.try_commit_model_usage().await?;
            self.propose(ModelCommand::PauseAgent(agent).into(), None)
                .await?;
        }
        Ok(verdict.admission)
    }
}
