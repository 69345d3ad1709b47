//! Carries out a session's handshake and catch-up steps.

use prism_control::steps::{CatchUpStep, Handshake, HandshakeStep, WorkerState, job_messages};
use prism_protocol::resume::{Comparison, Summary, SummaryMatch, SyncItem, compare};
use prism_protocol::{ToControl, ToWorker};
use prism_state::{Command, DesiredJob, InstanceCommand, JobCommand, State};
use prism_types::NodeId;

use super::SimLink;
use crate::bugs::Bug;
use crate::invariants::a_comparison_adds_up;
use crate::net::Frame;
use crate::server::Server;
use crate::sim::Sim;

impl Server {
    pub(super) fn step_handshake(&mut self, sim: &mut Sim, conn: u64) {
        let now = self.leader_time(sim);
        if let Some(control) = &mut self.control
            && let Some(connection) = control.connections.get_mut(&conn)
            && let Some(handshake) = &mut connection.handshake
        {
            match handshake.step(&control.state, now) {
                HandshakeStep::Register(command) => {
                    control.sessions.record_contact(connection.node, now);
                    self.enqueue_for(sim, conn, *command, Vec::new());
                }
                HandshakeStep::Commit(commands) => {
                    for command in commands {
                        count_report(sim, &command);
                        self.enqueue_for(sim, conn, command, Vec::new());
                    }
                }
                HandshakeStep::Compare(summary, items) => {
                    connection.comparison = start_comparison(sim, conn, handshake, summary, items);
                }
                HandshakeStep::Done => self.open_session(sim, conn),
            }
        }
    }

    pub(super) fn finish_comparison(&mut self, sim: &mut Sim, conn: u64) {
        if let Some(connection) = self.connection(conn)
            && let Some(ToControl::Held(diff)) = connection.inbox.pop_front()
            && let Some(comparison) = connection.comparison.take()
            && let Some(handshake) = &mut connection.handshake
        {
            sim.sometimes("a worker was asked what it holds");
            let result = handshake.answered(comparison, &diff);
            sim.check(
                "a_comparison_adds_up",
                a_comparison_adds_up::settled(result),
            );
        } else {
            self.on_hang_up(sim, conn);
        }
    }

    fn open_session(&mut self, sim: &mut Sim, conn: u64) {
        let now = self.leader_time(sim);
        let handshake = self.connection(conn).and_then(|c| c.handshake.take());
        let (Some(handshake), Some(control)) = (handshake, &mut self.control) else {
            return;
        };
        let node = handshake.hello().node;
        let (session, held) = handshake.finish(SimLink { conn }, false, now);
        count_unwanted(sim, &control.state, node, &held);
        let opening = held.opening_message(&control.state, node);
        sim.send_frame(conn, false, Frame::Down(Box::new(opening)));
        if let Some(link) = control.sessions.open(node, session) {
            control.close_replaced(sim, link);
        }
        for step in held.catch_up(&control.state, node) {
            self.catch_up(sim, node, &held, step);
        }
    }

    fn catch_up(&mut self, sim: &mut Sim, node: NodeId, held: &WorkerState, step: CatchUpStep) {
        let Some(control) = &self.control else {
            return;
        };
        let messages = match step {
            CatchUpStep::FinishedJobs(mut jobs) => {
                sim.sometimes("a job was over while its worker was away");
                jobs.retain(|job| self.session(node).is_some_and(|s| s.remove_job(*job)));
                jobs.into_iter().map(ToWorker::JobOver).collect::<Vec<_>>()
            }
            CatchUpStep::ActiveJobs(jobs) => {
                let messages = job_messages(&control.state, node, &jobs);
                for job in jobs {
                    self.send_job(sim, node, job);
                }
                messages
            }
            CatchUpStep::Instances if sim.has_instances => {
                held.instances.messages(&control.state, node)
            }
            // In other runs, the short outboxes have no capacity for the empty list of instances.
            CatchUpStep::Instances => return,
        };
        for message in messages {
            match message {
                ToWorker::Stop { .. } if sim.has_bug(Bug::CancelLost) => {}
                ToWorker::Apply(_) if sim.has_bug(Bug::OrdersNotRepeated) => {}
                _ => self.send_to_worker(sim, node, message),
            }
        }
    }
}

/// Returns the comparison if the worker has to be asked.
fn start_comparison(
    sim: &mut Sim,
    conn: u64,
    handshake: &mut Handshake,
    summary: Summary,
    items: Vec<SyncItem>,
) -> Option<Comparison> {
    let result = match compare(summary, items.iter().copied()) {
        SummaryMatch::Differs(_) if sim.has_bug(Bug::DifferenceMissed) => {
            SummaryMatch::Known(items.into_iter().collect())
        }
        result => result,
    };
    if let SummaryMatch::Known(known) = &result
        && known.iter().any(|item| matches!(item, SyncItem::Task(..)))
    {
        sim.sometimes("a worker came back with what it was thought to have");
    }
    let (question, comparison) = handshake.compared(result)?;
    sim.send_frame(conn, false, Frame::Down(Box::new(question)));
    Some(comparison)
}

fn count_report(sim: &mut Sim, command: &Command) {
    sim.sometimes(match command {
        Command::Job(JobCommand::Finished { .. }) => {
            "a worker came back without what it had started"
        }
        Command::Instance(InstanceCommand::Report { .. }) => {
            "an instance changed while its worker was away"
        }
        _ => return,
    });
}

fn count_unwanted(sim: &mut Sim, state: &State, node: NodeId, held: &WorkerState) {
    let jobs = state.desired_for(node).jobs;
    let runs = jobs.iter().flat_map(DesiredJob::runs);
    let wanted: Vec<_> = runs.map(|(task, _)| task).collect();
    if held.started.iter().any(|(task, _)| !wanted.contains(task)) {
        sim.sometimes("a worker came back with a superseded run");
    }
    if !held.instances.unwanted(state, node).is_empty() {
        sim.sometimes("a worker came back with an unwanted instance");
    }
}
