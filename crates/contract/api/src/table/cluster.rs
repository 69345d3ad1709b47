//! The rows about the server, its peers, keys and backups.

use prism_types::{Noun, Verb};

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
        "whether the server lives and is ready; 503 when it is not ready",
    )
    .open()
    .query(&[param(
        "always",
        ParamKind::Flag,
        "answer 200 even when it is not ready",
    )])
    .answers(json::<HealthView>()),
    get(Op::Metrics, "/metrics", Noun::Server, "figures for Prometheus")
        .open()
        .answers(Payload::Text("text/plain")),
    get(Op::OpenApi, "/openapi.json", Noun::Server, "this document")
        .open()
        .answers(Payload::AnyJson),
    get(
        Op::OpenApiVersioned,
        "/api/v1/openapi.json",
        Noun::Server,
        "this document",
    )
    .open()
    .answers(Payload::AnyJson),
    get(
        Op::ClusterGet,
        "/api/v1/cluster",
        Noun::Cluster,
        "the cluster in one answer",
    )
    .answers(json::<ClusterInfo>()),
    get(
        Op::ClusterMembers,
        "/api/v1/cluster/members",
        Noun::Cluster,
        "its servers",
    )
    .query(LIST)
    .answers(json::<Page<MemberView>>()),
    get(
        Op::PeerList,
        "/api/v1/cluster/peers",
        Noun::Cluster,
        "its servers, as the configuration of its state has them",
    )
    .query(LIST)
    .answers(json::<Page<PeerView>>()),
    row(
        Method::Delete,
        Op::PeerRemove,
        "/api/v1/cluster/peers/{id}",
        Noun::Cluster,
        "take a server out of the cluster for good, by id, name or number",
    )
    .role(Role::Admin),
    get(
        Op::KeyList,
        "/api/v1/cluster/keys",
        Noun::Cluster,
        "the names of the keys that the servers' gossip is sealed with, and which server has which",
    )
    .role(Role::Admin)
    .everywhere()
    .answers(json::<GossipKeysView>()),
    post(
        Op::KeyInstall,
        "/api/v1/cluster/keys",
        Noun::Cluster,
        "give all servers another key for gossip, which seals nothing yet",
    )
    .role(Role::Admin)
    .takes(json::<GossipKeyInstall>())
    .created()
    .answers(json::<GossipKeysView>()),
    post(
        Op::KeyUse,
        "/api/v1/cluster/keys/{id}/use",
        Noun::Cluster,
        "let all servers seal their gossip with a key that all have",
    )
    .role(Role::Admin)
    .answers(json::<GossipKeysView>()),
    row(
        Method::Delete,
        Op::KeyRemove,
        "/api/v1/cluster/keys/{id}",
        Noun::Cluster,
        "let all servers forget a key for gossip that none seals with",
    )
    .role(Role::Admin),
    get(
        Op::ClusterResources,
        "/api/v1/cluster/resources",
        Noun::Cluster,
        "what the nodes have and what is given away",
    )
    .answers(json::<ClusterResources>()),
    post(
        Op::ClusterBackup,
        "/api/v1/cluster/backup",
        Noun::Cluster,
        "a copy of the cluster's state at one revision, as a file",
    )
    .verb(Verb::Read)
    .role(Role::Admin)
    .answers(Payload::Raw),
    post(
        Op::ClusterRestore,
        "/api/v1/cluster/restore",
        Noun::Cluster,
        "restore a backup into this cluster, which is new and has nothing in it; the file as a whole, or piece by piece",
    )
    .role(Role::Admin)
    .large()
    .query(&[
        OFFSET,
        param("more", ParamKind::Flag, "another piece of the file follows"),
    ])
    .takes(Payload::Raw)
    .answers(json::<RestoreView>()),
];
