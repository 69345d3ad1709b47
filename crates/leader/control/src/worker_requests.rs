//! Serves workers' requests for secrets, images and files.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use prism_protocol::{
    ContentQuery, DataAnswer, DataCall, DataRequest, NodeCall, NodeError, NodeRpc, ToWorker,
};
use prism_state::{Job, JobFilter, ScanOrder};
use prism_types::{JobId, NodeId};

use crate::{Control, JobScan};

/// Maximum number of nodes queried for one content request.
const QUERIED_NODES_MAX: usize = 16;
/// Calls that [`Control::call_nodes`] has in flight.
const CONCURRENT_CALLS: usize = 64;

/// A node that is connected and takes [`DataCall`]s.
#[derive(Clone)]
pub struct DataNode {
    /// The node's ID.
    pub id: NodeId,
    /// Whether the node belongs to a server.
    pub is_server: bool,
    /// The node's RPC interface.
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

    /// The servers among [`Self::data_nodes`], without visiting every worker.
    pub async fn data_servers(&self) -> Vec<DataNode> {
        let mut nodes = self.servers_and_a_worker().await;
        nodes.retain(|node| node.is_server);
        nodes
    }

    async fn servers_and_a_worker(&self) -> Vec<DataNode> {
        // One more for a standalone node, which has no server record.
        let limit = self.read(|state| state.servers().count()).await + 2;
        self.first_data_nodes(limit, None).await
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
            let mut local = Vec::from_iter(servers().filter(|(_, s)| !s.is_remote));
            if local.is_empty() {
                // A standalone node has no server record.
                local.extend(sessions.iter().filter(|(_, s)| !s.is_remote));
            }
            let workers = sessions
                .iter()
                .filter(|(id, _)| !is_server(**id) && local.iter().all(|(local, _)| local != id));
            let ordered = local
                .iter()
                .copied()
                .chain(servers().filter(|(_, s)| s.is_remote))
                .chain(workers)
                .filter(|(id, _)| Some(**id) != preferred);
            let first = preferred.and_then(|id| sessions.get_key_value(&id));
            let usable = first.into_iter().chain(ordered).filter(|(id, s)| {
                let facts = &s.live.facts;
                !facts.borrowed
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
        let (mut calls, mut responses) = (calls.into_iter(), Vec::new());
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
                Ok(Some(response)) => responses.push(response),
                Ok(None) | Err(_) => return responses,
            }
        }
    }

