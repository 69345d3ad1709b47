//! Periodic maintenance: powers nodes on, corrects their clocks and frees space on most disks. The cluster must then be
//! available.

use prism_state::{MemberRole, State};
use prism_types::{Millis, NodeState};

use super::{FORGET_AFTER, HOUR, Power, Year};
use crate::invariants::CheckResult;

/// Beats within which it has to: one for each change of the configuration that can be outstanding.
const SOON: usize = 30;
/// The same for all work, at the year's end.
const IN_THE_END: usize = 400;

impl Year {
    pub(super) fn review(&mut self) -> CheckResult {
        for at in self.those(|_| true) {
            let m = &mut self.machines[at];
            // Some workers stay off for a season.
            if m.role == MemberRole::Server || self.rng.permille(600) {
                m.power = Power::On;
            }
            m.skew = 0;
            m.is_full &= self.leader == Some(at) && self.state.servers().count() > 3;
        }
        self.until(SOON, Self::serves)?;
        if !self.submit() {
            return Err("no work is taken".to_owned());
        }
        for at in 0..self.machines.len() {
            let m = &mut self.machines[at];
            match (m.power, self.state.member(m.id).map(|member| member.role)) {
                (Power::On, None) => m.power = Power::Gone,
                (Power::Gone, Some(MemberRole::Server)) if self.rng.permille(500) => {
                    self.retire(at);
                }
                _ => {}
            }
        }
        self.beat()?;
        self.state.check_invariants()
    }

    fn until(&mut self, beats: usize, holds: fn(&Self) -> CheckResult) -> CheckResult {
        for _ in 0..beats {
            // A worker needs `--join` once none of the servers that it knew is where it was.
            for at in self.those(|m| m.role == MemberRole::Worker && m.power == Power::On) {
                if !self.knows_a_server(at) {
                    self.machines[at].told = self.addresses();
                }
            }
            self.beat()?;
            if holds(self).is_ok() {
                break;
            }
        }
        holds(self)
    }

    fn serves(&self) -> CheckResult {
        let leader = self.leading().ok_or("nobody leads")?;
        if self.machines[leader].is_full {
            return Err("the leader has no room".to_owned());
        }
        if self.configuration.keys().any(|at| self.is_taken_out(*at)) {
            return Err("a server that was taken out is still needed".to_owned());
        }
        let overdue = Millis(FORGET_AFTER.0 + HOUR);
        for node in self.state.nodes().map(prism_state::Node::record) {
            let is_server = self.state.servers().any(|s| s.id == node.id);
            if !is_server
                && node.state == NodeState::Offline
                && node.since.after(overdue) < self.now()
            {
                return Err(format!("{} is never forgotten", node.name));
            }
        }
        let mut on = self.those(|m| m.power == Power::On).into_iter();
        on.try_for_each(|at| {
            self.is_well(at)
                .map_err(|why| format!("machine {at} {why}"))
        })
    }

    fn is_well(&self, at: usize) -> Result<(), &'static str> {
        let m = &self.machines[at];
        let unless = |holds: bool, why| holds.then_some(()).ok_or(why);
        if self.state.member(m.id).is_none() {
            return unless(m.runs.is_empty(), "was removed, and runs work");
        }
        let node = self.state.node(m.id).map(prism_state::Node::record);
        let node = node
            .filter(|n| n.state == NodeState::Healthy)
            .ok_or("gets no work")?;
        unless(
            m.zone.is_none() || node.labels.get("zone") == m.zone.as_ref(),
            "has an old label",
        )?;
        if m.role == MemberRole::Worker {
            return Ok(());
        }
        unless(
            self.configuration
                .get(&at)
                .is_some_and(|r| r.voter && r.address == m.address),
            "does not vote where it is",
        )?;
        unless(m.pin == self.root(), "locks its administrator out")
    }

    /// All that was accepted comes to its end, and is in the store.
    pub(super) fn last_review(&mut self) -> CheckResult {
        self.until(IN_THE_END, |year| {
            let is_over = |id: &&_| {
                year.state
                    .job(**id)
                    .is_some_and(|job| job.record().state.is_final())
            };
            year.accepted
                .iter()
                .find(|id| !is_over(id))
                .map_or(Ok(()), |id| {
                    Err(format!("job {id} was accepted, and never ends"))
                })
        })?;
        let is_read = |key: &[u8]| {
            State::LOAD_PREFIXES
                .iter()
                .any(|prefix| key.starts_with(prefix.as_bytes()))
        };
        let loaded = State::load(self.store.iter().filter(|(key, _)| is_read(key)))
            .map_err(|e| e.to_string())?;
        (loaded == self.state)
            .then_some(())
            .ok_or_else(|| "the store does not hold the leader's state".to_owned())
    }
}
