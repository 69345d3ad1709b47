//! Serves borrowed workers: limits what they may request, stores their results on the servers and
//! records their departure.

use std::time::Duration;

use prism_protocol::{
    DataAnswer, DataCall, DataRequest, Hello, ObjectSet, RelayedUpload, ToWorker, UploadPart,
};
use prism_spec::{ImageRef, InstanceSpec};
use prism_state::{Command, PoolCommand, State};
use prism_types::{InstanceId, JobId, Name, NodeId, NodeState, Reason, Rejection};

use crate::Control;
use crate::replication::ServerQuorum;

/// How long a server may take to store one part. The last part includes hashing the largest file.
const STORE_WAIT: Duration = Duration::from_secs(240);
const REASON_CHARS: usize = 200;

/// Checks that a node runs with `--borrowed` if and only if it belongs to a pool.
pub(crate) fn check_mode(state: &State, hello: &Hello) -> Result<(), String> {
    let name = &hello.name;
    match (state.pool_of(hello.node), hello.facts.borrowed) {
        (Some(pool), false) => Err(format!(
            "node {name} belongs to pool {pool}, so it must be started with --borrowed"
        )),
        (None, true) => Err(format!(
            "node {name} did not join with a pool's token; start it without --borrowed"
        )),
        _ => Ok(()),
    }
}

/// The specs of the active instances on a node.
pub(crate) fn instances_on(state: &State, node: NodeId) -> impl Iterator<Item = &InstanceSpec> {
    let instances = state
        .node(node)
        .into_iter()
        .flat_map(|it| state.instances_on(it));
    instances.map(|it| &*it.spec)
}

impl Control {
    pub(crate) fn jobs_sent_to(&self, state: &State, node: NodeId) -> Vec<JobId> {
        let mut jobs: Vec<JobId> = state
            .node(node)
            .iter()
            .flat_map(|node| node.slots().keys().copied())
            .collect();
        jobs.extend(
            self.sessions()
                .get(&node)
                .iter()
                .flat_map(|session| session.jobs.keys()),
        );
        jobs
    }

    /// Whether a node may make a request. A borrowed node gets only the inputs of work sent to it.
    pub(crate) fn may_request(&self, state: &State, node: NodeId, request: &DataRequest) -> bool {
        // A removed node's session can outlast its record by a moment.
        if state.node(node).is_none() {
            return false;
        }
        if state.pool_of(node).is_none() {
            return !matches!(request, DataRequest::SaveResults(_));
        }
        let jobs = self.jobs_sent_to(state, node);
        let any_work = |test: &dyn Fn(&Name, &ImageRef) -> bool| {
            jobs.iter()
                .filter_map(|id| state.job(*id))
                .any(|job| test(&job.spec().namespace, &job.spec().image))
                || instances_on(state, node).any(|spec| test(&spec.namespace, spec.image()))
        };
        let may_read = |scope: &str, image: Option<&str>| match image {
            None => any_work(&|namespace, _| namespace.as_str() == scope),
            // Images have a scope of their own, whose name no namespace can have.
            Some(digest) => {
                scope.parse::<Name>().is_err()
                    && any_work(&|_, image| image.digest() == Some(digest))
            }
        };
        match request {
            // Their handlers check the placement.
            DataRequest::Secret(..) | DataRequest::SaveResults(_) => true,
            DataRequest::Image(owner) => {
                jobs.contains(&JobId(*owner))
                    || state
                        .node(node)
                        .is_some_and(|it| it.instances().contains(&InstanceId(*owner)))
            }
            DataRequest::Content(scope, image, _) => may_read(scope, image.as_deref()),
            DataRequest::Fetch(objects, _) => match &**objects {
                ObjectSet::Content(scope, image, _) => may_read(scope, image.as_deref()),
                ObjectSet::Snapshot(..) | ObjectSet::Blobs(..) | ObjectSet::ContentOn(..) => false,
            },
            DataRequest::Blobs(..)
            | DataRequest::Snapshot(..)
            | DataRequest::JobInput(_)
            | DataRequest::Visitor(_)
            | DataRequest::ModelUsage(_)
            | DataRequest::ModelCall(_) => false,
        }
    }

    /// Sends a part to every connected server, and succeeds if a quorum of servers stores it. A
    /// server accepts the last part only if it has all the others.
    pub(crate) async fn save_results(
        &self,
        from: NodeId,
        mut part: UploadPart,
    ) -> Result<DataAnswer, String> {
        let job = part.job;
        self.read(|s| {
            part.attempts.retain(|files| {
                let view = s
                    .task(job, files.task.index)
                    .filter(|_| files.task.job == job);
                view.is_some_and(|view| {
                    view.node == Some(from) && view.attempt == files.task.attempt
                })
            });
        })
        .await;
        if part.attempts.is_empty() {
            // A deposed leader may lack the placement, and the next leader would accept the outcome.
            self.confirm().await.map_err(|why| why.message)?;
            return Ok(DataAnswer::Done);
        }
        let call = DataCall::StoreResults(Box::new(RelayedUpload { from, part }));
        let servers = self.data_servers().await.into_iter();
        let calls = Vec::from_iter(servers.map(|server| (server.id, call.clone())));
        let answers = self.call_nodes(calls, STORE_WAIT).await;
        let stored = answers.iter().filter(|(_, answer)| answer.is_ok()).count();
        let required = self.read(ServerQuorum::of).await.required();
        if stored >= required {
            return Ok(DataAnswer::Done);
        }
        let error = answers.into_iter().find_map(|(_, answer)| answer.err());
        let why = error.map_or_else(|| "no response".to_owned(), |error| error.message);
        tracing::warn!(%job, node = %from, why, "could not store a borrowed node's logs and outputs");
        Err(format!(
            "{stored} of the {required} required servers stored the files: {why}"
        ))
    }

    /// Assigns no more work to a worker that is stopping its tasks.
    pub(crate) fn on_stopping(&self, node: NodeId) {
        if let Some(session) = self.sessions().get_mut(&node) {
            session.is_stopping = true;
        }
    }

    /// Notifies a borrowed worker that it is no longer a member. Its next heartbeat ends the session.
    pub(crate) fn dismiss_if_borrowed(&self, node: NodeId) {
        let is_borrowed = self
            .sessions()
            .get(&node)
            .is_some_and(|s| s.live.facts.borrowed);
        if is_borrowed {
            self.send_to_worker(node, ToWorker::Left);
        }
    }

    /// Records a departure and confirms it to the worker.
    pub(crate) async fn on_leaving(&self, node: NodeId, reason: &str) -> Result<(), Rejection> {
        let printable = reason.chars().filter(|c| !c.is_control());
        let reason = printable.take(REASON_CHARS).collect();
        match self
            .propose(Command::Pool(PoolCommand::Leaving { node, reason }), None)
            .await
        {
            // The pool may have removed the machine first.
            Err(why) if why.reason != Reason::NotFound => return Err(why),
            _ => {}
        }
        // A node with replicas is being drained. The pool dismisses it once they are replaced.
        let is_serving = |it: &prism_state::Node| {
            it.record().state != NodeState::Offline && !it.instances().is_empty()
        };
        if !self.read(|s| s.node(node).is_some_and(is_serving)).await {
            self.send_to_worker(node, ToWorker::Left);
        }
        Ok(())
    }
}
