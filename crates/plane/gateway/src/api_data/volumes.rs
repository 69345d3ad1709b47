//! Handlers for `/volumes`. A managed volume is a directory on one node, which advertises it to the
//! cluster.

mod remove;
mod view;

use axum::body::Body;
use axum::http::Response;
use prism_api::VolumeCreate;
use prism_protocol::DataCall;
use prism_spec::NamedVolume;
use prism_state::{Command, NodeMisfit, State, Subject, VolumeCommand, VolumeRecord, VolumeState};
use prism_types::{Bytes, Name, NodeId, NodeState, Outcome, Reason, Rejection};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;

pub(crate) use remove::remove;
pub(crate) use view::{get, list};

/// How long a node may take to tell of a change.
const TOLD: std::time::Duration = std::time::Duration::from_secs(10);
/// Most of one namespace.
const VOLUMES_MAX: usize = 1_000;

/// The key, node and size of each available or lost volume.
pub(crate) fn managed(state: &State) -> impl Iterator<Item = (&str, NodeId, Bytes)> {
    let current = state
        .volumes()
        .filter(|it| it.state != VolumeState::Replaced);
    current.map(|it| (it.key.as_str(), it.node, it.size))
}

/// The node and size of an available volume.
pub(crate) fn find(state: &State, key: &str) -> Option<(NodeId, Bytes)> {
    let volume = state.volume(key).filter(|it| it.is_available())?;
    Some((volume.node, volume.size))
}

/// The copy that a request names. An old copy needs `node`, so that a repeated removal spares it.
pub(crate) fn select(state: &State, request: &ApiRequest, key: &str) -> ApiResult<VolumeRecord> {
    let found = match request.query.text("node") {
        Some(node) => state
            .volume_copies(key)
            .find(|it| it.node_name.as_str() == node || it.node.to_string() == node),
        None => state
            .volume_copies(key)
            .find(|it| it.is_lost())
            .or(state.volume(key)),
    };
    if let Some(volume) = found {
        return Ok(volume.clone());
    }
    let message = match state.volume_copies(key).next() {
        Some(copy) => format!(
            "there is no such copy of volume {0}; select the one on node {1} with --node {1}",
            copy.name(),
            copy.node_name
        ),
        None => format!(
            "namespace {} has no such persistent volume; a volume owned by a job or sandbox is removed with its owner",
            key.split('.').next().unwrap_or_default()
        ),
    };
    Err(ApiError::not_found(message))
}

pub(crate) fn refuse_lost(state: &State, key: &str) -> ApiResult<()> {
    state.lost_volume_message(key).map_or(Ok(()), |message| {
        Err(ApiError::new(Reason::Conflict, message))
    })
}

/// Why a node cannot get a new volume that takes the place of an earlier one.
pub(crate) fn replacement_misfit(state: &State, key: &str, node: NodeId) -> Option<NodeMisfit> {
    let old = state
        .volume_on(key, node)
        .filter(|it| it.state == VolumeState::Replaced)?;
    Some(NodeMisfit::old_copy(state.node(node)?.record(), old.name()))
}

/// Narrows `nodes` to the one on which users wait for a replacement of the volume, if there is one.
pub(crate) fn prefer_users_node(state: &State, key: &str, nodes: &mut Vec<NodeId>) {
    if let Some(node) = state
        .volume_replacement_node(key)
        .filter(|node| nodes.contains(node))
    {
        *nodes = vec![node];
    }
}

async fn set_removing(app: &App, node: NodeId, key: &str, removing: bool) -> ApiResult<()> {
    let copies = vec![(key.to_owned(), node)];
    let command = Command::Volume(VolumeCommand::SetRemoving { copies, removing });
    app.control.propose(command, None).await?;
    Ok(())
}

fn away() -> ApiError {
    ApiError::new(
        Reason::Lost,
        "the volume's node is not responding; try again when it reconnects: prismctl node ls",
    )
    .retryable()
}

