//! Schedules the leader's rounds (batches of decisions), commits them to the simulated store, and
//! sends the results to clients and workers.

use std::mem::take;
use std::sync::Arc;

use prism_control::steps::{Deliveries, LeaseCheck, RoundOutcome, late_nodes};
use prism_state::{ClusterCommand, Command, Proposal, Reply};
use prism_types::{NodeState, Rejection};

use super::host::SimHost;
use super::{Origin, Request, agents, cooling, planted};
use crate::bugs::Bug;
use crate::invariants::the_state_is_what_the_store_holds;
use crate::log::Write;
use crate::server::{Server, Waiter, WriteOutcome};
use crate::sim::{Sim, Timer};

/// The state is compared with the store after one commit in this many.
const COMPARE_EVERY: u64 = 12;

/// A round whose decisions are made but not yet sent to clients and workers.
#[derive(Debug)]
pub(super) struct PendingRound {
    outcome: RoundOutcome,
    pub(super) origins: Vec<Origin>,
    lease_check: LeaseCheck,
}

type RoundResponse = (Origin, Result<Reply, Rejection>);

impl PendingRound {
    fn take_responses(&mut self) -> Vec<RoundResponse> {
        let responses = take(&mut self.outcome.answers);
        take(&mut self.origins).into_iter().zip(responses).collect()
    }
}

impl Server {
    /// Queues a proposal for the next round.
    pub fn enqueue(&mut self, sim: &mut Sim, proposal: Proposal, origin: Origin) {
        if let Some(control) = &mut self.control {
            control.queue.push(Request { proposal, origin });
            self.request_round(sim);
        }
    }

    /// Requests a round.
    pub(super) fn request_round(&mut self, sim: &mut Sim) {
        if let Some(control) = &mut self.control
            && !std::mem::replace(&mut control.is_round_scheduled, true)
            && !control.is_committing()
        {
            let wait = sim.rng.below(3);
            self.timer(sim, wait, Timer::Round);
        }
    }

    /// Handles [`Timer::Wake`].
    pub fn on_wake(&mut self, sim: &mut Sim, at: u64) {
        if let Some(control) = &mut self.control
            && control.wake_at == Some(at)
        {
            control.wake_at = None;
            self.request_round(sim);
        }
    }

    /// Runs one round and starts its commit.
    pub fn on_round(&mut self, sim: &mut Sim) {
        let now = self.leader_time(sim);
        let Some(control) = self.control.as_mut().filter(|c| !c.is_committing()) else {
            return;
        };
        control.is_round_scheduled = false;
        let lease_check = control.runner.poll_leases(now);
        let mut host = SimHost {
            sim: &mut *sim,
            sessions: &mut control.sessions,
            now,
            upgrades_format: control.upgrades_format,
        };
        let requests = control.queue.as_slice();
        let outcome = control
            .runner
            .run(&mut control.state, &mut host, requests, now);
        let origins = control
            .queue
            .drain(..outcome.answers.len())
            .map(|request| request.origin)
            .collect();
        let mut round = PendingRound {
            outcome,
            origins,
            lease_check,
        };
        let changes = round.outcome.changes.len() as u64;
        if changes == 0 {
            return self.announce(sim, round);
        }
        control.ticket += 1;
        let ticket = control.ticket;
        let batch = round.outcome.batch(control.state.data_format());
        let write = Write {
            fence: control.fence,
            batch: Arc::new(cooling::with_planted_bugs(sim, batch)),
        };
        sim.note("control.commits", [u64::from(self.id), ticket, changes]);
        let early = match sim.has_bug(Bug::AckBeforeCommit) {
            true => round.take_responses(),
            false => Vec::new(),
        };
        control.committing = Some(round);
        self.send_responses(sim, early);
        self.write(sim, write, Waiter::Round(ticket));
    }

    /// Handles the store's response to a commit.
    pub fn on_written(&mut self, sim: &mut Sim, ticket: u64, written: WriteOutcome) {
        let Some(control) = self.control.as_mut().filter(|c| c.ticket == ticket) else {
            return;
        };
        let Some(round) = control.committing.take() else {
            return;
        };
        let WriteOutcome::Applied(revision) = written else {
            if written == WriteOutcome::Fenced {
                sim.sometimes("a leader learned from its fence that it is deposed");
            }
            control.committing = Some(round);
            return self.resign(sim);
        };
        control.revision = revision.0;
        control.attach_cold(sim, &round.outcome.changes, &self.table, revision);
        if ticket % COMPARE_EVERY == 1 && self.table.revision() == revision {
            let verdict = the_state_is_what_the_store_holds::check(&control.state, &self.table);
            sim.check("the_state_is_what_the_store_holds", verdict);
        }
        sim.note(
            "control.committed",
            [u64::from(self.id), ticket, revision.0],
        );
        if take(&mut control.is_round_scheduled) {
            self.request_round(sim);
        }
        self.announce(sim, round);
    }

    fn announce(&mut self, sim: &mut Sim, mut round: PendingRound) {
        agents::observe_commit(sim, &round.outcome.changes);
        self.retry_cooled_jobs(sim, &round.outcome.changes);
        let responses = round.take_responses();
        let deliveries = Deliveries::new(round.outcome.actions);
        self.deliver(sim, deliveries.before_responses);
        self.send_responses(sim, responses);
        self.deliver(sim, deliveries.after_responses);
        for job in round.outcome.finished_jobs {
            self.on_job_finished(sim, job);
        }
        self.serve_connections(sim);
        self.send_confirmed(sim);
        // The real daemon checks node leases in a separate task, which waits for the state lock.
        if round.lease_check == LeaseCheck::Due {
            self.mark_late_nodes(sim);
        }
        self.schedule_round(sim);
    }

    fn send_responses(&mut self, sim: &mut Sim, responses: Vec<RoundResponse>) {
        for (origin, response) in responses {
            match origin {
                Origin::Client(client, op) => self.respond_with_result(sim, client, op, response),
                Origin::Connection(conn) => self.answer_connection(sim, conn, response.is_ok()),
                Origin::Agent(conn, caller) => self.respond_to_agent(sim, conn, caller, response),
                Origin::Nobody => {}
            }
        }
    }

    fn mark_late_nodes(&mut self, sim: &mut Sim) {
        let now = self.leader_time(sim);
        let Some(control) = &mut self.control else {
            return;
        };
        let late = late_nodes(&control.state, control.runner.config.node_lease, |node| {
            planted::silence(sim, control.sessions.time_since_contact(node, now))
        });
        for (id, state) in late {
            if state == NodeState::Offline {
                sim.sometimes("a node went offline");
                control.sessions.record_loss(&control.state, id);
            }
            control.queue.push(Request {
                proposal: Command::Cluster(ClusterCommand::SetNodeState { id, state }).into(),
                origin: Origin::Nobody,
            });
        }
    }

    fn schedule_round(&mut self, sim: &mut Sim) {
        let now = self.leader_time(sim);
        let Some(control) = &mut self.control else {
            return;
        };
        let wait = control.runner.idle_time(&control.state, now, now).0;
        let at = sim.now + wait;
        if wait == 0 || !control.queue.is_empty() {
            self.request_round(sim);
        } else if control.wake_at.is_none_or(|pending| at < pending) {
            control.wake_at = Some(at);
            self.timer(sim, wait, Timer::Wake(at));
        }
    }
}
