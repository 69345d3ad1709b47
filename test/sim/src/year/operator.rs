//! Simulates operator actions and machine failures. Operators respect rejections but otherwise act in any order.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_state::quorum::{Replica, lacks_majority};
use prism_state::{
    AccessCommand, ClusterCommand, Command, JobCommand, Join, JoinTokenRecord, MemberRecord,
    MemberRole, RootRecord, Submission,
};
use prism_types::{JobId, Labels, Millis, Name, NodeId, TokenId};

use super::{Bug, DAY, HOUR, Machine, NEW_YEAR, Power, Year};
use crate::invariants::CheckResult;

/// Does something with a machine; says whether it was carried out.
type Action = fn(&mut Year, usize) -> bool;

const ACTIONS: [(&str, Action); 16] = [
    ("submit", |year, _| year.submit()),
    ("join a server", |year, _| {
        year.servers().len() < 5 && year.join(MemberRole::Server, None)
    }),
    ("join a worker", |year, _| {
        year.those(|_| true).len() < 8 && year.join(MemberRole::Worker, None)
    }),
    ("retire", Year::retire),
    ("retire the leader", |year, _| {
        year.leader.is_some_and(|at| year.retire(at))
    }),
    ("replace", Year::replace),
    ("lose", Year::lose),
    ("rename", Year::rename),
    ("move", Year::relocate),
    ("sleep", |year, at| {
        std::mem::replace(&mut year.machines[at].power, Power::Off) == Power::On
    }),
    ("fill a disk", |year, at| {
        !std::mem::replace(&mut year.machines[at].is_full, true)
    }),
    ("set a clock", Year::set_clock),
    ("upgrade", Year::restart),
    ("label", Year::label),
    ("rotate", |year, _| year.rotate()),
    ("retire one that is off", |year, at| {
        year.machines[at].power = Power::Off;
        year.beat().is_ok() && year.retire(at)
    }),
];

impl Year {
    pub(super) fn operate(&mut self) -> CheckResult {
        let at = self
            .rng
            .pick(&self.those(|_| true))
            .ok_or("no machine is left")?;
        let (what, action) = ACTIONS[self.rng.index(ACTIONS.len())];
        if action(self, at) {
            self.diary.push(((self.time - NEW_YEAR) / DAY, what, at));
        }
        Ok(())
    }

    fn new_address(&mut self) -> String {
        format!("h{}:4200", self.rng.next_u64())
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.servers()
            .into_iter()
            .map(|at| self.machines[at].address.clone())
            .collect()
    }

    fn machine(&mut self, role: MemberRole) -> Machine {
        let number = self.machines.len() as u64;
        Machine {
            id: NodeId::new(number, 1),
            name: crate::work::name(number),
            role,
            power: Power::On,
            address: self.new_address(),
            listens: true,
            is_full: false,
            skew: 0,
            told: self.addresses(),
            met: BTreeMap::new(),
            runs: Vec::new(),
            zone: None,
            pin: self.root(),
        }
    }

    pub(super) fn found(&mut self) -> CheckResult {
        let first = self.machine(MemberRole::Server);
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
        self.must(&Command::Cluster(ClusterCommand::UpgradeFormat))?;
        self.must(&Command::Cluster(ClusterCommand::Init { cluster: id.0 }))?;
        self.must(&Command::Cluster(ClusterCommand::AddFirstServer {
            member,
            address,
        }))
    }

    /// Through the API.
    fn ask(&mut self, command: &Command) -> bool {
        self.leading().is_some() && self.commit(command).is_ok()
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
        let has_room = self.leader.is_some_and(|at| !self.machines[at].is_full);
        let is_taken = has_room && self.ask(&Command::Job(JobCommand::Submit(job)));
        self.accepted.extend(is_taken.then_some(id));
        is_taken
    }

