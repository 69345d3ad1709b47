//! Periodic maintenance: powers nodes on, corrects their clocks and frees space on most disks. The cluster must then be
//! available.

use prism_state::{MemberRole, State};
use prism_types::{Millis, NodeState};

use super::{FORGET_AFTER, HOUR, Power, Year};
use crate::invariants::CheckResult;

/// Ticks within which the cluster must recover: one per configuration change that can be pending.
const RECOVERY_TICKS: usize = 30;
/// Ticks within which all jobs must finish at the end of the year.
const COMPLETION_TICKS: usize = 400;

impl Year {
    pub(super) fn review(&mut self) -> CheckResult {
        for index in self.machines_where(|_| true) {
            let m = &mut self.machines[index];
            // Some workers stay off for months.
            if m.role == MemberRole::Server || self.rng.permille(600) {
                m.power = Power::On;
            }
            m.skew = 0;
            m.is_disk_full &= self.leader == Some(index) && self.state.servers().count() > 3;
        }
        self.tick_until(RECOVERY_TICKS, Self::check_available)?;
        if !self.submit() {
            return Err("no work is taken".to_owned());
        }
        for index in 0..self.machines.len() {
            let m = &mut self.machines[index];
            match (m.power, self.state.member(m.id).map(|member| member.role)) {
                (Power::On, None) => m.power = Power::Gone,
                (Power::Gone, Some(MemberRole::Server)) if self.rng.permille(500) => {
                    self.retire(index);
                }
                _ => {}
            }
        }
        self.tick()?;
        self.state.check_invariants()
    }

    fn tick_until(&mut self, ticks: usize, holds: fn(&Self) -> CheckResult) -> CheckResult {
        for _ in 0..ticks {
            // A worker needs a new `--join` once every server address that it knows is stale.
            for index in
                self.machines_where(|m| m.role == MemberRole::Worker && m.power == Power::On)
            {
                if !self.knows_a_server(index) {
                    self.machines[index].join_addresses = self.addresses();
                }
            }
            self.tick()?;
            if holds(self).is_ok() {
                break;
            }
        }
        holds(self)
    }

    fn check_available(&self) -> CheckResult {
        let leader = self.active_leader().ok_or("nobody leads")?;
        if self.machines[leader].is_disk_full {
            return Err("the leader has no room".to_owned());
        }
        if self
            .configuration
            .keys()
            .any(|index| self.is_removed(*index))
        {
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
        let mut powered_on = self.machines_where(|m| m.power == Power::On).into_iter();
        powered_on.try_for_each(|index| {
            self.check_machine(index)
                .map_err(|why| format!("machine {index} {why}"))
        })
    }

    fn check_machine(&self, index: usize) -> Result<(), &'static str> {
        let m = &self.machines[index];
        let require = |holds: bool, why| holds.then_some(()).ok_or(why);
        if self.state.member(m.id).is_none() {
            return require(m.runs.is_empty(), "was removed, and runs work");
        }
        let node = self.state.node(m.id).map(prism_state::Node::record);
        let node = node
            .filter(|n| n.state == NodeState::Healthy)
            .ok_or("gets no work")?;
        require(
            m.zone.is_none() || node.labels.get("zone") == m.zone.as_ref(),
            "has an old label",
        )?;
        if m.role == MemberRole::Worker {
            return Ok(());
        }
        require(
            self.configuration
                .get(&index)
                .is_some_and(|r| r.voter && r.address == m.address),
            "does not vote where it is",
        )?;
        require(m.pin == self.root(), "locks its administrator out")
    }

    /// Checks that every accepted job finishes and that the store matches the leader's state.
    pub(super) fn final_review(&mut self) -> CheckResult {
        self.tick_until(COMPLETION_TICKS, |year| {
            let is_finished = |id: &&_| {
                year.state
                    .job(**id)
                    .is_some_and(|job| job.record().state.is_final())
            };
            year.accepted
                .iter()
                .find(|id| !is_finished(id))
                .map_or(Ok(()), |id| {
                    Err(format!("job {id} was accepted, and never ends"))
                })
        })?;
        let is_loaded = |key: &[u8]| {
            State::LOAD_PREFIXES
                .iter()
                .any(|prefix| key.starts_with(prefix.as_bytes()))
        };
        let loaded = State::load(self.store.iter().filter(|(key, _)| is_loaded(key)))
            .map_err(|e| e.to_string())?;
        (loaded == self.state)
            .then_some(())
            .ok_or_else(|| "the store does not hold the leader's state".to_owned())
    }
}
