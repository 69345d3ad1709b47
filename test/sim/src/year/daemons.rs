//! Models the servers' automatic behaviour: discovery, leader election and reconciling the configuration with the state.

use prism_state::quorum::{self, QuorumChange, Replica};
use prism_state::{ClusterCommand, Command, ServerRecord};

use super::{Bug, FORGET_AFTER, Power, Year};
use crate::invariants::CheckResult;

/// Simulated time per tick, in milliseconds.
const TICK_MS: u64 = 20_000;

impl Year {
    pub(super) fn tick(&mut self) -> CheckResult {
        self.time += TICK_MS;
        self.discover_peers();
        let Some(leader) = self.elect()? else {
            return Ok(());
        };
        let by = self.machines[leader].skew - self.skew;
        if by != 0 {
            self.skew += by;
            self.must_commit(&Command::Cluster(ClusterCommand::StepClock { by }))?;
        }
        self.must_commit(&Command::Cluster(ClusterCommand::Tick))?;
        self.run_sessions(leader)?;
        if !self.has_bug(Bug::NeverForgotten) {
            self.must_commit(&Command::Cluster(ClusterCommand::PruneOfflineNodes {
                after: Some(FORGET_AFTER),
            }))?;
        }
        if self.state.rotation_is_due(self.now()) {
            self.must_commit(&Command::Cluster(ClusterCommand::EndRotation {
                force: false,
            }))?;
        }
        self.reconfigure(leader)
    }

    /// Whether two machines can connect. Certificates are rejected when their clocks differ by hours.
    pub(super) fn can_connect(&self, one: usize, other: usize) -> bool {
        let is_admitted = |index: usize| {
            let m = &self.machines[index];
            let is_needed =
                self.configuration.contains_key(&index) && !self.has_bug(Bug::BlockedEarly);
            m.power == Power::On && m.listens && (is_needed || !self.is_removed(index))
        };
        is_admitted(one)
            && is_admitted(other)
            && self.machines[one].skew == self.machines[other].skew
    }

    pub(super) fn is_removed(&self, index: usize) -> bool {
        self.state
            .server(self.machines[index].id)
            .is_some_and(|s| s.gone)
    }

    /// Lets each server introduce itself at every address that it knows.
    fn discover_peers(&mut self) {
        let servers = self.servers();
        for (one, other) in servers
            .iter()
            .flat_map(|a| servers.iter().map(move |b| (*a, *b)))
        {
            let peer_address = &self.machines[other].address;
            let mut known = self
                .configuration
                .values()
                .map(|r| &r.address)
                .chain(&self.machines[one].join_addresses);
            if !known.any(|address| address == peer_address) || !self.can_connect(one, other) {
                continue;
            }
            for (observer, peer) in [(one, other), (other, one)] {
                if !self.has_bug(Bug::OnlyLeaderDiscovers) || self.leader == Some(observer) {
                    let (id, address) =
                        (self.machines[peer].id, self.machines[peer].address.clone());
                    self.machines[observer].discovered.insert(id, address);
                }
            }
        }
    }

    /// Returns the replica configuration, with reachability as seen from server `from`.
    pub(super) fn replicas(&self, from: usize) -> Vec<Replica> {
        let seen = |(index, replica): (&usize, &Replica)| {
            let to = &self.machines[*index];
            let met = self.machines[from].discovered.get(&to.id);
            let is_found = met == Some(&to.address) || replica.address == to.address;
            Replica {
                is_reachable: *index == from || is_found && self.can_connect(from, *index),
                ..replica.clone()
            }
        };
        self.configuration.iter().map(seen).collect()
    }

    fn can_lead(&self, index: usize) -> bool {
        let replicas = self.replicas(index);
        let voters = replicas.iter().filter(|r| r.voter);
        self.machines[index].power == Power::On
            && self.configuration.get(&index).is_some_and(|r| r.voter)
            && 2 * voters.clone().filter(|r| r.is_reachable).count() > voters.count()
    }

    /// The leader, if it can commit now.
    pub(super) fn active_leader(&self) -> Option<usize> {
        self.leader.filter(|index| self.can_lead(*index))
    }

    fn elect(&mut self) -> Result<Option<usize>, String> {
        let next = match self.active_leader() {
            Some(index)
                if self.machines[index].is_disk_full && !self.has_bug(Bug::FullDiskLeads) =>
            {
                let has_disk_space = |number| {
                    self.find_by_number(number)
                        .is_some_and(|index| !self.machines[index].is_disk_full)
                };
                let next = quorum::successor(
                    &self.replicas(index),
                    self.configuration[&index].number,
                    has_disk_space,
                );
                next.and_then(|number| self.find_by_number(number))
                    .filter(|index| self.can_lead(*index))
                    .or(Some(index))
            }
            Some(index) => Some(index),
            None => {
                let candidates: Vec<usize> = self
                    .servers()
                    .into_iter()
                    .filter(|index| self.can_lead(*index))
                    .collect();
                self.rng.pick(&candidates)
            }
        };
        if std::mem::replace(&mut self.leader, next) != next
            && let Some(index) = next
        {
            self.skew = self.machines[index].skew;
            self.must_commit(&Command::Cluster(ClusterCommand::TakeOver))?;
        }
        Ok(next)
    }

    fn find_by_number(&self, number: u64) -> Option<usize> {
        self.machines
            .iter()
            .position(|m| self.state.server(m.id).is_some_and(|s| s.number == number))
    }

    fn reconfigure(&mut self, leader: usize) -> CheckResult {
        for index in self.servers() {
            let (id, address) = (
                self.machines[index].id,
                self.machines[index].address.clone(),
            );
            if self.is_removed(index) {
                if !self.configuration.contains_key(&index) {
                    self.machines[index].power = Power::Gone;
                }
            } else if index == leader || self.machines[leader].discovered.get(&id) == Some(&address)
            {
                self.must_commit(&Command::Cluster(ClusterCommand::MoveServer {
                    id,
                    address,
                }))?;
            }
        }
        let wanted: Vec<ServerRecord> = self.state.servers().cloned().collect();
        let me = self.configuration[&leader].number;
        let Some(step) = quorum::next_step(&wanted, &self.replicas(leader), me) else {
            return Ok(());
        };
        let (QuorumChange::Add(number, _)
        | QuorumChange::Readdress(number, _)
        | QuorumChange::Promote(number)
        | QuorumChange::Remove(number)) = step;
        let index = self
            .find_by_number(number)
            .ok_or("a step is about no server")?;
        let before = self.configuration.remove(&index);
        let after = match step {
            QuorumChange::Add(_, address) => Some(Replica {
                number,
                address,
                voter: false,
                is_reachable: false,
                is_caught_up: true,
            }),
            QuorumChange::Readdress(_, address) => before.map(|r| Replica { address, ..r }),
            QuorumChange::Promote(_) => before.map(|r| Replica { voter: true, ..r }),
            QuorumChange::Remove(_) => None,
        };
        self.configuration
            .extend(after.map(|replica| (index, replica)));
        Ok(())
    }
}