    /// A new machine, perhaps with the name and the address of another.
    fn join(&mut self, role: MemberRole, like: Option<(Name, String)>) -> bool {
        let mut new = self.machine(role);
        if let Some(like) = like {
            (new.name, new.address) = like;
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
        let has_joined = self.ask(&Command::Access(AccessCommand::CreateJoinToken(record)))
            && self.ask(&Command::Cluster(ClusterCommand::Join(join)));
        self.machines.extend(has_joined.then_some(new));
        has_joined
    }

    /// `peer rm`, or `node rm`.
    pub(super) fn retire(&mut self, at: usize) -> bool {
        let (id, Some(leader)) = (self.machines[at].id, self.leading()) else {
            return false;
        };
        let may = match self.state.server(id) {
            Some(server) => {
                let mut replicas = self.replicas(leader);
                replicas.retain(|r| self.state.servers().any(|s| s.number == r.number));
                lacks_majority(&replicas, server.number).is_none()
            }
            None => self.ask(&Command::Cluster(ClusterCommand::RemoveNode { id })),
        };
        may && self.ask(&Command::Cluster(ClusterCommand::RemoveMember { id }))
    }

    /// A machine is gone for good: a server only as one of three or more, of which none is lost or leaving.
    fn lose(&mut self, at: usize) -> bool {
        let is_whole = |(at, r): (&usize, &Replica)| {
            r.voter && self.machines[*at].power != Power::Gone && !self.is_taken_out(*at)
        };
        let can_spare = self.configuration.len() >= 3 && self.configuration.iter().all(is_whole);
        let is_lost = can_spare || self.machines[at].role == MemberRole::Worker;
        if is_lost {
            self.machines[at].power = Power::Gone;
        }
        is_lost
    }

    fn replace(&mut self, at: usize) -> bool {
        let Machine {
            role,
            name,
            address,
            ..
        } = self.machines[at].clone();
        let is_free = self.lose(at)
            && match role {
                MemberRole::Server => self.retire(at),
                MemberRole::Worker => self.beat().is_ok(),
            };
        is_free && self.join(role, Some((name, address)))
    }

    /// With no flags.
    fn restart(&mut self, at: usize) -> bool {
        self.leader.take_if(|leader| *leader == at);
        let (is_deaf, root) = (at == 0 && self.has(Bug::FlagsNeeded), self.root());
        let m = &mut self.machines[at];
        (m.power, m.listens, m.pin) = (Power::On, !is_deaf, root);
        m.met.clear();
        true
    }

    /// Only a server that is alone takes the new name; the others go on as what they joined.
    fn rename(&mut self, at: usize) -> bool {
        let name = crate::work::name(self.rng.next_u64());
        let is_alone = self.configuration.keys().eq([&at]) && !self.is_taken_out(at);
        let member = self
            .state
            .member(self.machines[at].id)
            .filter(|_| is_alone)
            .cloned();
        let address = self.machines[at].address.clone();
        let found = member.map(|member| {
            Command::Cluster(ClusterCommand::AddFirstServer {
                member: MemberRecord {
                    name: name.clone(),
                    ..member
                },
                address,
            })
        });
        if found.is_some_and(|found| self.commit(&found).is_ok()) || self.has(Bug::RenamedStarts) {
            self.machines[at].name = name;
        }
        self.restart(at)
    }

    /// Some servers or all get new addresses, or each other's, and are told where all are.
    fn relocate(&mut self, _: usize) -> bool {
        let mut moved = self.servers();
        moved.retain(|_| self.rng.permille(700));
        let mut addresses: Vec<String> = moved
            .iter()
            .map(|at| self.machines[*at].address.clone())
            .collect();
        let swap = self.rng.permille(300);
        for at in &moved {
            self.machines[*at].address = addresses
                .pop()
                .filter(|_| swap)
                .unwrap_or_else(|| self.new_address());
        }
        for at in &moved {
            self.machines[*at].told = self.addresses();
            self.restart(*at);
        }
        !moved.is_empty()
    }

    /// Of one machine, or of all that ask the same time service.
    fn set_clock(&mut self, at: usize) -> bool {
        let skew = self.rng.below(4 * DAY).cast_signed() - (2 * DAY).cast_signed();
        let which = if self.rng.permille(500) {
            vec![at]
        } else {
            self.those(|_| true)
        };
        for at in which {
            self.machines[at].skew = skew;
        }
        true
    }

    fn label(&mut self, at: usize) -> bool {
        let zone = self.rng.below(100).to_string();
        let set = Labels::from([("zone".to_owned(), zone.clone())]);
        let label = Command::Cluster(ClusterCommand::LabelNode {
            id: self.machines[at].id,
            set,
            remove: Vec::new(),
        });
        let is_done = self.has(Bug::LabelsStay) || self.ask(&label);
        if is_done {
            self.machines[at].zone = Some(zone);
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
        self.ask(&Command::Cluster(ClusterCommand::Rotate {
            old: root(self.root()),
            new: root(self.root() + 1),
            restart: false,
        }))
    }
}
