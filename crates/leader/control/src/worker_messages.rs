//! Sends messages to workers once a decision is durable. Every session starts by reconciling with
//! the state, so lost messages are harmless and a slow worker is simply disconnected.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use prism_protocol::{AssignedTask, JobBundle, ToWorker};
use prism_spec::{FileSpec, JobSpec, Work};
use prism_state::{State, blob_key, decode_blob};
use prism_types::{Id, InstanceId, JobId, NodeId, TaskRef};
use tokio::sync::mpsc;

use crate::steps::Delivery;
use crate::steps::instance_resume::instance_orders;
use crate::{Control, results};

impl Control {
    /// Sends workers the messages that result from a commit.
    pub(crate) async fn deliver(&self, deliveries: Vec<(NodeId, Delivery)>) {
        for (node, delivery) in deliveries {
            match delivery {
                Delivery::Message(message) => self.send_to_worker(node, *message),
                Delivery::Assign { job, slots, tasks } => {
                    self.assign(node, job, slots, tasks).await
                }
                Delivery::InstanceUpdates(ids) => {
                    self.trace_instance_starts(node, &ids).await;
                    let updates = self.read(|s| instance_orders(s, &ids)).await;
                    self.send_to_worker(node, ToWorker::Apply(updates));
                }
            }
        }
    }

    /// Sends a message to a node's worker, if it has a session.
    pub(crate) fn send_to_worker(&self, node: NodeId, message: ToWorker) {
        let mut sessions = self.sessions();
        let Some(session) = sessions.get_mut(&node) else {
            return;
        };
        let Err(e) = session.link.outbox.try_send(message) else {
            return;
        };
        // A closed channel needs no warning: the worker has disconnected.
        if matches!(e, mpsc::error::TrySendError::Full(_)) {
            tracing::warn!(%node, "worker cannot keep up with its messages; restarting its session");
        }
        drop(sessions);
        self.end_session(node);
    }

    pub(crate) fn notify_job_finished(&self, job: JobId) {
        let nodes = self.sessions().forget_job(job);
        for node in nodes {
            self.send_to_worker(node, ToWorker::JobOver(job));
        }
    }

    async fn assign(&self, node: NodeId, job: JobId, slots: u32, mut tasks: Vec<AssignedTask>) {
        let Some(spec) = self.read(|s| s.job(job).map(|j| j.spec().clone())).await else {
            return;
        };
        if !tasks.is_empty() {
            self.trace_assignment(node, job);
        }
        if !self.send_job(node, job).await {
            return;
        }
        let aggregate = spec.sweep().and_then(|s| s.aggregate_index());
        let is_adaptive = spec.sweep().is_some_and(|s| s.is_adaptive());
        for task in &mut tasks {
            task.input = match aggregate == Some(task.index) {
                true => match results::aggregate_input(self, job).await {
                    Ok(input) => Some(Bytes::from(input)),
                    Err(e) => {
                        tracing::error!(%job, error = %e, "could not read the results for an aggregate; it runs without them");
                        None
                    }
                },
                false if is_adaptive => self.chosen_params(job, task.index).await,
                false => None,
            };
        }
        self.send_to_worker(
            node,
            ToWorker::Assign {
                job,
                lanes: slots,
                tasks,
            },
        );
    }

    async fn chosen_params(&self, job: JobId, index: u32) -> Option<Bytes> {
        let chosen_params = self.read(|s| s.job(job)?.chosen(index).cloned()).await?;
        serde_json::to_vec(&chosen_params).ok().map(Bytes::from)
    }

    /// Sends a job's spec and files to a node, once per session and again after the job is
    /// extended. Returns `false` if the node has no session.
    pub(crate) async fn send_job(&self, node: NodeId, job: JobId) -> bool {
        let Some(spec) = self.read(|s| s.job(job).map(|j| j.spec().clone())).await else {
            return false;
        };
        let revision = spec.revision();
        match self.sessions().get(&node) {
            None => return false,
            Some(session) if session.has_job(job, revision) => return true,
            Some(_) => {}
        }
        let mut blobs = Vec::new();
        for sha in file_digests(&spec) {
            match self.blob(&sha).await {
                Some(content) => blobs.push((sha, content)),
                None => {
                    tracing::error!(%job, sha, "a job file is missing from the store; its tasks will not receive it")
                }
            }
        }
        // Record and send under one lock, so that a job recorded in the session has always been sent already.
        let mut sessions = self.sessions();
        let Some(session) = sessions.get_mut(&node) else {
            return false;
        };
        if session.add_job(job, revision) {
            let bundle = ToWorker::Job(Box::new(JobBundle { job, spec, blobs }));
            if session.link.outbox.try_send(bundle).is_err() {
                // The worker cannot keep up, so restart its session.
                drop(sessions);
                self.end_session(node);
                return false;
            }
        }
        true
    }

    async fn blob(&self, sha: &str) -> Option<Bytes> {
        let item = self
            .store()
            .get(blob_key(sha).as_bytes(), None)
            .await
            .ok()??;
        decode_blob(&item.key, &item.value)
            .ok()
            .map(Bytes::copy_from_slice)
    }

    /// Sends a node the namespaces that own the logs it stores.
    pub(crate) async fn send_log_owners(&self, node: NodeId, ids: Vec<Id>) {
        let owner = |state: &State, id: Id| {
            let job = state.job(JobId(id)).map(|job| &job.spec().namespace);
            let instance = || Some(&state.instance(InstanceId(id))?.spec.namespace);
            let agent = || Some(&state.agents().agent(prism_types::AgentId(id))?.namespace);
            let build = || Some(&state.build(id).filter(|it| it.is_active())?.namespace);
            let workload = || Some(&state.workload(prism_types::WorkloadId(id))?.namespace);
            (
                id,
                job.or_else(instance)
                    .or_else(agent)
                    .or_else(workload)
                    .or_else(build)
                    .cloned(),
            )
        };
        let (mut ids, mut owners) = (ids.into_iter(), Vec::new());
        let scan = self.scan(|state, budget| {
            for id in ids.by_ref() {
                owners.push(owner(state, id));
                budget.count_record();
                if budget.is_spent() {
                    return ControlFlow::Continue(());
                }
            }
            ControlFlow::Break(())
        });
        scan.await;
        // A deposed leader may not know the newest jobs.
        if self.confirm().await.is_ok() {
            self.send_to_worker(node, ToWorker::LogOwners(owners));
        }
    }

    /// Acknowledges task outcomes to the worker.
    pub(crate) fn acknowledge(&self, node: NodeId, tasks: Vec<TaskRef>) {
        self.send_to_worker(node, ToWorker::Ack(tasks));
    }
}

/// Digests of all files of a job.
fn file_digests(spec: &JobSpec) -> BTreeSet<String> {
    let mut files: Vec<&FileSpec> = spec.files.iter().collect();
    if let Work::Sweep(sweep) = &spec.work {
        files.extend(sweep.runners.iter().flat_map(|r| &r.files));
        files.extend(sweep.aggregate.iter().flat_map(|a| &a.files));
    }
    files.into_iter().map(|f| f.sha256.clone()).collect()
}
