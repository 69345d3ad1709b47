//! Snapshot handlers. A snapshot is stored on the node that took it and in that node's bucket, and
//! belongs to its sandbox's namespace.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::SnapshotView;
use prism_control::{LocatedSnapshot, snapshot_namespace, snapshots_of};
use prism_protocol::{NodeRpc, Snapshot, SnapshotCall, SnapshotOrigin, rpc};
use prism_spec::{ImageRef, SandboxSpec};
use prism_state::{InstanceRecord, KnownSnapshot, RemovedRecord, State, Subject, Visibility};
use prism_types::{Bytes, FailureCause, InstanceState, Name, NodeId, NodeState, Reason};

use crate::api_instances::sandboxes::{self, place};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response, workload_lookup};

/// What an archive may have for a file beside its content.
const ENTRY: u64 = 2048;

/// A node that has stopped responding must not hold up its own removal.
const PREVIEW_WAIT: std::time::Duration = std::time::Duration::from_secs(3);

/// A snapshot, and where it is.
struct FoundSnapshot {
    view: SnapshotView,
    origin: Option<SnapshotOrigin>,
    node: (NodeId, Arc<dyn NodeRpc>),
}

fn view(state: &State, node: Option<NodeId>, snapshot: Snapshot) -> SnapshotView {
    let namespace = snapshot_namespace(state, &snapshot).map(|n| n.name.to_string());
    let Snapshot { info, origin } = snapshot;
    SnapshotView {
        id: info.id,
        sandbox: info.sandbox,
        bytes: info.bytes,
        files: info.files,
        created: info.created,
        memory: origin
            .as_ref()
            .is_some_and(|origin| origin.memory.is_some()),
        name: origin
            .and_then(|origin| origin.name)
            .map(|name| name.to_string()),
        namespace,
        node: node
            .and_then(|id| state.node(id))
            .map(|n| n.record().name.to_string()),
    }
}

/// All that are there for whoever asks, oldest first, and how many nodes did not say.
async fn seen(app: &App, request: &ApiRequest) -> (Vec<FoundSnapshot>, usize) {
    let ((all, silent), visibility) = (app.control.snapshots(None).await, request.visibility());
    let seen = |state: &State| -> Vec<FoundSnapshot> {
        let sees = |at: &LocatedSnapshot| {
            let namespace = snapshot_namespace(state, &at.snapshot);
            visibility.allowed.is_none()
                || namespace.is_some_and(|n| visibility.can_access(&n.name))
        };
        let found = |at: LocatedSnapshot| FoundSnapshot {
            origin: at.snapshot.origin.clone(),
            view: view(state, (!at.from_bucket).then_some(at.node_id), at.snapshot),
            node: (at.node_id, at.node),
        };
        all.into_iter().filter(sees).map(found).collect()
    };
    let mut found = app.control.read(seen).await;
    found.sort_by(|a, b| a.view.id.cmp(&b.view.id));
    (found, silent)
}

async fn offline(app: &App) -> usize {
    let count = |s: &State| {
        s.nodes()
            .filter(|n| n.record().state == NodeState::Offline)
            .count()
    };
    app.control.read(count).await
}

fn is_called(view: &SnapshotView, name: &str, within: Option<&str>) -> bool {
    view.name.as_deref() == Some(name) && (within.is_none() || view.namespace.as_deref() == within)
}

async fn find(
    app: &App,
    request: &ApiRequest,
    text: &str,
    within: Option<&str>,
) -> ApiResult<FoundSnapshot> {
    let (mut all, silent) = seen(app, request).await;
    let elsewhere = all.iter().rfind(|s| is_called(&s.view, text, None));
    let elsewhere = elsewhere.and_then(|s| Some((s.view.id.clone(), s.view.namespace.clone()?)));
    all.retain(|s| s.view.id == text || is_called(&s.view, text, within));
    let shown: String = text.chars().take(80).collect();
    let offline = offline(app).await;
    let visibility = Visibility {
        within: within.and_then(|name| name.parse().ok()),
        ..request.visibility()
    };
    let removed = |s: &State| {
        s.find_removed("snapshot", text, &visibility)
            .map(RemovedRecord::rejection)
    };
    // A silent node may have a newer one of the name.
    if all.is_empty()
        && (silent == 0 || text.parse::<prism_types::Id>().is_ok())
        && let Some(why) = app.control.read(removed).await
    {
        return Err(ApiError::from(why).detail("field", "snapshot"));
    }
    let refusal = match (all.pop(), all.pop()) {
        (Some(one), None) => return Ok(one),
        (Some(one), Some(other)) => ApiError::new(Reason::Conflict, format!("snapshots {} and {} are both named {shown:?}: use an id instead", one.view.id, other.view.id)),
        (None, _) if silent > 0 && silent <= offline => ApiError::not_found(format!("no online node has a snapshot {shown:?}; it may be on a node that is offline, see prismctl node ls")).retryable(),
        (None, _) if silent > 0 => ApiError::new(
            Reason::Lost,
            format!("snapshot {shown:?} was not found, and {silent} nodes or buckets that may have it did not respond; nothing was changed, try again when they reconnect: prismctl node ls"),
        ).retryable(),
        (None, _) => ApiError::not_found(match within.zip(elsewhere) {
            Some((here, (id, there))) => format!("there is no snapshot {shown:?} in the namespace {here}; {there} has one: {id}"),
            None => format!("there is no snapshot {shown:?} visible to this token"),
        }),
    };
    Err(refusal.detail("field", "snapshot"))
}

