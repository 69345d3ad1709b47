//! Nodes connect to the leader, receive tasks and finish some of them. Nodes that do not connect are treated as lost.

use std::collections::BTreeMap;

use prism_scheduler::{Config, NodeView};
use prism_state::{
    ClusterCommand, Command, JobCommand, MemberRole, NodeFacts, Registration, TaskResult,
};
use prism_types::{ExitStatus, Labels, NodeState, RunReport, StopCause};

use super::{Bug, Year};
use crate::invariants::CheckResult;

impl Year {
    pub(super) fn sessions(&mut self, leader: usize) -> CheckResult {
        let mut views = BTreeMap::new();
        for at in self.those(|_| true) {
            if self.finds(at, leader) && self.greet(at) {
                self.report(at)?;
                let m = &self.machines[at];
                views.insert(
                    m.id,
                    NodeView {
                        pressure: m.is_full,
                        ..NodeView::default()
                    },
                );
            }
        }
        let silent = self
            .state
            .nodes()
            .map(prism_state::Node::record)
            .filter(|n| n.state != NodeState::Offline && !views.contains_key(&n.id));
        for id in silent.map(|n| n.id).collect::<Vec<_>>() {
            self.must(&Command::Cluster(ClusterCommand::SetNodeState {
                id,
                state: NodeState::Offline,
            }))?;
        }
        let plan = prism_scheduler::plan(&self.state, &views, &Config::default());
        self.must(&Command::Job(JobCommand::Assign(plan)))?;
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

    /// Whether a worker has the address of a server that answers it.
    pub(super) fn knows_a_server(&self, at: usize) -> bool {
        self.servers().into_iter().any(|s| {
            self.can_talk(at, s) && self.machines[at].told.contains(&self.machines[s].address)
        })
    }

    fn finds(&mut self, at: usize, leader: usize) -> bool {
        if self.machines[at].role == MemberRole::Worker {
            if !self.knows_a_server(at) {
                return false;
            }
            self.machines[at].told = self.state.servers().map(|s| s.address.clone()).collect();
        }
        at == leader || self.can_talk(at, leader)
    }

    /// Whether it gets a session.
    fn greet(&mut self, at: usize) -> bool {
        let m = &self.machines[at];
        let Some(member) = self.state.member(m.id) else {
            if !self.has(Bug::RemovedRunsOn) {
                self.machines[at].runs.clear();
            }
            return false;
        };
        let had_the_name = |other| self.is_taken_out(other) && self.machines[other].name == m.name;
        if member.name != m.name || self.has(Bug::NameStaysTaken) && (0..at).any(had_the_name) {
            return false;
        }
        let registration = Registration {
            id: m.id,
            name: m.name.clone(),
            labels: Labels::from([("zone".to_owned(), "own".to_owned())]),
            offers: Default::default(),
            capacity: crate::work::capacity(2),
            allow_plain: false,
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

    fn report(&mut self, at: usize) -> CheckResult {
        let (node, root) = (self.machines[at].id, self.root());
        if !self.has(Bug::PinOfTheStart) {
            self.machines[at].pin = root;
        }
        if self.state.active_rotation().is_some() {
            self.must(&Command::Cluster(ClusterCommand::RecordRotatedMembers {
                pin: [root; 32],
                members: vec![node],
            }))?;
        }
        if self.machines[at].runs.is_empty() || self.rng.permille(600) {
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
        let results = self.machines[at].runs.drain(..).map(result).collect();
        self.must(&Command::Job(JobCommand::Finished { node, results }))
    }
}
