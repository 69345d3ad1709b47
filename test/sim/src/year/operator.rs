//! Simulates operator actions and machine failures. Operators respect rejections but otherwise act in any order.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_state::quorum::{Replica, lacks_majority};
use prism_state::{
    AccessCommand, ClusterCommand, Command, JobCommand, Join, JoinTokenRecord, MemberRecord,
    MemberRole, RootRecord, Submission,
};
use prism_types::{JobId, Labels, Millis, Name, NodeId, TokenId};

use super::{Bug, DAY, HOUR, Machine, Power, START_MS, Year};
use crate::invariants::CheckResult;

/// An action on the machine with the given index. Returns whether it was performed.
type Action = fn(&mut Year, usize) -> bool;

const ACTIONS: [(&str, Action); 16] = [
    ("submit", |year, _| year.submit()),
    ("join a server", |year, _| {
        year.servers().len() < 5 && year.join(MemberRole::Server, None)
    }),
    ("join a worker", |year, _| {
        year.machines_where(|_| true).len() < 8 && year.join(MemberRole::Worker, None)
    }),
    ("retire", Year::retire),
    ("retire the leader", |year, _| {
        year.leader.is_some_and(|index| year.retire(index))
    }),
    ("replace", Year::replace),
    ("lose", Year::lose),
    ("rename", Year::rename),
    ("move", Year::relocate),
    ("sleep", |year, index| {
        std::mem::replace(&mut year.machines[index].power, Power::Off) == Power::On
    }),
    ("fill a disk", |year, index| {
        !std::mem::replace(&mut year.machines[index].is_disk_full, true)
    }),
    ("set a clock", Year::set_clock),
    ("upgrade", Year::restart),
    ("label", Year::label),
    ("rotate", |year, _| year.rotate()),
    ("retire one that is off", |year, index| {
        year.machines[index].power = Power::Off;
        year.tick().is_ok() && year.retire(index)
    }),
];

impl Year {
    pub(super) fn operate(&mut self) -> CheckResult {
        let index = self
            .rng
            .pick(&self.machines_where(|_| true))
            .ok_or("no machine is left")?;
        let (name, action) = ACTIONS[self.rng.index(ACTIONS.len())];
        if action(self, index) {
            self.action_log
                .push(((self.time - START_MS) / DAY, name, index));
        }
        Ok(())
    }

    fn new_address(&mut self) -> String {
        format!("h{}:4200", self.rng.next_u64())
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.servers()
            .into_iter()
            .map(|index| self.machines[index].address.clone())
            .collect()
    }

    fn new_machine(&mut self, role: MemberRole) -> Machine {
        let number = self.machines.len() as u64;
        Machine {
            id: NodeId::new(number, 1),
            name: crate::work::name(number),
            role,
            power: Power::On,
            address: self.new_address(),
            listens: true,
            is_disk_full: false,
            skew: 0,
            join_addresses: self.addresses(),
            discovered: BTreeMap::new(),
            runs: Vec::new(),
            zone: None,
            pin: self.root(),
        }
    }

    pub(super) fn bootstrap(&mut self) -> CheckResult {
        let first = self.new_machine(MemberRole::Server);
        let (id, name, address) = (first.id, first.name.clone(), first.address.clone());
        self.machines.push(first);
        self.configuration.insert(
            0,
            Replica {
                number: 1,
                address: address.clone(),
                voter: true,
                is_reachable: true,
                is_caught_up: true,
            },
        );
        let member = MemberRecord {
            id,
            role: MemberRole::Server,
            name,
            key: [1; 32],
            labels: Labels::new(),
            token: None,
            joined: self.now(),
        };
        self.must_commit(&Command::Cluster(ClusterCommand::UpgradeFormat))?;
        self.must_commit(&Command::Cluster(ClusterCommand::Init { cluster: id.0 }))?;
        self.must_commit(&Command::Cluster(ClusterCommand::AddFirstServer {
            member,
            address,
        }))
    }

    /// Sends a command as the API would, which requires a leader. Returns whether it was committed.
    fn request(&mut self, command: &Command) -> bool {
        self.active_leader().is_some() && self.commit(command).is_ok()
    }

    pub(super) fn submit(&mut self) -> bool {
        let number = self.accepted.len() as u64 + 1;
        let mut spec = crate::work::spec(number);
        spec.after.clear();
        let id = JobId::new(number, 1);
        let job = Submission {
            id,
            spec: Arc::new(spec),
            blobs: Vec::new(),
            seed: number,
        };
        let has_disk_space = self
            .leader
            .is_some_and(|index| !self.machines[index].is_disk_full);
        let is_accepted = has_disk_space && self.request(&Command::Job(JobCommand::Submit(job)));
        self.accepted.extend(is_accepted.then_some(id));
        is_accepted
    }

    /// Joins a new machine, optionally reusing another machine's name and address.
    fn join(&mut self, role: MemberRole, identity: Option<(Name, String)>) -> bool {
        let mut new = self.new_machine(role);
        if let Some(identity) = identity {
            (new.name, new.address) = identity;
        }
        let (token, hash, now) = (
            TokenId::new(self.time, self.rng.next_u64().into()),
            [7; 32],
            self.now(),
        );
        let record = JoinTokenRecord {
            id: token,
            hash,
            role,
            name: None,
            labels: Labels::new(),
            from: Vec::new(),
            uses: 1,
            created: now,
            expires: now.after(Millis(HOUR)),
        };
        let server = (role == MemberRole::Server).then(|| new.address.clone());
        let join = Join {
            token,
            hash,
            node: new.id,
            role,
            name: new.name.clone(),
            key: [1; 32],
            address: [10, 0, 0, 1].into(),
            server,
            data_format: prism_state::DataFormat::CURRENT,
        };
        let has_joined = self.request(&Command::Access(AccessCommand::CreateJoinToken(record)))
            && self.request(&Command::Cluster(ClusterCommand::Join(join)));
        self.machines.extend(has_joined.then_some(new));
        has_joined
    }

