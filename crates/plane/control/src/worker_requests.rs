//! Serves workers' requests for secrets, images and files.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use prism_protocol::{
    ContentQuery, DataAnswer, DataCall, DataRequest, NodeCall, NodeError, NodeRpc, ToWorker,
};
use prism_types::NodeId;

use crate::Control;

/// Nodes that are asked for one content.
const ASKED_MAX: usize = 16;
/// Calls that [`Control::call_nodes`] has in flight.
const CONCURRENT_CALLS: usize = 64;

/// A node that is connected and takes [`DataCall`]s.
#[derive(Clone)]
pub struct DataNode {
    /// Which.
    pub id: NodeId,
    /// Whether it is a server's.
    pub is_server: bool,
    /// How it is reached.
    pub service: Arc<dyn NodeRpc>,
}

impl std::fmt::Debug for DataNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.id.fmt(f)
    }
}

impl Control {
    /// The nodes that may hold the cluster's data: this server's own, then the other servers', then
    /// workers. Borrowed nodes are left out.
    pub async fn data_nodes(&self) -> Vec<DataNode> {
        self.first_data_nodes(usize::MAX, None).await
    }

    /// The first `limit` of [`Self::data_nodes`], without visiting the rest. With an `image` digest,
    /// only nodes that report that image count.
    pub async fn first_data_nodes(&self, limit: usize, image: Option<&str>) -> Vec<DataNode> {
        self.select_data_nodes(None, limit, image).await
    }

    /// Like [`Self::first_data_nodes`], but starts with `preferred` if it is a data node.
    pub async fn data_nodes_preferring(
        &self,
        preferred: Option<NodeId>,
        limit: usize,
    ) -> Vec<DataNode> {
        self.select_data_nodes(preferred, limit, None).await
    }

    async fn select_data_nodes(
        &self,
        preferred: Option<NodeId>,
        limit: usize,
        image: Option<&str>,
    ) -> Vec<DataNode> {
        self.read(|state| {
            let sessions = self.sessions();
            let is_server = |id: NodeId| state.server(id).is_some_and(|server| !server.gone);
            let servers = || {
                state
                    .servers()
                    .filter_map(|s| sessions.get_key_value(&s.id))
            };
            let mut own = Vec::from_iter(servers().filter(|(_, s)| !s.is_remote));
            if own.is_empty() {
                // A standalone node has no server record.
                own.extend(sessions.iter().filter(|(_, s)| !s.is_remote));
            }
            let workers = sessions
                .iter()
                .filter(|(id, _)| !is_server(**id) && own.iter().all(|(own, _)| own != id));
            let ordered = own
                .iter()
                .copied()
                .chain(servers().filter(|(_, s)| s.is_remote))
                .chain(workers)
                .filter(|(id, _)| Some(**id) != preferred);
            let first = preferred.and_then(|id| sessions.get_key_value(&id));
            let usable = first.into_iter().chain(ordered).filter(|(id, s)| {
                let facts = &s.live.facts;
                s.link.service.supports_staging()
                    && !facts.borrowed
                    && state.pool_of(**id).is_none()
                    && image.is_none_or(|digest| facts.images.iter().any(|i| i.ends_with(digest)))
            });
            Vec::from_iter(usable.take(limit).map(|(id, s)| DataNode {
                id: *id,
                is_server: !s.is_remote || is_server(*id),
                service: s.link.service.clone(),
            }))
        })
        .await
    }

    /// Makes the calls whose nodes are connected, and returns the responses that arrive within `limit`.
    pub(crate) async fn call_nodes<C: NodeCall>(
        &self,
        calls: Vec<(NodeId, C)>,
        limit: Duration,
    ) -> Vec<(NodeId, Result<C::Response, NodeError>)> {
        let deadline = tokio::time::Instant::now() + limit;
        let (mut calls, mut answers) = (calls.into_iter(), Vec::new());
        let mut in_flight = FuturesUnordered::new();
        loop {
            while in_flight.len() < CONCURRENT_CALLS
                && let Some((id, call)) = calls.next()
            {
                if let Some(node) = self.node(id) {
                    in_flight.push(async move { (id, node.call(call).await) });
                }
            }
            match tokio::time::timeout_at(deadline, in_flight.next()).await {
                Ok(Some(answer)) => answers.push(answer),
                Ok(None) | Err(_) => return answers,
            }
        }
    }

    /// A server that is new, or was away, gets the folders of all jobs that may run again.
    pub(crate) async fn share_trees(&self, node: NodeId) {
        let holds = |s: &prism_state::State| {
            s.server(node)?;
            let mut jobs =
                Vec::from_iter(s.jobs().filter(|job| {
                    !job.spec().project.trees.is_empty() || job.spec().has_outputs()
                }));
            jobs.sort_by_key(|job| job.record().state.is_final());
            Some(Vec::from_iter(
                jobs.iter()
                    .map(|job| DataCall::hold(job.spec(), Some(job.id()))),
            ))
        };
        for call in self.read(holds).await.unwrap_or_default() {
            let Some(server) = self.node(node).filter(|server| server.supports_staging()) else {
                return;
            };
            let _its_tasks_say_so = server.call(call).await;
        }
    }