/// Gives a volume a size or removes it, and waits until the state says so.
pub(crate) async fn change(
    app: &App,
    node: NodeId,
    key: &str,
    size: Option<Bytes>,
) -> ApiResult<()> {
    app.await_node(node).await;
    let call = size.map_or(DataCall::RemoveVolume(key.to_owned()), |size| {
        DataCall::CreateVolume(key.to_owned(), size)
    });
    let (mut changed, end) = (app.control.changed(), tokio::time::Instant::now() + TOLD);
    let service = app.control.node(node).ok_or_else(away)?;
    if size.is_none() {
        set_removing(app, node, key, true).await?;
    }
    if let Err(refusal) = service.call(call).await {
        if size.is_none()
            && refusal.outcome == Outcome::NotApplied
            && refusal.reason != Reason::NotFound
        {
            set_removing(app, node, key, false).await?;
        }
        return Err(refusal.into());
    }
    let reported = |s: &State| {
        s.volume_on(key, node)
            .filter(|it| it.is_present())
            .map(|it| it.size)
    };
    while app.control.read(reported).await != size {
        tokio::time::timeout_at(end, changed.changed())
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(|| {
                Rejection::unknown(
                    Reason::Lost,
                    "timed out waiting for the volume's node to confirm the change; see prismctl volume ls",
                )
            })?;
    }
    Ok(())
}

/// Of these nodes the one with most room, if that and the namespace's quota are enough; a cordoned one only if it is the only one.
pub(crate) fn place(
    state: &State,
    among: &[NodeId],
    namespace: &Name,
    more: u64,
) -> ApiResult<NodeId> {
    let own: Vec<u64> = state
        .volumes_in(namespace)
        .filter(|it| it.is_present())
        .map(|it| it.size.0)
        .collect();
    let quota = state
        .namespace(namespace)
        .and_then(|record| record.quota.disk);
    let vm_disks = quota.map_or(0, |_| state.vm_disk_bytes(namespace));
    let left = quota.map(|quota| quota.0.saturating_sub(vm_disks));
    if own.len() >= VOLUMES_MAX
        || left.is_some_and(|left| own.iter().sum::<u64>().saturating_add(more) > left)
    {
        return Err(ApiError::invalid(format!(
            "volumes: limit reached: namespace {namespace} has {} of at most {VOLUMES_MAX} volumes, totalling {}{}; list them with prismctl volume ls, and remove some with `volume rm`, or with `job rm` on the job that owns them",
            own.len(),
            Bytes(own.iter().sum()),
            quota.map_or(String::new(), |quota| match vm_disks {
                0 => format!(" of a quota of {quota}"),
                _ => format!(
                    " of a quota of {quota}, of which VMs use {}",
                    Bytes(vm_disks)
                ),
            })
        )));
    }
    let roomy = among
        .iter()
        .filter_map(|id| state.node(*id))
        .filter(|node| node.free().disk.0 >= more);
    // Work would wait for ever beside its volume on a cordoned node, so one that is away comes before that.
    let best = roomy
        .map(|node| {
            (
                !node.record().cordoned,
                node.record().state == NodeState::Healthy,
                node.free().disk,
                node.record().id,
            )
        })
        .max();
    match best {
        Some((false, ..)) if among.len() > 1 => Err(ApiError::new(
            Reason::WrongState,
            "volumes: all eligible nodes with enough free disk are cordoned or drained; try again after prismctl node uncordon",
        )
        .retryable()),
        Some((_, true, _, id)) => Ok(id),
        Some(_) => Err(away()),
        None => Err(ApiError::invalid(format!(
            "volumes: no eligible node has {} of disk free",
            Bytes(more)
        ))),
    }
}

async fn named(app: &App, request: &ApiRequest) -> ApiResult<(Name, String)> {
    let (namespace, name) = (
        app.namespace(request).await?,
        request
            .param("name")?
            .parse::<Name>()
            .map_err(|e| ApiError::invalid(e.to_string()))?,
    );
    let key = NamedVolume::key(&namespace, &name, None);
    Ok((namespace, key))
}