/// Puts the id and the image of its snapshot into a spec, and answers the node that it must start on if there is a choice, and its bytes.
pub(crate) async fn resolve(
    app: &App,
    request: &ApiRequest,
    spec: &mut SandboxSpec,
) -> ApiResult<(Option<NodeId>, u64)> {
    let Some(text) = &spec.snapshot else {
        return Ok((None, 0));
    };
    let found = find(app, request, text, Some(spec.namespace.as_str())).await?;
    crate::api_instances::snapshot_settings::inherit(spec, &request.body, found.origin.as_ref())?;
    let (room, size) = (spec.resources.disk, found.view.bytes);
    if !found.view.memory && room.0 > 0 && size > room.0.saturating_add(found.view.files * ENTRY) {
        let size = Bytes(size.next_multiple_of(1 << 20));
        let why = format!("resources.disk: {room} is less than the snapshot size of {size}");
        return Err(ApiError::invalid(why).detail("field", "resources.disk"));
    }
    spec.snapshot = Some(found.view.id);
    if !spec.cold_boot
        && let Some(memory) = found.origin.and_then(|origin| origin.memory)
    {
        if app.control.node(memory.node).is_none() {
            let why = "the node with the snapshot's memory is not connected; set `cold_boot` (--cold-boot) to start from its files alone";
            return Err(ApiError::new(Reason::WrongState, why).detail("field", "snapshot"));
        }
        return Ok((Some(memory.node), size));
    }
    let only_in_bucket = found.view.node.is_none();
    let needs_node = |s: &State| {
        let mut records = s.nodes().map(|node| node.record());
        let runs_anywhere = only_in_bucket
            && records.all(|node| node.offers.bucket.is_some() || node.state == NodeState::Offline);
        s.nodes().nth(1).is_some()
            && !runs_anywhere
            && (only_in_bucket || !may_leave(s, found.node.0, &spec.image))
    };
    let is_pinned = app.control.read(needs_node).await;
    Ok((is_pinned.then_some(found.node.0), size))
}

/// Whether the scheduler may choose any node, which then fetches the snapshot from `holder`.
fn may_leave(state: &State, holder: NodeId, image: &ImageRef) -> bool {
    let Some(holder) = state.node(holder).map(|node| node.record()) else {
        return false;
    };
    // Nodes of older releases cannot transfer snapshots.
    let are_compatible = state.nodes().map(|node| node.record()).all(|node| {
        node.state == NodeState::Offline
            || prism_state::DataFormat::from_reported(node.facts.data_format)
                >= prism_state::DataFormat::Named
                && node.facts.arch == holder.facts.arch
    });
    // Another node may have loaded a different image under the same name.
    let is_loaded = *image != ImageRef::Host && image.digest().is_none();
    are_compatible && (!is_loaded || holder.cordoned)
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let place = place(app, request, true).await?;
    let its = snapshots_of(&*place.node)
        .await?
        .into_iter()
        .filter(|s| s.info.sandbox == place.id);
    let mut views: Vec<SnapshotView> = app
        .control
        .read(|state| its.map(|s| view(state, Some(place.on), s)).collect())
        .await;
    views.sort_by(|a, b| a.id.cmp(&b.id));
    response::json(&list::paginate(request, views, "p", |s| s.id.clone())?)
}

