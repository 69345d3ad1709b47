//! Routes for other Prism clusters, and for requests that are forwarded to them.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{get, param, row};
use crate::{RemoteClusterBody, RemoteClusterList, RemoteClusterView, Role};

const ONE: &str = "/api/v1/clusters/{name}";

/// `path` is a route of the other cluster without `/api/v1/`, and can contain slashes.
const fn forward(method: Method, op: Op, summary: &'static str) -> Route {
    row(
        method,
        op,
        "/api/v1/clusters/{name}/{path}",
        Noun::Cluster,
        summary,
    )
    .everywhere()
    .answers(Payload::Raw)
}

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::RemoteClusterList,
        "/api/v1/clusters",
        Noun::Cluster,
        "List other clusters, with their capacity and the total",
    )
    .answers(json::<RemoteClusterList>()),
    get(
        Op::RemoteClusterGet,
        ONE,
        Noun::Cluster,
        "Get another cluster and its capacity",
    )
    .answers(json::<RemoteClusterView>()),
    row(
        Method::Put,
        Op::RemoteClusterPut,
        ONE,
        Noun::Cluster,
        "Add another cluster, or replace its settings",
    )
    .role(Role::Admin)
    .takes(json::<RemoteClusterBody>())
    .answers(json::<RemoteClusterView>()),
    row(
        Method::Delete,
        Op::RemoteClusterRemove,
        ONE,
        Noun::Cluster,
        "Remove another cluster",
    )
    .role(Role::Admin)
    .query(&[param(
        "force",
        ParamKind::Flag,
        "Remove the cluster even if jobs of this cluster are still there",
    )]),
    forward(
        Method::Get,
        Op::RemoteForwardGet,
        "Forward a GET request to `/api/v1/{path}` of another cluster",
    ),
    forward(
        Method::Post,
        Op::RemoteForwardPost,
        "Forward a POST request to `/api/v1/{path}` of another cluster",
    )
    .role(Role::Admin)
    .large()
    .takes(Payload::Raw)
    .optional(),
    forward(
        Method::Put,
        Op::RemoteForwardPut,
        "Forward a PUT request to `/api/v1/{path}` of another cluster",
    )
    .role(Role::Admin)
    .large()
    .takes(Payload::Raw)
    .optional(),
    forward(
        Method::Delete,
        Op::RemoteForwardDelete,
        "Forward a DELETE request to `/api/v1/{path}` of another cluster",
    )
    .role(Role::Admin),
];