    /// Replicates the files of all jobs that may run again to a new or returning server. Active jobs
    /// come first, and the others follow in batches, newest first.
    pub(crate) async fn share_trees(&self, node: NodeId) {
        let hold = |job: &Job| DataCall::hold(job.spec(), Some(job.id()));
        let active = |s: &prism_state::State| {
            s.server(node)?;
            let jobs = s
                .active_jobs()
                .filter(|job| !job.spec().project.trees.is_empty() || job.spec().has_outputs());
            Some(jobs.map(|job| (job.id(), hold(job))).unzip())
        };
        let active: Option<(BTreeSet<JobId>, Vec<DataCall>)> = self.read(active).await;
        let Some((active, mut calls)) = active else {
            return;
        };
        // The filter has no state, because a job may be retried before the scan reaches it.
        let filter = JobFilter {
            has_project_files: true,
            ..JobFilter::default()
        };
        let mut scan = JobScan::new(&filter, ScanOrder::Descending, None);
        let mut has_more = true;
        loop {
            for call in std::mem::take(&mut calls) {
                let Some(server) = self.node(node) else {
                    return;
                };
                // The job's tasks report any missing files.
                let _ = server.call(call).await;
            }
            if !has_more {
                return;
            }
            let batch = self.scan(|state, budget| {
                let flow = scan.page(state, budget, |job, budget| {
                    if !active.contains(&job.id) {
                        budget.count_record();
                        calls.extend(state.job(job.id).map(hold));
                    }
                    ControlFlow::Continue(())
                });
                match flow.is_continue() && calls.is_empty() {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(flow.is_continue()),
                }
            });
            has_more = batch.await;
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
            for node in control.data_servers().await {
                if let Err(error) = node.service.call(call.clone()).await {
                    tracing::warn!(%job, node = %node.id, %error, "could not pin a scheduled job's files");
                }
            }
        });
    }

    /// Removes a completed job's private volumes, which nothing can read again. Sweeps keep theirs,
    /// because they can be extended.
    pub(crate) async fn remove_scratch_volumes(&self, job: prism_types::JobId) {
        let find_volumes = |s: &prism_state::State| {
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
        if let Some((node, keys)) = self.read(find_volumes).await
            && let Some(node) = self.node(node)
        {
            prism_spawn::task(async move {
                for key in keys {
                    // On failure, the volume is removed with its job.
                    let _ = node.call(DataCall::RemoveVolume(key)).await;
                }
            });
        }
    }

    /// Serves a worker's request in a background task, so that its session is not blocked.
    pub(crate) fn serve_data_request(
        &self,
        node: NodeId,
        request_id: u64,
        data_request: DataRequest,
    ) {
        let Some(permit) = self
            .sessions()
            .get(&node)
            .map(|session| session.link.wants.clone().try_acquire_owned())
        else {
            return;
        };
        let Ok(permit) = permit else {
            return self.send_to_worker(
                node,
                ToWorker::Given(
                    request_id,
                    Err("the node has too many concurrent requests to the leader".to_owned()),
                ),
            );
        };
        let control = self.clone();
        prism_spawn::task(async move {
            if let Err(why) = control.authorize_request(node, &data_request).await {
                drop(permit);
                return control.send_to_worker(node, ToWorker::Given(request_id, Err(why)));
            }
            let response = match data_request {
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
                    found.map(|(_, response)| response)
                }
                DataRequest::Visitor(query) => Ok(DataAnswer::Visitor(Box::new(
                    control.check_visitor(*query).await,
                ))),
                DataRequest::ModelUsage(meters) => control
                    .receive_model_usage(node, &meters)
                    .await
                    .map(|receipt| DataAnswer::ModelUsage(Box::new(receipt)))
                    .map_err(|why| why.message),
                DataRequest::ModelCall(request) => control
                    .admit_model_call(node, &request)
                    .await
                    .map(DataAnswer::ModelCall)
                    .map_err(|why| why.message),
                DataRequest::JobInput(query) => Ok(control.serve_input(node, *query).await),
                DataRequest::Fetch(objects, history) => {
                    control.find_source(node, *objects, history).await
                }
            };
            drop(permit);
            control.send_to_worker(node, ToWorker::Given(request_id, response));
        });
    }

    /// Returns one server and one worker that pull images from registries for other nodes.
    pub async fn pullers(&self) -> Vec<DataNode> {
        let mut nodes = self.servers_and_a_worker().await;
        nodes.dedup_by_key(|node| node.is_server);
        nodes
    }

    async fn pull_for(&self, node: NodeId, owner: prism_types::Id) -> Option<DataAnswer> {
        let image = |s: &prism_state::State| {
            let job_image = s
                .job(prism_types::JobId(owner))
                .map(|job| &job.spec().image);
            job_image
                .or(s
                    .instance(prism_types::InstanceId(owner))
                    .map(|it| it.spec.image()))
                .cloned()
        };
        let prism_spec::ImageRef::Named(name) = self.read(image).await? else {
            return None;
        };
        for other in self.pullers().await.iter().filter(|other| other.id != node) {
            if let Ok(response) = other.service.call(DataCall::Pull(name.clone())).await {
                return Some(response);
            }
        }
        None
    }

    /// Returns the first node that can answer a query, and its response.
    pub(crate) async fn query_holders(
        &self,
        requester: NodeId,
        excluded: &[NodeId],
        scope: &str,
        image: Option<String>,
        query: ContentQuery,
    ) -> Result<(NodeId, DataAnswer), String> {
        let mut tried = [&[requester], excluded].concat();
        let holders = match &image {
            Some(digest) => self.image_holders(digest).await,
            None => Vec::new(),
        };
        for &id in &holders {
            if let Some(node) = self.node(id).filter(|_| !tried.contains(&id)) {
                tried.push(id);
                let call = DataCall::Content(scope.to_owned(), query.clone());
                if let Ok(response) = node.call(call).await {
                    return Ok((id, response));
                }
            }
        }
        // The first holder usually answers. A node that has just pulled the image may not have reported it yet.
        let (image, tried_max) = (image.as_deref(), QUERIED_NODES_MAX + 1);
        for (limit, image) in [(1, image), (tried_max, image), (tried_max, None)] {
            for node in self.first_data_nodes(limit, image).await {
                if tried.len() >= tried_max || tried.contains(&node.id) {
                    continue;
                }
                tried.push(node.id);
                let call = DataCall::Content(scope.to_owned(), query.clone());
                if let Ok(response) = node.service.call(call).await {
                    return Ok((node.id, response));
                }
            }
        }
        if !holders.is_empty() {
            return Err(crate::built_images::UNAVAILABLE.to_owned());
        }
        Err("no connected node has all of the files; resubmit the job, apply the workload again or upgrade the agent (with the HTTP API, upload them to /contents first)".to_owned())
    }
}