    /// Removes a machine, as `peer rm` does for a server and `node rm` for a worker.
    pub(super) fn retire(&mut self, index: usize) -> bool {
        let (id, Some(leader)) = (self.machines[index].id, self.active_leader()) else {
            return false;
        };
        let is_allowed = match self.state.server(id) {
            Some(server) => {
                let mut replicas = self.replicas(leader);
                replicas.retain(|r| self.state.servers().any(|s| s.number == r.number));
                lacks_majority(&replicas, server.number).is_none()
            }
            None => self.request(&Command::Cluster(ClusterCommand::RemoveNode { id })),
        };
        is_allowed && self.request(&Command::Cluster(ClusterCommand::RemoveMember { id }))
    }

    /// Destroys a machine permanently. A server is destroyed only if there are at least three and
    /// none is already lost or leaving.
    fn lose(&mut self, index: usize) -> bool {
        let is_healthy_voter = |(index, r): (&usize, &Replica)| {
            r.voter && self.machines[*index].power != Power::Gone && !self.is_removed(*index)
        };
        let can_spare =
            self.configuration.len() >= 3 && self.configuration.iter().all(is_healthy_voter);
        let is_lost = can_spare || self.machines[index].role == MemberRole::Worker;
        if is_lost {
            self.machines[index].power = Power::Gone;
        }
        is_lost
    }

    fn replace(&mut self, index: usize) -> bool {
        let Machine {
            role,
            name,
            address,
            ..
        } = self.machines[index].clone();
        let is_free = self.lose(index)
            && match role {
                MemberRole::Server => self.retire(index),
                MemberRole::Worker => self.tick().is_ok(),
            };
        is_free && self.join(role, Some((name, address)))
    }

    /// Restarts a machine without command-line flags.
    fn restart(&mut self, index: usize) -> bool {
        self.leader.take_if(|leader| *leader == index);
        let (fails_to_listen, root) = (index == 0 && self.has_bug(Bug::FlagsNeeded), self.root());
        let m = &mut self.machines[index];
        (m.power, m.listens, m.pin) = (Power::On, !fails_to_listen, root);
        m.discovered.clear();
        true
    }

    /// Restarts a machine under a new name. Only a sole server adopts it; other machines keep the
    /// name they joined with.
    fn rename(&mut self, index: usize) -> bool {
        let name = crate::work::name(self.rng.next_u64());
        let is_alone = self.configuration.keys().eq([&index]) && !self.is_removed(index);
        let member = self
            .state
            .member(self.machines[index].id)
            .filter(|_| is_alone)
            .cloned();
        let address = self.machines[index].address.clone();
        let command = member.map(|member| {
            Command::Cluster(ClusterCommand::AddFirstServer {
                member: MemberRecord {
                    name: name.clone(),
                    ..member
                },
                address,
            })
        });
        if command.is_some_and(|command| self.commit(&command).is_ok())
            || self.has_bug(Bug::RenamedStarts)
        {
            self.machines[index].name = name;
        }
        self.restart(index)
    }

    /// Gives a random subset of servers new or swapped addresses, and restarts them with the full address list.
    fn relocate(&mut self, _: usize) -> bool {
        let mut moved = self.servers();
        moved.retain(|_| self.rng.permille(700));
        let mut addresses: Vec<String> = moved
            .iter()
            .map(|index| self.machines[*index].address.clone())
            .collect();
        let swap = self.rng.permille(300);
        for index in &moved {
            self.machines[*index].address = addresses
                .pop()
                .filter(|_| swap)
                .unwrap_or_else(|| self.new_address());
        }
        for index in &moved {
            self.machines[*index].join_addresses = self.addresses();
            self.restart(*index);
        }
        !moved.is_empty()
    }

    /// Skews the clock of one machine, or of all machines as if they shared a faulty time service.
    fn set_clock(&mut self, index: usize) -> bool {
        let skew = self.rng.below(4 * DAY).cast_signed() - (2 * DAY).cast_signed();
        let targets = if self.rng.permille(500) {
            vec![index]
        } else {
            self.machines_where(|_| true)
        };
        for index in targets {
            self.machines[index].skew = skew;
        }
        true
    }

    fn label(&mut self, index: usize) -> bool {
        let zone = self.rng.below(100).to_string();
        let set = Labels::from([("zone".to_owned(), zone.clone())]);
        let label = Command::Cluster(ClusterCommand::LabelNode {
            id: self.machines[index].id,
            set,
            remove: Vec::new(),
        });
        let is_done = self.has_bug(Bug::StaleLabels) || self.request(&label);
        if is_done {
            self.machines[index].zone = Some(zone);
        }
        is_done
    }

    fn rotate(&mut self) -> bool {
        let root = |n: u8| {
            Box::new(RootRecord {
                certificate: vec![n],
                pin: [n; 32],
            })
        };
        self.request(&Command::Cluster(ClusterCommand::Rotate {
            old: root(self.root()),
            new: root(self.root() + 1),
            restart: false,
        }))
    }
}