pub(crate) async fn list_all(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let within = request.query.text("namespace");
    let (all, silent) = seen(app, request).await;
    if silent > offline(app).await {
        let why = "the bucket or an online node did not report its snapshots; try again, or see prismctl node ls";
        return Err(ApiError::new(Reason::Lost, why).retryable());
    }
    let views = all.into_iter().map(|found| found.view);
    let views = views.filter(|s| within.is_none() || s.namespace.as_deref() == within);
    response::json(&list::paginate(
        request,
        views.collect(),
        "p",
        |s: &SnapshotView| s.id.clone(),
    )?)
}

/// The sandboxes that are yet to start from a snapshot, with its id.
fn waiting(state: &State) -> impl Iterator<Item = (&InstanceRecord, &str)> {
    let is_coming = |s: &&InstanceRecord| {
        matches!(s.state, InstanceState::Pending | InstanceState::Starting) && s.started.is_none()
    };
    let coming = state.sandboxes().filter(is_coming);
    coming.filter_map(|s| Some((s, s.spec.snapshot()?)))
}

fn none_waits(state: &State, is_to_go: impl Fn(&str) -> bool) -> ApiResult<()> {
    let Some((twin, snapshot)) = waiting(state).find(|(_, id)| is_to_go(id)) else {
        return Ok(());
    };
    let why = format!(
        "sandbox {} is waiting to start from snapshot {snapshot}; wait until it is running, or remove the sandbox",
        twin.id
    );
    Err(ApiError::new(Reason::Conflict, why))
}

/// Refuses the removal of a namespace from one of whose snapshots a sandbox of another is yet to start.
pub(crate) async fn may_go_with(
    app: &App,
    request: &ApiRequest,
    namespace: &Name,
) -> ApiResult<()> {
    let elsewhere = |s: &State| waiting(s).any(|(twin, _)| twin.spec.namespace != *namespace);
    if !app.control.read(elsewhere).await {
        return Ok(());
    }
    let (mut its, _) = seen(app, request).await;
    its.retain(|found| found.view.namespace.as_deref() == Some(namespace.as_str()));
    let is_its = |id: &str| its.iter().any(|found| found.view.id == id);
    app.control.read(|state| none_waits(state, is_its)).await
}

pub(crate) async fn delete(app: Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let (app, request) = (&app, &request);
    let found = find(
        app,
        request,
        request.param("id")?,
        request.query.text("namespace"),
    )
    .await?;
    request.check_namespace(
        &found.view.id,
        found.view.namespace.as_deref().unwrap_or("default"),
    )?;
    let is_it = |id: &str| id == found.view.id;
    app.control.read(|state| none_waits(state, is_it)).await?;
    let work = found
        .node
        .1
        .call(SnapshotCall::Remove(found.view.id.clone()));
    let whose = found
        .view
        .namespace
        .as_ref()
        .and_then(|name| name.parse().ok());
    let has_sandbox = app
        .control
        .read(|s| s.sandbox(found.view.sandbox).is_some())
        .await;
    // The audit event is the namespace's also when the sandbox is forgotten.
    let subject = whose.filter(|_| !has_sandbox).map(Subject::Namespace);
    let subject = subject.unwrap_or(Subject::Sandbox(found.view.sandbox));
    for snapshot in app.on_node(request, subject, work).await? {
        let who = request
            .caller
            .as_ref()
            .map_or("request", |caller| &caller.name);
        app.control
            .record_snapshot_removal(&snapshot, format!("by {who}"))
            .await?;
    }
    // A listing removes the copies on other nodes.
    let control = app.control.clone();
    prism_spawn::task(async move { control.snapshots(None).await });
    app.control.update_snapshot_usage().await?;
    response::json(&found.view)
}

async fn take(
    app: &App,
    place: &workload_lookup::LocatedInstance,
    name: Option<Name>,
    with_memory: bool,
) -> Result<Vec<Snapshot>, prism_protocol::NodeError> {
    app.control.enable_snapshot_bucket(&*place.node).await;
    let call = match name {
        _ if with_memory => SnapshotCall::TakeMemory(place.id, name),
        Some(_) => SnapshotCall::Take(place.id, name),
        // Older nodes have only this call.
        None => {
            let info = place.node.call(rpc::Snapshot { sandbox: place.id }).await?;
            return Ok(vec![Snapshot { info, origin: None }]);
        }
    };
    place.node.call(call).await
}

