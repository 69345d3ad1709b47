//! Routes for nodes.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Route, json};
use crate::row::{CURSOR, LIMIT, NAMESPACE, get, param, post, row};
use crate::{
    CountedPage, DrainBody, LabelsBody, NodeHealth, NodeResources, NodeView, NodeWork, Page, Role,
};

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::NodeList,
        "/api/v1/nodes",
        Noun::Nodes,
        "List nodes, sorted by name by default",
    )
    .query(&[
        LIMIT,
        CURSOR,
        crate::row::LABEL,
        NAMESPACE,
        param(
            "state",
            ParamKind::Choices(&["HEALTHY", "SUSPECT", "OFFLINE"]),
            "Filter by state",
        ),
        param(
            "search",
            ParamKind::Text,
            "Filter by part of the name, or by ID",
        ),
        param(
            "sort",
            ParamKind::Choice(&["name", "state", "tasks", "instances", "cpu", "memory"]),
            "Sort key; `cpu` and `memory` are the allocated amounts. Default: `name`",
        ),
        param(
            "order",
            ParamKind::Choice(&["asc", "desc"]),
            "Sort order. Default: `asc`",
        ),
        param(
            "counts",
            ParamKind::Flag,
            "Count the matching nodes by state, ignoring `state` and paging",
        ),
    ])
    .answers(json::<CountedPage<NodeView>>()),
    get(
        Op::NodeWorkList,
        "/api/v1/nodes/{id}/work",
        Noun::Nodes,
        "List the jobs and instances on a node, oldest first",
    )
    .query(&[LIMIT, CURSOR, NAMESPACE])
    .answers(json::<Page<NodeWork>>()),
    get(
        Op::NodeGet,
        "/api/v1/nodes/{id}",
        Noun::Nodes,
        "Get a node by ID or name",
    )
    .answers(json::<NodeView>()),
    get(
        Op::NodeResources,
        "/api/v1/nodes/{id}/resources",
        Noun::Nodes,
        "Get a node's capacity and allocated resources",
    )
    .answers(json::<NodeResources>()),
    get(
        Op::NodeHealth,
        "/api/v1/nodes/{id}/health",
        Noun::Nodes,
        "Check whether a node can accept work",
    )
    .answers(json::<NodeHealth>()),
    post(
        Op::NodeDrain,
        "/api/v1/nodes/{id}/drain",
        Noun::Nodes,
        "Drain a node: stop scheduling on it, and reschedule tasks still running at the deadline",
    )
    .role(Role::Operator)
    .takes(json::<DrainBody>())
    .answers(json::<NodeView>()),
    post(
        Op::NodeLabel,
        "/api/v1/nodes/{id}/labels",
        Noun::Nodes,
        "Change a joined node's labels",
    )
    .role(Role::Operator)
    .takes(json::<LabelsBody>())
    .answers(json::<NodeView>()),
    post(
        Op::NodeCordon,
        "/api/v1/nodes/{id}/cordon",
        Noun::Nodes,
        "Stop scheduling new work on a node",
    )
    .role(Role::Operator)
    .answers(json::<NodeView>()),
    post(
        Op::NodeUncordon,
        "/api/v1/nodes/{id}/uncordon",
        Noun::Nodes,
        "Resume scheduling on a node",
    )
    .role(Role::Operator)
    .answers(json::<NodeView>()),
    row(
        Method::Delete,
        Op::NodeRemove,
        "/api/v1/nodes/{id}",
        Noun::Nodes,
        "Remove an idle node and revoke its membership",
    )
    .role(Role::Admin),
];
