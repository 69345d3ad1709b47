//! Models the servers' automatic behaviour: discovery, leader election and reconciling the configuration with the state.

use prism_state::quorum::{self, QuorumChange, Replica};
use prism_state::{ClusterCommand, Command, ServerRecord};

use super::{Bug, FORGET_AFTER, Power, Year};
use crate::invariants::CheckResult;

/// How long a beat is, milliseconds.
const BEAT: u64 = 20_000;

impl Year {
    pub(super) fn beat(&mut self) -> CheckResult {
        self.time += BEAT;
        self.meet();
        let Some(leader) = self.elect()? else {
            return Ok(());
        };
        let by = self.machines[leader].skew - self.skew;
        if by != 0 {
            self.skew += by;
            self.must(&Command::Cluster(ClusterCommand::StepClock { by }))?;
        }
        self.must(&Command::Cluster(ClusterCommand::Tick))?;
        self.sessions(leader)?;
        if !self.has(Bug::NeverForgotten) {
            self.must(&Command::Cluster(ClusterCommand::PruneOfflineNodes {
                after: Some(FORGET_AFTER),
            }))?;
        }
        if self.state.rotation_is_due(self.now()) {
            self.must(&Command::Cluster(ClusterCommand::EndRotation {
                force: false,
            }))?;
        }
        self.reconfigure(leader)
    }

    /// Whether two machines can have a connection: certificates are refused between clocks that differ by hours.
    pub(super) fn can_talk(&self, one: usize, other: usize) -> bool {
        let is_let_in = |at: usize| {
            let m = &self.machines[at];
            let is_needed = self.configuration.contains_key(&at) && !self.has(Bug::KeptOutEarly);
            m.power == Power::On && m.listens && (is_needed || !self.is_taken_out(at))
        };
        is_let_in(one) && is_let_in(other) && self.machines[one].skew == self.machines[other].skew
    }

    pub(super) fn is_taken_out(&self, at: usize) -> bool {
        self.state
            .server(self.machines[at].id)
            .is_some_and(|s| s.gone)
    }

    /// Each server introduces itself at all addresses that it has.
    fn meet(&mut self) {
        let servers = self.servers();
        for (one, other) in servers
            .iter()
            .flat_map(|a| servers.iter().map(move |b| (*a, *b)))
        {
            let there = &self.machines[other].address;
            let mut known = self
                .configuration
                .values()
                .map(|r| &r.address)
                .chain(&self.machines[one].told);
            if !known.any(|address| address == there) || !self.can_talk(one, other) {
                continue;
            }
            for (who, whom) in [(one, other), (other, one)] {
                if !self.has(Bug::OnlyLeaderMeets) || self.leader == Some(who) {
                    let (id, address) =
                        (self.machines[whom].id, self.machines[whom].address.clone());
                    self.machines[who].met.insert(id, address);
                }
            }
        }
    }

    /// The configuration as one server sees it.
    pub(super) fn replicas(&self, from: usize) -> Vec<Replica> {
        let seen = |(at, replica): (&usize, &Replica)| {
            let to = &self.machines[*at];
            let met = self.machines[from].met.get(&to.id);
            let is_found = met == Some(&to.address) || replica.address == to.address;
            Replica {
                is_reachable: *at == from || is_found && self.can_talk(from, *at),
                ..replica.clone()
            }
        };
        self.configuration.iter().map(seen).collect()
    }

    fn can_lead(&self, at: usize) -> bool {
        let replicas = self.replicas(at);
        let voters = replicas.iter().filter(|r| r.voter);
        self.machines[at].power == Power::On
            && self.configuration.get(&at).is_some_and(|r| r.voter)
            && 2 * voters.clone().filter(|r| r.is_reachable).count() > voters.count()
    }

    /// The leader, if it can commit now.
    pub(super) fn leading(&self) -> Option<usize> {
        self.leader.filter(|at| self.can_lead(*at))
    }

    fn elect(&mut self) -> Result<Option<usize>, String> {
        let next = match self.leading() {
            Some(at) if self.machines[at].is_full && !self.has(Bug::FullDiskLeads) => {
                let has_room = |number| {
                    self.numbered(number)
                        .is_some_and(|at| !self.machines[at].is_full)
                };
                let next =
                    quorum::successor(&self.replicas(at), self.configuration[&at].number, has_room);
                next.and_then(|number| self.numbered(number))
                    .filter(|at| self.can_lead(*at))
                    .or(Some(at))
            }
            Some(at) => Some(at),
            None => {
                let able: Vec<usize> = self
                    .servers()
                    .into_iter()
                    .filter(|at| self.can_lead(*at))
                    .collect();
                self.rng.pick(&able)
            }
        };
        if std::mem::replace(&mut self.leader, next) != next
            && let Some(at) = next
        {
            self.skew = self.machines[at].skew;
            self.must(&Command::Cluster(ClusterCommand::TakeOver))?;
        }
        Ok(next)
    }

    fn numbered(&self, number: u64) -> Option<usize> {
        self.machines
            .iter()
            .position(|m| self.state.server(m.id).is_some_and(|s| s.number == number))
    }

    fn reconfigure(&mut self, leader: usize) -> CheckResult {
        for at in self.servers() {
            let (id, address) = (self.machines[at].id, self.machines[at].address.clone());
            if self.is_taken_out(at) {
                if !self.configuration.contains_key(&at) {
                    self.machines[at].power = Power::Gone;
                }
            } else if at == leader || self.machines[leader].met.get(&id) == Some(&address) {
                self.must(&Command::Cluster(ClusterCommand::MoveServer {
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
        let at = self.numbered(number).ok_or("a step is about no server")?;
        let before = self.configuration.remove(&at);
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
            .extend(after.map(|replica| (at, replica)));
        Ok(())
    }
}
