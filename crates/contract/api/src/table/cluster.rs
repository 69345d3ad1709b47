//! Routes for server status, peers, gossip keys and backups.

use prism_types::{Noun, Verb};

use super::impact::ACCEPT_DATA_LOSS;
use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{LIST, OFFSET, get, param, post, row};
use crate::{
    ClusterInfo, ClusterResources, GossipKeyInstall, GossipKeysView, HealthView, MemberView, Page,
    PeerView, RestoreView, Role,
};

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::Health,
        "/health",
        Noun::Server,
        "Check the server's liveness and readiness",
    )
    .open()
    .query(&[param(
        "always",
        ParamKind::Flag,
        "Return 200 even if the server is not ready",
    )])
    .answers(json::<HealthView>()),
    get(
        Op::Metrics,
        "/metrics",
        Noun::Server,
        "Get Prometheus metrics",
    )
    .open()
    .answers(Payload::Text("text/plain")),
    get(
        Op::OpenApi,
        "/openapi.json",
        Noun::Server,
        "Get the OpenAPI document",
    )
    .open()
    .answers(Payload::AnyJson),
    get(
        Op::OpenApiVersioned,
        "/api/v1/openapi.json",
        Noun::Server,
        "Get the OpenAPI document",
    )
    .open()
    .answers(Payload::AnyJson),
    get(
        Op::ClusterGet,
        "/api/v1/cluster",
        Noun::Cluster,
        "Get a summary of the cluster",
    )
    .answers(json::<ClusterInfo>()),
    get(
        Op::ClusterMembers,
        "/api/v1/cluster/members",
        Noun::Cluster,
        "List the cluster's servers",
    )
    .query(LIST)
    .answers(json::<Page<MemberView>>()),
    get(
        Op::PeerList,
        "/api/v1/cluster/peers",
        Noun::Cluster,
        "List the servers with their replication status",
    )
    .query(LIST)
    .answers(json::<Page<PeerView>>()),
    row(
        Method::Delete,
        Op::PeerRemove,
        "/api/v1/cluster/peers/{id}",
        Noun::Cluster,
        "Permanently remove a server by ID, name or peer number",
    )
    .query(&[ACCEPT_DATA_LOSS])
    .role(Role::Admin),
    get(
        Op::KeyList,
        "/api/v1/cluster/keys",
        Noun::Cluster,
        "List the gossip encryption keys and the servers that have them",
    )
    .role(Role::Admin)
    .everywhere()
    .answers(json::<GossipKeysView>()),
    post(
        Op::KeyInstall,
        "/api/v1/cluster/keys",
        Noun::Cluster,
        "Install a gossip key on all servers without making it primary",
    )
    .role(Role::Admin)
    .takes(json::<GossipKeyInstall>())
    .created()
    .answers(json::<GossipKeysView>()),
    post(
        Op::KeyUse,
        "/api/v1/cluster/keys/{id}/use",
        Noun::Cluster,
        "Make an installed gossip key primary on all servers",
    )
    .role(Role::Admin)
    .answers(json::<GossipKeysView>()),
    row(
        Method::Delete,
        Op::KeyRemove,
        "/api/v1/cluster/keys/{id}",
        Noun::Cluster,
        "Remove a non-primary gossip key from all servers",
    )
    .role(Role::Admin),
    get(
        Op::ClusterResources,
        "/api/v1/cluster/resources",
        Noun::Cluster,
        "Get the cluster's capacity and allocated resources",
    )
    .answers(json::<ClusterResources>()),
    post(
        Op::ClusterBackup,
        "/api/v1/cluster/backup",
        Noun::Cluster,
        "Download a consistent backup of the cluster state",
    )
    .verb(Verb::Read)
    .role(Role::Admin)
    .answers(Payload::Raw),
    post(
        Op::ClusterRestore,
        "/api/v1/cluster/restore",
        Noun::Cluster,
        "Restore a backup into a new, empty cluster, in one request or in chunks",
    )
    .role(Role::Admin)
    .large()
    .query(&[
        OFFSET,
        param("more", ParamKind::Flag, "More chunks follow this one"),
    ])
    .takes(Payload::Raw)
    .answers(json::<RestoreView>()),
];