    /// Pins the files of a schedule's latest job on every server, so that they outlast a change of the schedule.
    pub(crate) fn hold_scheduled_run(&self, schedule: &prism_state::ScheduleRecord) {
        let Some(job) = schedule.runs.last().and_then(|run| run.job) else {
            return;
        };
        let control = self.clone();
        prism_spawn::task(async move {
            let hold = |s: &prism_state::State| {
                let spec = s.job(job)?.spec();
                (!spec.project.trees.is_empty() || spec.has_outputs())
                    .then(|| DataCall::hold(spec, Some(job)))
            };
            let Some(call) = control.read(hold).await else {
                return;
            };
            for node in control.data_nodes().await {
                if node.is_server
                    && let Err(error) = node.service.call(call.clone()).await
                {
                    tracing::warn!(%job, node = %node.id, %error, "could not pin a scheduled job's files");
                }
            }
        });
    }

    /// Nothing can read the own volumes of a completed job again, unless it is a sweep, which can be extended.
    pub(crate) async fn remove_scratch_volumes(&self, job: prism_types::JobId) {
        let own = |s: &prism_state::State| {
            let job = s.job(job).filter(|job| {
                job.record().state == prism_types::JobState::Completed
                    && job.spec().sweep().is_none()
            })?;
            let volumes = job
                .spec()
                .attached
                .volumes
                .iter()
                .filter(|volume| volume.size.is_some() && !volume.keep);
            let keys = Vec::from_iter(volumes.filter_map(|volume| volume.managed.clone()));
            let first = keys.first()?;
            Some((s.volume(first)?.node, keys))
        };
        if let Some((node, keys)) = self.read(own).await
            && let Some(node) = self.node(node)
        {
            prism_spawn::task(async move {
                for key in keys {
                    let _else_with_its_job = node.call(DataCall::RemoveVolume(key)).await;
                }
            });
        }
    }

    /// Answers beside the session, which goes on meanwhile.
    pub(crate) fn give(&self, node: NodeId, number: u64, want: DataRequest) {
        let Some(turn) = self
            .sessions()
            .get(&node)
            .map(|session| session.link.wants.clone().try_acquire_owned())
        else {
            return;
        };
        let Ok(turn) = turn else {
            return self.send_to_worker(
                node,
                ToWorker::Given(
                    number,
                    Err("the node has too many concurrent requests to the leader".to_owned()),
                ),
            );
        };
        let control = self.clone();
        prism_spawn::task(async move {
            let is_allowed = control.read(|s| control.may_request(s, node, &want)).await;
            let answer = match want {
                _ if !is_allowed => Err("this node is not allowed to make the request".to_owned()),
                DataRequest::SaveResults(part) => control.save_results(node, *part).await,
                DataRequest::Secret(owner, name) => control
                    .secret_for(node, owner, &name)
                    .await
                    .map(DataAnswer::bytes),
                DataRequest::Image(owner) => control
                    .pull_for(node, owner)
                    .await
                    .ok_or_else(|| "no other node can pull the image".to_owned()),
                DataRequest::Blobs(run, request) => Ok(DataAnswer::Blobs(
                    control.serve_blobs(node, run, request).await,
                )),
                DataRequest::Snapshot(instance, holder, part) => {
                    control.relay_snapshot(node, instance, holder, part).await
                }
                DataRequest::Content(scope, image, query) => {
                    let found = control.query_holders(node, &[], &scope, image, query).await;
                    found.map(|(_, answer)| answer)
                }
                DataRequest::Fetch(objects, history) => {
                    control.find_source(node, *objects, history).await
                }
            };
            drop(turn);
            control.send_to_worker(node, ToWorker::Given(number, answer));
        });
    }

    /// Those that ask registries for the others: a server, and a worker.
    pub async fn pullers(&self) -> Vec<DataNode> {
        let mut all = self.data_nodes().await;
        all.dedup_by_key(|node| node.is_server);
        all
    }

    async fn pull_for(&self, node: NodeId, owner: prism_types::Id) -> Option<DataAnswer> {
        let image = |s: &prism_state::State| {
            let of_job = s
                .job(prism_types::JobId(owner))
                .map(|job| &job.spec().image);
            of_job
                .or(s
                    .instance(prism_types::InstanceId(owner))
                    .map(|it| it.spec.image()))
                .cloned()
        };
        let prism_spec::ImageRef::Named(name) = self.read(image).await? else {
            return None;
        };
        for other in self.pullers().await.iter().filter(|other| other.id != node) {
            if let Ok(done) = other.service.call(DataCall::Pull(name.clone())).await {
                return Some(done);
            }
        }
        None
    }

    /// Returns the first node that can answer a query, and its response.
    pub(crate) async fn query_holders(
        &self,
        to: NodeId,
        excluded: &[NodeId],
        scope: &str,
        image: Option<String>,
        query: ContentQuery,
    ) -> Result<(NodeId, DataAnswer), String> {
        let mut tried = [&[to], excluded].concat();
        // The first holder usually answers. A node that has just pulled the image may not have reported it yet.
        let (image, all) = (image.as_deref(), ASKED_MAX + 1);
        for (limit, image) in [(1, image), (all, image), (all, None)] {
            for node in self.first_data_nodes(limit, image).await {
                if tried.len() >= all || tried.contains(&node.id) {
                    continue;
                }
                tried.push(node.id);
                let call = DataCall::Content(scope.to_owned(), query.clone());
                if let Ok(answer) = node.service.call(call).await {
                    return Ok((node.id, answer));
                }
            }
        }
        Err("no connected node has all of the files; resubmit the job, apply the workload again or upgrade the agent (with the HTTP API, upload them to /contents first)".to_owned())
    }
}
