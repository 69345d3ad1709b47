//! Lists and describes volumes.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::Body;
use axum::http::Response;
use prism_api::{BackupHealth, VolumeStatus, VolumeView};
use prism_protocol::rpc;
use prism_state::{DataSubject, NodeRecord, State, VolumeRecord, VolumeState, VolumeUser};
use prism_types::{NodeState, TimeMs, VolumeAccess};

use super::{disks, namespace_and_key, select_copy};
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

type UsersByKey = BTreeMap<String, BTreeSet<VolumeUser>>;

pub(super) fn view(
    state: &State,
    volume: &VolumeRecord,
    users: &UsersByKey,
    now: TimeMs,
) -> VolumeView {
    let is_offline = state
        .node(volume.node)
        .is_some_and(|node| node.record().state == NodeState::Offline);
    let (status, message) = match volume.state {
        VolumeState::Available if is_offline => (VolumeStatus::Offline, None),
        VolumeState::Available => (VolumeStatus::Available, None),
        // Released clients know no other status.
        VolumeState::Lost | VolumeState::Abandoned | VolumeState::RolledBack => (
            VolumeStatus::Lost,
            Some(state.volume_loss(volume).explain()),
        ),
        VolumeState::Replaced => {
            let message = format!(
                "this old copy is not used; delete it with `prismctl volume rm {} --node {}`",
                volume.name(),
                volume.node_name
            );
            (VolumeStatus::Replaced, Some(message))
        }
    };
    let users = users
        .get(&volume.key)
        .filter(|_| volume.state != VolumeState::Replaced);
    VolumeView {
        namespace: Some(volume.namespace().to_owned()),
        name: volume.name().to_owned(),
        owner: volume.owner().map(str::to_owned),
        node: volume.node_name.to_string(),
        // An image volume without a limit has size 0.
        size: (volume.size.0 > 0).then_some(volume.size),
        used: None,
        read_only: false,
        state: Some(status),
        since: Some(volume.since),
        node_id: Some(volume.node),
        users: Some(
            users
                .into_iter()
                .flatten()
                .map(ToString::to_string)
                .collect(),
        ),
        backup: (volume.state != VolumeState::Replaced).then(|| {
            backup_health(
                state,
                DataSubject::Volume(volume.key.clone()),
                volume.is_available(),
                now,
            )
        }),
        rolled_back: volume.is_rolled_back().then_some(true),
        message,
    }
}

pub(super) fn backup_health(
    state: &State,
    subject: DataSubject,
    exists: bool,
    now: TimeMs,
) -> BackupHealth {
    let status = state.backup_status(&subject, now);
    BackupHealth {
        // A final backup belongs to a removed volume of the same name.
        last: state
            .latest_backup(&subject)
            .filter(|it| !(it.is_final && exists))
            .filter(|it| !state.is_backup_lost(it) && !it.integrity.is_damaged)
            .map(|it| it.time),
        verified: state
            .backups_of(&subject)
            .iter()
            .rev()
            .take_while(|it| !(it.is_final && exists))
            .filter_map(|it| it.integrity.verified)
            .max(),
        next: status.as_ref().map(|it| it.next),
        overdue: status.is_some_and(|it| it.is_overdue),
        error: state.backup_error(&subject).map(str::to_owned),
    }
}

fn offered(node: &NodeRecord) -> impl Iterator<Item = VolumeView> {
    node.offers
        .volumes
        .iter()
        .map(move |(name, access)| VolumeView {
            namespace: None,
            name: name.to_string(),
            owner: None,
            node: node.name.to_string(),
            size: None,
            used: None,
            read_only: *access == VolumeAccess::ReadOnly,
            state: None,
            since: None,
            node_id: Some(node.id),
            users: None,
            backup: None,
            rolled_back: None,
            message: None,
        })
}

/// The bytes in use, by key and node name.
struct VolumeUsage(BTreeMap<(String, String), u64>);

impl VolumeUsage {
    async fn read(app: &App, node: Option<&str>) -> Self {
        let all = crate::routes::images::pulls::usage(app, node, rpc::ListVolumes()).await;
        Self(
            all.into_iter()
                .map(|it| ((it.name, it.node), it.done))
                .collect(),
        )
    }

    fn view(
        &self,
        state: &State,
        volume: &VolumeRecord,
        users: &UsersByKey,
        now: TimeMs,
    ) -> VolumeView {
        let key = (volume.key.clone(), volume.node_name.to_string());
        VolumeView {
            used: self.0.get(&key).copied(),
            ..view(state, volume, users, now)
        }
    }
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let is_meant = |name: &str| {
        name.parse().is_ok_and(|name| request.can_see(&name))
            && request
                .query
                .text("namespace")
                .is_none_or(|only| only == name)
    };
    let usage = VolumeUsage::read(app, None).await;
    let views = |s: &State| -> Vec<VolumeView> {
        let users = s.volume_users();
        s.volumes()
            .filter(|volume| is_meant(volume.namespace()))
            .map(|volume| usage.view(s, volume, &users, app.control.now()))
            .chain(disks::views(
                s,
                &|it| is_meant(it.namespace.as_str()),
                app.control.now(),
            ))
            .chain(s.nodes().flat_map(|node| offered(node.record())))
            .collect()
    };
    let mut all = app.control.read(views).await;
    let search = list::Search::from_request(request);
    all.retain(|view| search.matches(&view.name, None));
    let key = |view: &VolumeView| {
        let scope = view.owner.as_deref().or(view.namespace.as_deref());
        format!("{}.{}.{}", view.name, view.node, scope.unwrap_or_default())
    };
    all.sort_by_cached_key(key);
    response::json(&list::paginate(request, all, "v", key)?)
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    if request.param("name")?.contains('/') {
        return Box::pin(disks::get(app, request)).await;
    }
    let (_, key) = namespace_and_key(app, request).await?;
    let volume = app.control.read(|s| select_copy(s, request, &key)).await?;
    let usage = VolumeUsage::read(app, Some(&volume.node.to_string())).await;
    let found = app
        .control
        .read(|s| usage.view(s, &volume, &s.volume_users(), app.control.now()))
        .await;
    response::json(&found)
}
