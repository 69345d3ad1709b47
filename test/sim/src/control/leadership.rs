//! Starts and ends a server's leadership.

use std::collections::BTreeMap;

use prism_control::steps::{RoundConfig, RoundRunner, SessionTable, first_commands};
use prism_state::{ClusterCommand, Command, CoolingPolicy, State};
use prism_types::{Fence, Id, TimeMs};

use super::{Control, Origin, Unconfirmed, agents};
use crate::bugs::Bug;
use crate::instances::Feature;
use crate::invariants::cold_records_are_unchanged::ResidentTwin;
use crate::invariants::{a_retry_waits_no_longer_than_it_may, the_state_is_what_the_store_holds};
use crate::net::Frame;
use crate::server::Server;
use crate::sim::{ClientResponse, Sim};

/// Maximum number of parents (resources with a controller, such as workloads and schedules)
/// reconciled per round. Lower than in production, so that some have to wait.
const ROUND_PARENTS: usize = 1;

impl Server {
    /// Loads the state and starts leading under a newly granted fence (fencing token).
    pub fn lead(&mut self, sim: &mut Sim, fence: Fence) {
        let skipped_prefix = sim.has_bug(Bug::KeysNotLoaded).then_some("keys/");
        let state = match the_state_is_what_the_store_holds::load(&self.table, None, skipped_prefix)
        {
            Ok(state) => state,
            Err(error) => return sim.check("the_state_is_what_the_store_holds", Err(error)),
        };
        self.resign(sim);
        let now = TimeMs(self.clock.wall(sim.now));
        check_takeover(sim, &state, now);
        agents::observe_takeover(sim, &state);
        sim.note(
            "control.leads",
            [u64::from(self.id), fence.0, self.table.revision().0],
        );
        if fence.0 > 1 {
            sim.sometimes("a leader took over");
        }
        let initial_commands =
            first_commands(&state, Id::new(now.0, u128::from(sim.rng.next_u64())));
        let config = RoundConfig {
            max_reconciles: ROUND_PARENTS,
            cooling: sim.cooling,
            ..RoundConfig::default()
        };
        self.control = Some(Control {
            fence,
            runner: RoundRunner::new(&state, config, now),
            replays: Default::default(),
            // Some clusters upgrade only under a later leader, so their stores mix both formats.
            // The legacy format cannot store that a driver can pause.
            upgrades_format: Feature::Pauses.is_on(sim)
                || state.cluster().is_some()
                || now.0.is_multiple_of(2),
            resident_twin: (sim.cooling != CoolingPolicy::default())
                .then(|| ResidentTwin::of(&state)),
            state,
            sessions: SessionTable::new(now),
            connections: BTreeMap::new(),
            newest_connections: BTreeMap::new(),
            queue: Vec::new(),
            committing: None,
            ticket: 0,
            is_round_scheduled: false,
            wake_at: None,
            wall_start: now.0,
            monotonic_start: self.clock.monotonic(sim.now),
            revision: self.table.revision().0,
            unconfirmed: Vec::new(),
        });
        for command in initial_commands {
            self.enqueue(sim, command.into(), Origin::Nobody);
        }
    }

    /// Stops leading. Sessions end, and waiting clients learn that their outcome is unknown.
    pub fn resign(&mut self, sim: &mut Sim) {
        let Some(control) = self.control.take() else {
            return;
        };
        sim.note("control.resigns", [u64::from(self.id), control.fence.0, 0]);
        let decided = control
            .committing
            .into_iter()
            .flat_map(|round| round.origins);
        let queued = control.queue.into_iter().map(|request| request.origin);
        for origin in decided.chain(queued) {
            if let Origin::Client(client, op) = origin {
                self.respond_to_client(sim, client, op, ClientResponse::Unknown, 0);
            }
        }
        for (_, response) in control.unconfirmed {
            if let Unconfirmed::Read { client, op } = response {
                self.respond_to_client(sim, client, op, ClientResponse::Unknown, 0);
            }
        }
        for conn in control.connections.into_keys() {
            sim.send_frame(conn, false, Frame::NotLeader(self.leader_hint()));
            sim.close(conn, true);
        }
    }

    /// Whether this server is currently leading under `fence`.
    pub fn leads_under(&self, fence: Fence) -> bool {
        self.control.as_ref().is_some_and(|c| c.fence == fence)
    }

    /// The current time on the leader's clock.
    pub fn leader_time(&self, sim: &Sim) -> TimeMs {
        let monotonic = self.clock.monotonic(sim.now);
        let control = self.control.as_ref();
        control.map_or(TimeMs(0), |c| c.time(monotonic))
    }
}

fn check_takeover(sim: &mut Sim, state: &State, now: TimeMs) {
    if state.resident_jobs().count() < state.jobs().count() {
        sim.sometimes("a leader took over cold jobs");
    }
    if state.agents().resident().len() < state.agents().agent_count() {
        sim.sometimes("a leader took over cold agents");
    }
    let truth = &sim.truth;
    let verdict = truth.acknowledged.check(state);
    let keys_verdict = truth.keys.check(state);
    sim.check("what_was_acknowledged_is_durable", verdict);
    sim.check("a_key_is_answered_once", keys_verdict);
    let mut after_takeover = state.clone();
    if !sim.has_bug(Bug::ClockBehind)
        && let Ok(decided) =
            prism_state::decide(state, &Command::Cluster(ClusterCommand::TakeOver), now)
    {
        after_takeover.apply(&decided.changes);
    }
    let verdict = a_retry_waits_no_longer_than_it_may::check(&after_takeover, now);
    sim.check("a_retry_waits_no_longer_than_it_may", verdict);
}
