//! Sends the leader's messages to workers through the simulated network.

use prism_control::steps::Delivery;
use prism_control::steps::instance_resume::instance_orders;
use prism_protocol::{AssignedTask, JobBundle, ToWorker};
use prism_types::{JobId, NodeId, TaskRef, TaskState};

use crate::bugs::Bug;
use crate::net::Frame;
use crate::server::Server;
use crate::sim::{Sim, short_id, task_trace_id};

impl Server {
    pub(super) fn deliver(&mut self, sim: &mut Sim, deliveries: Vec<(NodeId, Delivery)>) {
        for (node, delivery) in deliveries {
            let Some(control) = &self.control else {
                return;
            };
            let message = match delivery {
                Delivery::Message(message) => *message,
                Delivery::InstanceUpdates(ids) => {
                    ToWorker::Apply(instance_orders(&control.state, &ids))
                }
                Delivery::Assign { job, slots, tasks } => {
                    if !self.send_job(sim, node, job) {
                        continue;
                    }
                    for &AssignedTask { index, attempt, .. } in &tasks {
                        let task = TaskRef {
                            job,
                            index,
                            attempt,
                        };
                        sim.note("control.assigns", [0, task_trace_id(task), 0]);
                    }
                    ToWorker::Assign {
                        job,
                        lanes: slots,
                        tasks,
                    }
                }
            };
            self.send_to_worker(sim, node, message);
        }
    }

    pub(super) fn acknowledge(&mut self, sim: &mut Sim, node: NodeId, tasks: Vec<TaskRef>) {
        if let Some(control) = &self.control {
            for task in &tasks {
                let job = control.state.job(task.job);
                let cell = job.and_then(|j| j.cell(task.index));
                let current = cell.filter(|c| c.attempt == task.attempt);
                if current.is_some_and(|c| c.state == TaskState::Completed) {
                    sim.truth.recorded.record_completion(*task);
                }
            }
        }
        self.send_to_worker(sim, node, ToWorker::Ack(tasks));
    }

    /// Sends a message to a node's worker, if it has a session. A full outbox ends the session.
    pub fn send_to_worker(&mut self, sim: &mut Sim, node: NodeId, message: ToWorker) {
        let Some(conn) = self.session(node).map(|s| s.link.conn) else {
            return;
        };
        let outbox_capacity = sim.setup.outbox;
        let full = sim
            .conns
            .get(&conn)
            .is_some_and(|c| c.at_worker.in_flight() >= outbox_capacity);
        if full {
            sim.sometimes("a worker did not keep up with its messages");
            if sim.has_bug(Bug::FullKeepsConnection) {
                if let Some(control) = &mut self.control {
                    control.sessions.close(node);
                }
                return;
            }
        }
        if full || !sim.send_frame(conn, false, Frame::Down(Box::new(message))) {
            self.on_hang_up(sim, conn);
        }
    }

    /// Sends a job's spec unless the worker has it. Returns false if the job or session is gone.
    pub(super) fn send_job(&mut self, sim: &mut Sim, node: NodeId, job: JobId) -> bool {
        let control = self.control.as_ref();
        let spec = control.and_then(|c| Some(c.state.job(job)?.spec().clone()));
        let (Some(spec), Some(session)) = (spec, self.session(node)) else {
            return false;
        };
        if session.add_job(job, spec.revision()) {
            let blobs = Vec::new();
            let bundle = Box::new(JobBundle { job, spec, blobs });
            self.send_to_worker(sim, node, ToWorker::Job(bundle));
        }
        true
    }

    pub(super) fn on_job_finished(&mut self, sim: &mut Sim, job: JobId) {
        sim.note("control.job_over", [u64::from(self.id), short_id(job), 0]);
        let Some(control) = &mut self.control else {
            return;
        };
        for node in control.sessions.forget_job(job) {
            self.send_to_worker(sim, node, ToWorker::JobOver(job));
        }
    }
}
