//! Worker sessions in the year-long cluster simulation. Nodes connect to the leader, receive tasks
//! and finish some of them. Nodes that do not connect are marked offline.

use std::collections::BTreeMap;

use prism_scheduler::{Config, NodeView};
use prism_state::{
    ClusterCommand, Command, JobCommand, MemberRole, NodeFacts, Registration, TaskResult,
};
use prism_types::{ExitStatus, Labels, NodeState, RunReport, StopCause};

use super::{Bug, Year};
use crate::invariants::CheckResult;

impl Year {
    pub(super) fn run_sessions(&mut self, leader: usize) -> CheckResult {
        let mut views = BTreeMap::new();
        for index in self.machines_where(|_| true) {
            if self.reach_leader(index, leader) && self.register(index) {
                self.report(index)?;
                let m = &self.machines[index];
                views.insert(
                    m.id,
                    NodeView {
                        pressure: m.is_disk_full,
                        ..NodeView::default()
                    },
                );
            }
        }
        let disconnected = self
            .state
            .nodes()
            .map(prism_state::Node::record)
            .filter(|n| n.state != NodeState::Offline && !views.contains_key(&n.id));
        for id in disconnected.map(|n| n.id).collect::<Vec<_>>() {
            self.must_commit(&Command::Cluster(ClusterCommand::SetNodeState {
                id,
                state: NodeState::Offline,
            }))?;
        }
        let plan = prism_scheduler::plan(&self.state, &views, &Config::default());
        self.must_commit(&Command::Job(JobCommand::Assign(plan)))?;
        for m in self
            .machines
            .iter_mut()
            .filter(|m| views.contains_key(&m.id))
        {
            let desired = self.state.desired_for(m.id);
            m.runs = desired
                .jobs
                .iter()
                .flat_map(|job| job.runs().map(|(task, _)| task))
                .collect();
        }
        Ok(())
    }

    /// Whether a worker knows the address of a reachable server.
    pub(super) fn knows_a_server(&self, index: usize) -> bool {
        self.servers().into_iter().any(|s| {
            self.can_connect(index, s)
                && self.machines[index]
                    .join_addresses
                    .contains(&self.machines[s].address)
        })
    }

    fn reach_leader(&mut self, index: usize, leader: usize) -> bool {
        if self.machines[index].role == MemberRole::Worker {
            if !self.knows_a_server(index) {
                return false;
            }
            self.machines[index].join_addresses =
                self.state.servers().map(|s| s.address.clone()).collect();
        }
        index == leader || self.can_connect(index, leader)
    }

    /// Registers a machine with the leader. Returns whether it gets a session.
    fn register(&mut self, index: usize) -> bool {
        let m = &self.machines[index];
        let Some(member) = self.state.member(m.id) else {
            if !self.has_bug(Bug::RemovedKeepsRunning) {
                self.machines[index].runs.clear();
            }
            return false;
        };
        let had_the_name = |other| self.is_removed(other) && self.machines[other].name == m.name;
        if member.name != m.name
            || self.has_bug(Bug::NameStaysTaken) && (0..index).any(had_the_name)
        {
            return false;
        }
        let registration = Registration {
            id: m.id,
            name: m.name.clone(),
            labels: Labels::from([("zone".to_owned(), "own".to_owned())]),
            offers: Default::default(),
            capacity: crate::work::capacity(2),
            allow_unsandboxed: false,
            facts: NodeFacts {
                isolation: true,
                ..NodeFacts::default()
            },
        };
        self.commit(&Command::Cluster(ClusterCommand::RegisterNode(Box::new(
            registration,
        ))))
        .is_ok()
    }

    fn report(&mut self, index: usize) -> CheckResult {
        let (node, root) = (self.machines[index].id, self.root());
        if !self.has_bug(Bug::StalePin) {
            self.machines[index].pin = root;
        }
        if self.state.active_rotation().is_some() {
            self.must_commit(&Command::Cluster(ClusterCommand::RecordRotatedMembers {
                pin: [root; 32],
                members: vec![node],
            }))?;
        }
        if self.machines[index].runs.is_empty() || self.rng.permille(600) {
            return Ok(());
        }
        let report = RunReport {
            exit: ExitStatus::Code(0),
            cause: StopCause::None,
            ..RunReport::not_started(self.now(), "")
        };
        let result = |task| TaskResult {
            task,
            report: report.clone(),
            result: None,
            stderr_tail: "".into(),
            error_summary: String::new(),
            output: None,
            digests: None,
        };
        let results = self.machines[index].runs.drain(..).map(result).collect();
        self.must_commit(&Command::Job(JobCommand::Finished { node, results }))
    }
}