/// A new one that is kept would hide a folder that a node offers under its name.
pub(crate) async fn refuse_offered(app: &App, key: &str) -> ApiResult<()> {
    let Some(Ok(name)) = key.split_once('.').map(|(_, name)| name.parse::<Name>()) else {
        return Ok(());
    };
    let hides = |s: &State| {
        find(s, key).is_none()
            && s.nodes()
                .any(|node| node.record().offers.volumes.contains_key(&name))
    };
    match app.control.read(hides).await {
        true => Err(ApiError::new(
            Reason::Conflict,
            format!("volumes: a node already offers a directory as {name}; choose another name"),
        )),
        false => Ok(()),
    }
}

pub(crate) async fn put(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, key) = named(app, request).await?;
    let body = request.json_without::<VolumeCreate>(&[
        "name",
        "namespace",
        "owner",
        "used",
        "read_only",
        "state",
        "node_id",
        "users",
        "message",
    ])?;
    check(request, &namespace, &body)?;
    let _turn = app.volumes.lock().await;
    let mut among = app.control.read(permanent_nodes).await;
    among.retain(|id| {
        app.control
            .node(*id)
            .is_none_or(|node| node.supports_staging())
    });
    refuse_offered(app, &key).await?;
    let node = app
        .control
        .read(|s| choose_node(s, among, &namespace, &key, &body))
        .await?;
    app.on_node(request, Subject::Namespace(namespace), async {
        change(app, node, &key, Some(body.size))
            .await
            .map_err(|e| e.rejection)
    })
    .await?;
    let created = |s: &State| Some(view::view(s, s.volume_on(&key, node)?, &s.volume_users()));
    response::json(&app.control.read(created).await)
}

fn choose_node(
    state: &State,
    mut among: Vec<NodeId>,
    namespace: &Name,
    key: &str,
    body: &VolumeCreate,
) -> ApiResult<NodeId> {
    refuse_lost(state, key)?;
    if let Some(asked) = &body.node {
        let asked = state.find_node(asked)?.record().id;
        among.retain(|id| *id == asked);
    }
    let conflict = |why: String| Err(ApiError::new(Reason::Conflict, why));
    if let Some(known) = state.volume(key) {
        if !among.contains(&known.node) {
            return conflict(format!(
                "the volume is on node {} and stays there until it is removed",
                known.node_name
            ));
        }
        return place(
            state,
            &[known.node],
            namespace,
            body.size.0.saturating_sub(known.size.0),
        );
    }
    let misfit = among
        .first()
        .and_then(|id| replacement_misfit(state, key, *id));
    among.retain(|id| replacement_misfit(state, key, *id).is_none());
    if let Some(misfit) = misfit.filter(|_| among.is_empty()) {
        return conflict(format!("the node {misfit}"));
    }
    prefer_users_node(state, key, &mut among);
    place(state, &among, namespace, body.size.0)
}

/// Refuses what cannot be set as it was sent.
fn check(request: &ApiRequest, namespace: &Name, body: &VolumeCreate) -> ApiResult<()> {
    let sent: serde_json::Value = request.json()?;
    if sent["read_only"] == true
        || sent["namespace"]
            .as_str()
            .is_some_and(|said| said != namespace.as_str())
    {
        return Err(ApiError::invalid(
            "only size and node can be set here: pass the namespace as ?namespace=, and set read_only in the job or sandbox that mounts the volume",
        ));
    }
    if body.size < Bytes::mib(1) {
        return Err(ApiError::invalid(
            "size: expected at least 1Mi; a number without a unit is bytes",
        ));
    }
    Ok(())
}

/// The nodes that are not borrowed.
fn permanent_nodes(state: &prism_state::State) -> Vec<NodeId> {
    let all = state.nodes().map(|node| node.record().id);
    all.filter(|id| state.pool_of(*id).is_none()).collect()
}
