//! Routes for apps. In a token's scope, an app counts as its workloads.

use prism_types::{Noun, Verb};

use super::impact::ACCEPT_DATA_LOSS;
use crate::row::{FIT, LIST, WITHIN, get, post, put};
use crate::{
    AppApplied, AppBody, AppDeployView, AppView, Page, PushReceipt, Replay, Role, StackWebhook,
    Untyped,
};

const ONE: &str = "/api/v1/apps/{name}";
const DEPLOY: &str = "/api/v1/apps/{name}/deploy";
const WEBHOOK: &str = "/api/v1/apps/{name}/webhook";

declare_routes! {
    /// List apps by namespace and name
    AppList() -> Page<AppView> = get("/api/v1/apps", Noun::Workloads)
        .query(LIST);

    /// Create an app, or change its settings or code; adding or removing workloads also needs the verb `create` or `delete`
    AppApply(AppBody) -> AppApplied = put(ONE, Noun::Workloads)
        .query(&[FIT, WITHIN, ACCEPT_DATA_LOSS])
        .large()
        .needs_disk();

    /// Get an app with its settings and workloads
    AppGet() -> AppView = get(ONE, Noun::Workloads)
        .query(&[WITHIN]);

    /// Start deploying an app from Git, without waiting for the checkout and the build. Without `git`, it deploys the latest commit of the app's repository with the stored credentials
    AppDeployStart(AppBody) -> AppDeployView = post(DEPLOY, Noun::Workloads)
        .query(&[FIT, WITHIN, ACCEPT_DATA_LOSS])
        .replay(Replay::Cached)
        .needs_disk()
        .accepted();

    /// Get the latest deploy that was started without waiting. A new leader does not know it
    AppDeployGet() -> AppDeployView = get(DEPLOY, Noun::Workloads)
        .query(&[WITHIN]);

    /// Get the path and secret of an app's push webhook
    AppWebhookGet() -> StackWebhook = get(WEBHOOK, Noun::Workloads)
        .role(Role::Submitter)
        .verb(Verb::Change);

    /// Receive a push for an app from GitHub, GitLab or Gitea, authenticated by the webhook's secret
    AppPush(Untyped) -> PushReceipt = post(WEBHOOK, Noun::Workloads)
        .open()
        .large()
        .accepted();
}
