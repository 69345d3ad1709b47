//! The interface between a round and its host. A round is one batch of commands that the leader
//! applies and commits together. The host is the program that runs it and supplies time and I/O.

use std::collections::BTreeMap;

use prism_controllers::{ParentId, Reconciled};
use prism_scheduler::NodeView;
use prism_state::{Change, Changes, Command, Proposal, State};
use prism_telemetry::Timer;
use prism_types::{Millis, NodeId, Rejection, TimeMs};

/// The part of a round that a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundStage {
    /// A queued request.
    Proposal,
    /// A format upgrade, a timer tick, cooling or a clock step.
    Maintenance,
    /// A controller's reconciliation of one parent object, such as a workload.
    Controller,
    /// The scheduler's plan.
    Placement,
}

/// Gives a round its clock and worker sessions, and wraps its calls into the state machine so that
/// the host can observe them. No method may block.
pub trait RoundHost {
    /// A queued proposal with the host's data about its sender.
    type Request: AsRef<Proposal>;

    /// The monotonic time used for leases.
    fn steady_time(&self) -> TimeMs;

    /// The timestamp for new IDs, which never decreases.
    fn id_time(&self) -> TimeMs;

    /// Follows a jump of the wall clock, and returns its size in milliseconds.
    fn follow_clock(&mut self) -> Option<i64>;

    /// Time since the last contact with `node`. See [`super::SessionTable::time_since_contact`].
    fn silence(&self, node: NodeId) -> Millis;

    /// Updates the scheduler's view of the nodes. See [`super::SessionTable::refresh_views`].
    fn refresh_views(&mut self, views: &mut BTreeMap<NodeId, NodeView>) -> bool;

    /// Whether every server can read the data format to which the cluster would upgrade.
    fn can_upgrade_format(&self, state: &State) -> bool;

    /// Calls [`prism_state::propose`].
    fn propose(
        &mut self,
        state: &State,
        request: &Self::Request,
        now: TimeMs,
    ) -> Result<Changes, Rejection>;

    /// Calls [`prism_controllers::reconcile`].
    fn reconcile(&mut self, state: &State, parent: ParentId, now: TimeMs) -> Reconciled {
        prism_controllers::reconcile(state, parent, now)
    }

    /// Calls [`State::apply`] with the changes of one accepted command.
    fn apply(
        &mut self,
        state: &mut State,
        stage: RoundStage,
        command: &Command,
        changes: &[Change],
    );

    /// Reports that the state machine rejected one of the leader's own commands.
    fn rejected(&mut self, stage: RoundStage, command: &Command, error: &Rejection);

    /// Starts timing one proposal, reconciliation or scheduling pass.
    fn timer(&self, _stage: RoundStage) -> Option<Timer<0>> {
        None
    }
}
