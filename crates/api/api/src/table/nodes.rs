//! Routes for nodes.

use prism_types::Noun;

use super::impact::ACCEPT_DATA_LOSS;
use crate::route::ParamKind;
use crate::row::{CURSOR, LIMIT, NAMESPACE, delete, get, param, post};
use crate::{
    CountedPage, DrainBody, LabelsBody, NodeHealth, NodeResources, NodeView, NodeWork, Page, Role,
};

declare_routes! {
    /// List nodes, sorted by name by default
    NodeList() -> CountedPage<NodeView> = get("/api/v1/nodes", Noun::Nodes)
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
            crate::row::SEARCH,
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
        ]);

    /// List the jobs and instances on a node, oldest first
    NodeWorkList() -> Page<NodeWork> = get("/api/v1/nodes/{id}/work", Noun::Nodes)
        .query(&[LIMIT, CURSOR, NAMESPACE]);

    /// Get a node by ID or name
    NodeGet() -> NodeView = get("/api/v1/nodes/{id}", Noun::Nodes)
        .etag();

    /// Get a node's capacity and allocated resources
    NodeResources() -> NodeResources = get("/api/v1/nodes/{id}/resources", Noun::Nodes);

    /// Check whether a node can accept work
    NodeHealth() -> NodeHealth = get("/api/v1/nodes/{id}/health", Noun::Nodes);

    /// Drain a node: stop scheduling on it, and reschedule tasks still running at the deadline
    NodeDrain(DrainBody) -> NodeView = post("/api/v1/nodes/{id}/drain", Noun::Nodes)
        .query(&[ACCEPT_DATA_LOSS])
        .role(Role::Operator);

    /// Change a joined node's labels
    NodeLabel(LabelsBody) -> NodeView = post("/api/v1/nodes/{id}/labels", Noun::Nodes)
        .role(Role::Operator)
        .etag();

    /// Stop scheduling new work on a node
    NodeCordon() -> NodeView = post("/api/v1/nodes/{id}/cordon", Noun::Nodes)
        .role(Role::Operator);

    /// Resume scheduling on a node
    NodeUncordon() -> NodeView = post("/api/v1/nodes/{id}/uncordon", Noun::Nodes)
        .role(Role::Operator);

    /// Remove an idle node and revoke its membership
    NodeRemove() = delete("/api/v1/nodes/{id}", Noun::Nodes)
        .query(&[ACCEPT_DATA_LOSS])
        .role(Role::Admin);
}
