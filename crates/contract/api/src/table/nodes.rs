//! The rows about nodes.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Route, json};
use crate::row::{CURSOR, LIMIT, NAMESPACE, get, param, post, row};
use crate::{DrainBody, LabelsBody, NodeHealth, NodeResources, NodeView, Page, Role};

pub(super) const ROUTES: &[Route] = &[
    get(Op::NodeList, "/api/v1/nodes", Noun::Nodes, "nodes, by name")
        .query(&[LIMIT, CURSOR, crate::row::LABEL, NAMESPACE, param("state", ParamKind::Choices(&["HEALTHY", "SUSPECT", "OFFLINE"]), "only those in one of these states")])
        .answers(json::<Page<NodeView>>()),
    get(
        Op::NodeGet,
        "/api/v1/nodes/{id}",
        Noun::Nodes,
        "a node, by id or name",
    )
    .answers(json::<NodeView>()),
    get(
        Op::NodeResources,
        "/api/v1/nodes/{id}/resources",
        Noun::Nodes,
        "what a node has and what is given away",
    )
    .answers(json::<NodeResources>()),
    get(
        Op::NodeHealth,
        "/api/v1/nodes/{id}/health",
        Noun::Nodes,
        "whether a node can take work, and why not",
    )
    .answers(json::<NodeHealth>()),
    post(
        Op::NodeDrain,
        "/api/v1/nodes/{id}/drain",
        Noun::Nodes,
        "empty a node: nothing new comes, what runs may go on for a while, then it is run elsewhere",
    )
    .role(Role::Operator)
    .takes(json::<DrainBody>())
    .answers(json::<NodeView>()),
    post(Op::NodeLabel, "/api/v1/nodes/{id}/labels", Noun::Nodes, "change the labels of a node that has joined")
.role(Role::Operator).takes(json::<LabelsBody>()).answers(json::<NodeView>()),
post(
        Op::NodeCordon,
        "/api/v1/nodes/{id}/cordon",
        Noun::Nodes,
        "place nothing new on a node",
    )
    .role(Role::Operator)
    .answers(json::<NodeView>()),
    post(
        Op::NodeUncordon,
        "/api/v1/nodes/{id}/uncordon",
        Noun::Nodes,
        "place work on a node again",
    )
    .role(Role::Operator)
    .answers(json::<NodeView>()),
    row(
        Method::Delete,
        Op::NodeRemove,
        "/api/v1/nodes/{id}",
        Noun::Nodes,
        "forget a node that has no work, and keep it out if it had joined",
    )
    .role(Role::Admin),
];