pub(crate) async fn create(app: Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let app = &app;
    let name = request
        .query
        .text("name")
        .map(str::parse::<Name>)
        .transpose();
    let name = name.map_err(|why| {
        ApiError::invalid(format!("query parameter name: {why}")).detail("field", "name")
    })?;
    let sandbox = sandboxes::with_files(app, &request).await?;
    let place = sandboxes::place_of(app, sandbox.id, sandbox.is_kept()).await?;
    let work = take(app, &place, name.clone(), request.query.flag("memory"));
    // Under a disk quota, several at once would count each other, and all be refused.
    let namespace = &sandbox.spec.namespace;
    let has_quota = |s: &State| {
        s.namespace(namespace)
            .is_some_and(|n| n.quota.disk.is_some())
    };
    let _alone = match app.control.read(has_quota).await {
        true => Some(app.locks.turn(format!("snapshots {namespace}")).await),
        false => None,
    };
    // The name is taken only once the snapshot is there.
    let _turn = match &name {
        Some(name) => Some(app.locks.turn(format!("snapshot {namespace} {name}")).await),
        None => None,
    };
    if let Some(name) = &name
        && seen(app, &request)
            .await
            .0
            .iter()
            .any(|s| is_called(&s.view, name.as_str(), Some(namespace.as_str())))
    {
        return Err(ApiError::new(
            Reason::Conflict,
            format!(
                "snapshot {name} already exists; use another name, or remove it: prismctl sandbox snapshot rm {name}"
            ),
        ));
    }
    let taken = app
        .on_node(&request, Subject::Sandbox(place.id), work)
        .await?
        .pop();
    let taken = taken
        .ok_or_else(|| ApiError::new(Reason::Internal, "the node did not return the snapshot"))?;
    within_quota(app, namespace, &*place.node, &taken).await?;
    if taken.info.upload_failed {
        request.effect.warn("the upload to the bucket failed, so the snapshot is only on its node; the node logs the cause and retries every minute");
    }
    response::json(
        &app.control
            .read(|state| view(state, Some(place.on), taken))
            .await,
    )
}

/// Counts a new snapshot, whose size is known only now, and removes it again if its namespace has no room for it.
async fn within_quota(
    app: &App,
    name: &Name,
    node: &dyn NodeRpc,
    taken: &Snapshot,
) -> ApiResult<()> {
    app.control.update_snapshot_usage().await?;
    let beyond = |s: &State| {
        let used = s.usage(name).resources.disk;
        Some((
            used,
            s.namespace(name)?.quota.disk.filter(|all| used > *all)?,
        ))
    };
    let Some((used, all)) = app.control.read(beyond).await else {
        return Ok(());
    };
    node.call(SnapshotCall::Remove(taken.info.id.clone()))
        .await?;
    app.control.update_snapshot_usage().await?;
    let [size, used] =
        [taken.info.bytes, used.0.saturating_sub(taken.info.bytes)].map(|n| n.div_ceil(1 << 20));
    Err(ApiError::new(
        Reason::Conflict,
        format!(
            "quota of namespace {name}: disk {used}Mi of {all} in use, and the snapshot takes {size}Mi; remove sandboxes or snapshots"
        ),
    ).with_cause(FailureCause::QuotaExceeded))
}

fn known(view: SnapshotView, node: NodeId) -> KnownSnapshot {
    KnownSnapshot {
        name: view.name.unwrap_or(view.id),
        namespace: view.namespace.and_then(|name| name.parse().ok()),
        node: view.node.map(|_| node),
    }
}

/// The caller's snapshots on the nodes that respond.
pub(crate) async fn all_known(app: &App, request: &ApiRequest) -> Vec<KnownSnapshot> {
    seen(app, request)
        .await
        .0
        .into_iter()
        .map(|it| known(it.view, it.node.0))
        .collect()
}

/// The snapshot that the request names.
pub(crate) async fn find_known(app: &App, request: &ApiRequest) -> ApiResult<KnownSnapshot> {
    let (text, within) = (request.param("id")?, request.query.text("namespace"));
    find(app, request, text, within)
        .await
        .map(|it| known(it.view, it.node.0))
}

/// The snapshots on one node. `None` if it does not respond.
pub(crate) async fn known_on(app: &App, id: NodeId) -> Option<Vec<KnownSnapshot>> {
    let node = app.control.node(id)?;
    let listed = tokio::time::timeout(PREVIEW_WAIT, snapshots_of(&*node)).await;
    let all = listed.ok()?.ok()?.into_iter();
    let read = |s: &State| Vec::from_iter(all.map(|it| known(view(s, Some(id), it), id)));
    Some(app.control.read(read).await)
}
