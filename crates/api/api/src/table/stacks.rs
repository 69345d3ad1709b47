//! Routes for stacks. In a token's scope, a stack counts as its workloads.

use prism_types::{Noun, Verb};

use super::impact::ACCEPT_DATA_LOSS;
use crate::route::ParamKind;
use crate::row::{FIT, LIST_SEARCH, WITHIN, delete, get, param, post, put};
use crate::{
    Page, PushReceipt, Role, StackApplied, StackBody, StackPlan, StackView, StackWebhook, Untyped,
};

const ONE: &str = "/api/v1/stacks/{name}";
const WEBHOOK: &str = "/api/v1/stacks/{name}/webhook";

declare_routes! {
    /// List stacks by namespace and name
    StackList() -> Page<StackView> = get("/api/v1/stacks", Noun::Workloads)
        .query(LIST_SEARCH);

    /// Create or update a stack; adding or removing services also needs the verb `create` or `delete`
    StackApply(StackBody) -> StackApplied = put(ONE, Noun::Workloads)
        .query(&[FIT, WITHIN, ACCEPT_DATA_LOSS])
        .large()
        .needs_disk()
        .etag()
        .yaml();

    /// Get a stack with the status of each service
    StackGet() -> StackView = get(ONE, Noun::Workloads)
        .query(&[
            WITHIN,
            param("wait", ParamKind::Duration(600), "Wait up to this long for the stack to settle or to be removed"),
            param("changed_since", ParamKind::Text, "With `wait`, instead return once `change_token` differs from this value"),
        ])
        .etag();

    /// Start deleting a stack with its workloads and secrets
    StackDelete() -> StackView = delete(ONE, Noun::Workloads)
        .query(&[
            WITHIN,
            param("volumes", ParamKind::Flag, "Also delete its volumes, except external ones; needs the verb `delete` on volumes"),
        ])
        .etag();

    /// Show what applying a Compose project would change, without applying it
    StackPlan(StackBody) -> StackPlan = post("/api/v1/stacks/{name}/plan", Noun::Workloads)
        .query(&[FIT, WITHIN])
        .large()
        .unaudited()
        .needs_disk()
        .yaml();

    /// Show which relative binds of a Compose project need no upload
    StackBinds(StackBody) -> crate::StackBinds =
        post("/api/v1/stacks/{name}/binds", Noun::Workloads)
        .query(&[WITHIN])
        .large()
        .unaudited()
        .needs_disk()
        .yaml();

    /// Deploy the latest commit of a stack that came from Git
    StackRedeploy() -> StackApplied = post("/api/v1/stacks/{name}/redeploy", Noun::Workloads)
        .query(&[FIT, WITHIN, ACCEPT_DATA_LOSS])
        .needs_disk()
        .etag();

    /// Get the path and secret of a stack's push webhook
    StackWebhookGet() -> StackWebhook = get(WEBHOOK, Noun::Workloads)
        .role(Role::Submitter)
        .verb(Verb::Change);

    /// Receive a push from GitHub, GitLab or Gitea, authenticated by the webhook's secret
    StackPush(Untyped) -> PushReceipt = post(WEBHOOK, Noun::Workloads)
        .open()
        .large()
        .accepted();
}
