//! Handlers for `/volumes`. A managed volume is a directory on one node, which advertises it to the
//! cluster.

use axum::body::Body;
use axum::http::Response;
use prism_api::{VolumeCreate, VolumeView};
use prism_protocol::DataCall;
use prism_spec::{Attachments, NamedVolume};
use prism_state::{State, Subject};
use prism_types::{Bytes, Name, NodeId, NodeState, Reason, Rejection, VolumeAccess};

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::{answer, list};

/// How long a node may take to tell of a change.
const TOLD: std::time::Duration = std::time::Duration::from_secs(10);
/// Most of one namespace.
const VOLUMES_MAX: usize = 1_000;

/// Each managed one: its key, node and size.
pub(crate) fn managed(state: &State) -> impl Iterator<Item = (&str, NodeId, Bytes)> {
    state.nodes().map(|node| node.record()).flat_map(|node| {
        let volumes = node.offers.managed_volumes.iter();
        volumes.map(move |(key, size)| (key.as_str(), node.id, *size))
    })
}

pub(crate) fn find(state: &State, key: &str) -> Option<(NodeId, Bytes)> {
    managed(state)
        .find(|(own, ..)| *own == key)
        .map(|(_, node, size)| (node, size))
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
    app.control.node(node).ok_or_else(away)?.data(call).await?;
    // A slot that has moved leaves image volumes with the same key on several nodes.
    let reported = |s: &State| {
        s.node(node)?
            .record()
            .offers
            .managed_volumes
            .get(key)
            .copied()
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
    let own: Vec<u64> = managed(state)
        .filter(|(key, ..)| key.split('.').next() == Some(namespace.as_str()))
        .map(|(.., size)| size.0)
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

/// Each with the key of a managed one.
fn views(state: &State) -> Vec<(String, VolumeView)> {
    let mut all = Vec::new();
    for node in state.nodes().map(|node| node.record()) {
        for (key, size) in &node.offers.managed_volumes {
            let mut parts = key.split('.').map(str::to_owned);
            let view = VolumeView {
                namespace: parts.next(),
                name: parts.next().unwrap_or_default(),
                owner: parts.next(),
                node: node.name.to_string(),
                // An image volume without a limit has size 0.
                size: (size.0 > 0).then_some(*size),
                used: None,
                read_only: false,
            };
            all.push((key.clone(), view));
        }
        for (name, access) in &node.offers.volumes {
            let view = VolumeView {
                namespace: None,
                name: name.to_string(),
                owner: None,
                node: node.name.to_string(),
                size: None,
                used: None,
                read_only: *access == VolumeAccess::ReadOnly,
            };
            all.push((name.to_string(), view));
        }
    }
    all
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let is_meant = |name: &String| {
        name.parse().is_ok_and(|name| request.sees(&name))
            && request
                .query
                .text("namespace")
                .is_none_or(|only| only == name)
    };
    let (all, usage) = (
        app.control.read(views).await,
        crate::pulls::usage(app, DataCall::Volumes).await,
    );
    let all = all.into_iter().map(|(key, view)| VolumeView {
        used: usage
            .iter()
            .find(|told| told.name == key)
            .map(|told| told.done),
        ..view
    });
    let mut all: Vec<_> = all
        .filter(|view| view.namespace.as_ref().is_none_or(is_meant))
        .collect();
    let key = |view: &VolumeView| {
        format!(
            "{}.{}.{}",
            view.name,
            view.node,
            view.owner
                .as_deref()
                .or(view.namespace.as_deref())
                .unwrap_or_default()
        )
    };
    all.sort_by_key(key);
    answer::json(&list::slice(request, all, "v", key)?)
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

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, key) = named(app, request).await?;
    let found = app
        .control
        .read(views)
        .await
        .into_iter()
        .find(|(own, _)| *own == key);
    let (_, view) = found.ok_or_else(|| {
        ApiError::not_found(format!(
            "namespace {namespace} has no such persistent volume"
        ))
    })?;
    let usage = crate::pulls::usage(app, DataCall::Volumes).await;
    answer::json(&VolumeView {
        used: usage
            .iter()
            .find(|told| told.name == key)
            .map(|told| told.done),
        ..view
    })
}

pub(crate) async fn put(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let ((namespace, key), body) = (
        named(app, request).await?,
        request.json_without::<VolumeCreate>(&[
            "name",
            "namespace",
            "owner",
            "used",
            "read_only",
        ])?,
    );
    check(request, &namespace, &body)?;
    let _turn = app.volumes.lock().await;
    let mut among = app.control.read(permanent_nodes).await;
    among.retain(|id| app.control.node(*id).is_none_or(|node| node.stages()));
    let choose = |s: &State| {
        let (asked, known) = (
            body.node
                .as_ref()
                .map(|node| s.find_node(node))
                .transpose()?,
            find(s, &key),
        );
        among.retain(|id| {
            asked.is_none_or(|node| node.record().id == *id)
                && known.is_none_or(|(node, _)| node == *id)
        });
        if let Some(node) = known
            .filter(|_| among.is_empty())
            .and_then(|(node, _)| s.node(node))
        {
            let why = format!(
                "the volume is on node {} and stays there until the node or the volume is removed",
                node.record().name
            );
            return Err(ApiError::new(Reason::Conflict, why));
        }
        place(
            s,
            &among,
            &namespace,
            body.size
                .0
                .saturating_sub(known.map_or(0, |(_, size)| size.0)),
        )
    };
    refuse_offered(app, &key).await?;
    let node = app.control.read(choose).await?;
    app.on_node(request, Subject::Namespace(namespace), async {
        change(app, node, &key, Some(body.size))
            .await
            .map_err(|e| e.rejection)
    })
    .await?;
    answer::json(
        &app.control
            .read(views)
            .await
            .into_iter()
            .find(|(own, _)| *own == key)
            .map(|(_, view)| view),
    )
}

pub(crate) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, key) = named(app, request).await?;
    let _turn = app.volumes.lock().await;
    let uses = |attached: &Attachments| {
        attached
            .volumes
            .iter()
            .any(|volume| volume.managed.as_ref() == Some(&key))
    };
    let unused = |s: &State| {
        let job = s
            .jobs()
            .find(|job| !job.record().state.is_final() && uses(&job.spec().attached))
            .map(|job| format!("job {}", job.spec().name));
        let sandbox = s
            .sandboxes()
            .find(|it| (!it.state.is_final() || it.is_kept()) && uses(&it.spec.attached))
            .map(|it| format!("sandbox {}", it.id));
        let workload = crate::workloads::in_use::volume_user(s, &key);
        let schedule = s
            .scheduled_specs()
            .find(|spec| uses(&spec.attached))
            .map(|spec| format!("schedule {}", spec.name));
        match job.or(sandbox).or(workload).or(schedule) {
            Some(user) => Err(ApiError::new(Reason::Conflict, format!("the volume is in use by {user}"))),
            None => find(s, &key).ok_or_else(|| {
                ApiError::not_found(format!(
                    "namespace {namespace} has no such persistent volume; a volume owned by a job or sandbox is removed with its owner"
                ))
            }),
        }
    };
    let (node, _) = app.control.read(unused).await?;
    app.on_node(request, Subject::Namespace(namespace), async {
        change(app, node, &key, None).await.map_err(|e| e.rejection)
    })
    .await?;
    Ok(answer::nothing())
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
