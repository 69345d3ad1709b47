//! Workers that join, run tasks and leave. None shuts its own machine down, so only the pool
//! can prevent a leak.

use core::net::Ipv4Addr;

use prism_state::{
    Action, ClusterCommand, Command, DataFormat, JobCommand, Join, MemberRole, NodeFacts,
    PoolCommand, Registration, State, TaskResult,
};
use prism_types::{ExitStatus, Name, NodeId, NodeState, RunReport, StopCause, TaskRef};

use super::cloud::TOKEN_HASH;
use super::{Event, PoolSim, SECOND};
use crate::invariants::CheckResult;

/// A node with two CPUs.
pub(super) fn registration(id: NodeId, name: Name) -> Command {
    Command::Cluster(ClusterCommand::RegisterNode(
        Registration {
            id,
            name,
            labels: Default::default(),
            offers: Default::default(),
            capacity: crate::work::capacity(1),
            allow_unsandboxed: false,
            facts: NodeFacts {
                isolation: true,
                ..NodeFacts::default()
            },
        }
        .into(),
    ))
}

impl PoolSim {
    pub(super) fn boot(&mut self, id: usize) {
        let machine = &self.machines[id];
        let Some(token) = machine.token.filter(|_| machine.ends.is_none()) else {
            return;
        };
        let Some(leader) = &self.leader else {
            return self.later(SECOND, 5 * SECOND, Event::Boot(id));
        };
        // The daemon opens a session only for a member.
        if leader.state.member(machine.node).is_some() {
            self.inbox
                .push(registration(machine.node, machine.name.clone()));
            self.machines[id].has_worker = true;
            return self.count("machines that joined");
        }
        let join = Join {
            token,
            hash: TOKEN_HASH,
            node: machine.node,
            role: MemberRole::Worker,
            name: machine.name.clone(),
            key: [1; 32],
            address: Ipv4Addr::LOCALHOST.into(),
            server: None,
            data_format: DataFormat::CURRENT,
        };
        let command = Command::Cluster(ClusterCommand::Join(join));
        if prism_state::decide(&leader.state, &command, self.now).is_ok() {
            self.inbox.push(command);
            self.later(1, SECOND, Event::Boot(id));
        }
    }

    pub(super) fn reclaim(&mut self, id: usize, notice: bool) {
        let machine = &self.machines[id];
        if notice && machine.has_worker {
            let (node, reason) = (machine.node, "spot notice".to_owned());
            self.inbox
                .push(Command::Pool(PoolCommand::Leaving { node, reason }));
        }
        self.terminate(id);
    }

    pub(super) fn stop_worker(&mut self, id: usize) {
        if std::mem::take(&mut self.machines[id].has_worker) {
            self.later(
                15 * SECOND,
                20 * SECOND,
                Event::LeaseExpires(self.machines[id].node),
            );
        }
    }

    pub(super) fn expire_lease(&mut self, id: NodeId) {
        self.inbox
            .push(Command::Cluster(ClusterCommand::SetNodeState {
                id,
                state: NodeState::Offline,
            }));
    }

    /// Starts the tasks of a committed round.
    pub(super) fn deliver(&mut self, state: &State, actions: &[Action]) -> CheckResult {
        for action in actions {
            let Action::Assign {
                node, job, tasks, ..
            } = action
            else {
                continue;
            };
            self.check_placement(state, *node, *job)?;
            for &(index, attempt) in tasks {
                self.start_task(
                    *node,
                    TaskRef {
                        job: *job,
                        index,
                        attempt,
                    },
                );
            }
        }
        Ok(())
    }

    /// Starts the assignments that a crashed leader did not send. Repeated results are ignored.
    pub(super) fn resume_tasks(&mut self, state: &State) {
        for node in state.nodes().map(|node| node.record().id) {
            for job in state.desired_for(node).jobs {
                job.runs().for_each(|(task, _)| self.start_task(node, task));
            }
        }
    }

    fn start_task(&mut self, node: NodeId, task: TaskRef) {
        self.later(5 * SECOND, 60 * SECOND, Event::TaskEnds(node, task));
    }

    pub(super) fn end_task(&mut self, node: NodeId, task: TaskRef) {
        if self
            .machines
            .iter()
            .any(|machine| machine.node == node && !machine.has_worker)
        {
            return;
        }
        let result = TaskResult {
            task,
            report: RunReport {
                exit: ExitStatus::Code(0),
                cause: StopCause::None,
                ..RunReport::not_started(self.now, "")
            },
            result: None,
            stderr_tail: "".into(),
            error_summary: String::new(),
            output: None,
            digests: None,
        };
        self.inbox.push(Command::Job(JobCommand::Finished {
            node,
            results: vec![result],
        }));
    }
}
