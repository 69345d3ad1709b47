//! Implements `RoundHost` for the simulation. A round is one batch of leader decisions. The
//! production code makes them, while this host checks invariants and injects deliberate bugs.

use std::collections::BTreeMap;

use prism_control::steps::{RoundHost, RoundStage, SessionTable};
use prism_controllers::{ParentId, Reconciled};
use prism_scheduler::NodeView;
use prism_state::{Change, Changes, Command, JobCommand, Reply, State};
use prism_types::{Millis, NodeId, Rejection, TimeMs};

use super::{Request, SimLink, cooling, planted};
use crate::bugs::Bug;
use crate::instances::coverage::count_decision;
use crate::instances::delete_outdated;
use crate::invariants::{
    addresses_are_unique, drains_empty_their_nodes, rollouts_respect_max_unavailable,
    sandbox_lifetimes_hold, schedules_run_once,
};
use crate::sim::Sim;

pub(super) struct SimHost<'a> {
    pub(super) sim: &'a mut Sim,
    pub(super) sessions: &'a mut SessionTable<SimLink>,
    pub(super) now: TimeMs,
    pub(super) upgrades_format: bool,
}

impl RoundHost for SimHost<'_> {
    type Request = Request;

    fn steady_time(&self) -> TimeMs {
        self.now
    }

    fn id_time(&self) -> TimeMs {
        self.now
    }

    fn follow_clock(&mut self) -> Option<i64> {
        None
    }

    fn silence(&self, node: NodeId) -> Millis {
        planted::silence(self.sim, self.sessions.time_since_contact(node, self.now))
    }

    fn refresh_views(&mut self, views: &mut BTreeMap<NodeId, NodeView>) -> bool {
        self.sessions.refresh_views(views)
    }

    fn can_upgrade_format(&self, _: &State) -> bool {
        self.upgrades_format
    }

    fn propose(
        &mut self,
        state: &State,
        request: &Request,
        now: TimeMs,
    ) -> Result<Changes, Rejection> {
        let sim = &mut *self.sim;
        let altered = match sim.has_bug(Bug::LateResultRecorded) {
            true => planted::with_current_attempts(state, &request.proposal.command),
            false if sim.has_bug(Bug::ExtensionOverwrites) => {
                planted::as_overwrite(&request.proposal, now)
            }
            false => None,
        };
        let proposal = altered.as_ref().unwrap_or(&request.proposal);
        let mut decided = prism_state::propose(state, proposal, now)?;
        if sim.has_bug(Bug::StopEndsPause) {
            planted::end_pauses(&mut decided.changes, now);
        }
        let key = proposal.key.as_ref();
        if key.is_some_and(|k| state.key(&k.key).is_some()) {
            sim.sometimes("a repeated submit was answered from its key");
        }
        if let Command::Job(JobCommand::Finished { .. }) = proposal.command
            && let Reply::Recorded {
                duplicates: 1.., ..
            } = decided.reply
        {
            sim.sometimes("a result came again, or too late");
            if sim.has_bug(Bug::RecordedTwice) {
                let duplicates = planted::duplicate_results(state, &proposal.command, now);
                decided.changes.extend(duplicates);
            }
        }
        Ok(decided)
    }

    fn reconcile(&mut self, state: &State, parent: ParentId, now: TimeMs) -> Reconciled {
        let mut reconciled = prism_controllers::reconcile(state, parent, now);
        if self.sim.has_bug(Bug::OldReplicasStopAtOnce) {
            reconciled.commands.extend(delete_outdated(state));
        }
        reconciled
    }

    fn apply(
        &mut self,
        state: &mut State,
        stage: RoundStage,
        command: &Command,
        changes: &[Change],
    ) {
        if stage == RoundStage::Controller {
            rollouts_respect_max_unavailable::check(self.sim, state, changes);
        }
        count_decision(self.sim, state, command, changes);
        cooling::count_moves(self.sim, command, changes);
        let unchanged = addresses_are_unique::before(state, changes);
        let lifetimes = sandbox_lifetimes_hold::holds(self.sim, state, command, changes, self.now);
        self.sim.check("sandbox_lifetimes_hold", lifetimes);
        let placements = drains_empty_their_nodes::before(self.sim, state, changes);
        state.apply(changes);
        let drains = placements.and(drains_empty_their_nodes::after(state));
        self.sim.check("drains_empty_their_nodes", drains);
        let schedules = schedules_run_once::holds(self.sim, state, command, self.now);
        self.sim.check("schedules_run_once", schedules);
        let unique = addresses_are_unique::after(state, changes);
        self.sim
            .check("addresses_are_unique", unchanged.and(unique));
    }

    fn rejected(&mut self, stage: RoundStage, _: &Command, error: &Rejection) {
        if stage != RoundStage::Controller {
            let message = format!("the core rejected the leader's own command: {error}");
            self.sim
                .check("the_state_is_what_the_store_holds", Err(message));
        }
    }
}
