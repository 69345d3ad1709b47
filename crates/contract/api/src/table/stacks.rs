//! Routes for stacks. In a token's scope, a stack counts as its workloads.

use prism_types::{Noun, Verb};

use super::impact::ACCEPT_DATA_LOSS;
use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{FIT, LIST, WITHIN, get, param, post, row};
use crate::{Page, PushReceipt, Role, StackApplied, StackBody, StackPlan, StackView, StackWebhook};

const ONE: &str = "/api/v1/stacks/{name}";
const WEBHOOK: &str = "/api/v1/stacks/{name}/webhook";

pub(super) const ROUTES: &[Route] = &[
    get(Op::StackList, "/api/v1/stacks", Noun::Workloads, "List stacks by namespace and name")
    .query(LIST)
    .answers(json::<Page<StackView>>()),
    row(Method::Put, Op::StackApply, ONE, Noun::Workloads, "Create or update a stack; adding or removing services also needs the verb `create` or `delete`")
    .query(&[FIT, WITHIN, ACCEPT_DATA_LOSS])
    .takes(json::<StackBody>())
    .large()
    .answers(json::<StackApplied>()),
    get(Op::StackGet, ONE, Noun::Workloads, "Get a stack with the status of each service")
    .query(&[
        WITHIN,
        param("wait", ParamKind::Duration(600), "Wait up to this long for the stack to settle or to be removed"),
        param("changed_since", ParamKind::Text, "With `wait`, instead return once `change_token` differs from this value"),
    ])
    .answers(json::<StackView>()),
    row(Method::Delete, Op::StackDelete, ONE, Noun::Workloads, "Start deleting a stack with its workloads and secrets")
    .query(&[
        WITHIN,
        param("volumes", ParamKind::Flag, "Also delete its volumes, except external ones; needs the verb `delete` on volumes"),
    ])
    .answers(json::<StackView>()),
    post(Op::StackPlan, "/api/v1/stacks/{name}/plan", Noun::Workloads, "Show what applying a Compose project would change, without applying it")
    .query(&[FIT, WITHIN])
    .takes(json::<StackBody>())
    .large()
    .answers(json::<StackPlan>()),
    post(Op::StackBinds, "/api/v1/stacks/{name}/binds", Noun::Workloads, "Show which relative binds of a Compose project need no upload")
    .query(&[WITHIN])
    .takes(json::<StackBody>())
    .large()
    .answers(json::<crate::StackBinds>()),
    post(Op::StackRedeploy, "/api/v1/stacks/{name}/redeploy", Noun::Workloads, "Deploy the latest commit of a stack that came from Git")
    .query(&[FIT, WITHIN, ACCEPT_DATA_LOSS])
    .answers(json::<StackApplied>()),
    get(Op::StackWebhookGet, WEBHOOK, Noun::Workloads, "Get the path and secret of a stack's push webhook")
    .role(Role::Submitter)
    .verb(Verb::Change)
    .answers(json::<StackWebhook>()),
    post(Op::StackPush, WEBHOOK, Noun::Workloads, "Receive a push from GitHub, GitLab or Gitea, authenticated by the webhook's secret")
    .open()
    .takes(Payload::Raw)
    .large()
    .answers(json::<PushReceipt>())
    .accepted(),
];
