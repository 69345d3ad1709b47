//! Routes for pools. Scopes treat pools as nodes.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{CURSOR, LIMIT, get, param, post, row};
use crate::{Page, PoolRemoval, PoolView, Role};

const ONE: &str = "/api/v1/pools/{name}";

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::PoolList,
        "/api/v1/pools",
        Noun::Nodes,
        "List pools, sorted by name",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<PoolView>>()),
    get(
        Op::PoolGet,
        ONE,
        Noun::Nodes,
        "Get a pool, its machines and why it is or is not growing",
    )
    .answers(json::<PoolView>()),
    row(
        Method::Put,
        Op::PoolApply,
        ONE,
        Noun::Nodes,
        "Create or update a pool; also needs the right to create join tokens",
    )
    .role(Role::Admin)
    .takes(Payload::Spec("pool"))
    .answers(json::<PoolView>()),
    post(
        Op::PoolPause,
        "/api/v1/pools/{name}/pause",
        Noun::Nodes,
        "Stop requesting machines; existing machines continue",
    )
    .role(Role::Admin)
    .answers(json::<PoolView>()),
    post(
        Op::PoolResume,
        "/api/v1/pools/{name}/resume",
        Noun::Nodes,
        "Resume a pool and clear its failures",
    )
    .role(Role::Admin)
    .answers(json::<PoolView>()),
    row(
        Method::Delete,
        Op::PoolRemove,
        ONE,
        Noun::Nodes,
        "Drain and remove a pool's machines, then delete the pool",
    )
    .role(Role::Admin)
    .query(&[param(
        "force",
        ParamKind::Flag,
        "Delete the pool now and forget its machines, which may keep running",
    )])
    .answers(json::<PoolRemoval>()),
];
