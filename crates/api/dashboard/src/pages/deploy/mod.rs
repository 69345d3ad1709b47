//! The form that deploys a new app from Git, and the pages that follow and repeat a deploy.

mod progress;
pub(super) mod redeploy;
mod request;
#[cfg(test)]
mod tests;

use std::time::Duration;

use askama::Template;
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use prism_api::{AppBody, AppDeployView, Op, OperationStatus, routes};
use prism_types::{Name, Right, Verb};

use self::request::DeployRequest;
use crate::api::PageRequest;
use crate::pages::impact::ACCEPT;
use crate::ui::Layout;
use crate::{FormData, PageContext, PageError, PageResult};

pub(crate) const FORM: &str = "/ui/deploy";
/// Most mistakes in a URL or a setting show within this time, and can then be fixed in the form.
const CHECKOUT_WAIT: Duration = Duration::from_secs(5);
const OFFERED_SECRETS: u32 = 200;

pub(crate) fn routes() -> Router {
    Router::new()
        .route(FORM, get(show_form).post(submit))
        .route("/ui/deploy/{name}", get(progress::show))
        .route(
            "/ui/deploy/{name}/again",
            get(redeploy::show).post(redeploy::submit),
        )
}

/// Whether the user may create an app from Git in the selected namespace.
pub(crate) fn can_deploy(cx: &PageContext) -> bool {
    let (verbs, namespace) = (cx.caller().verbs.as_ref(), cx.submission_namespace());
    cx.can_in(Op::AppDeployStart, namespace)
        && cx.can_in(Op::AppDeployGet, namespace)
        && verbs.is_none_or(|it| it.contains(&Verb::Create))
        && cx.has_rights(Some(&[Right::Git]))
}

#[derive(Template)]
#[template(path = "deploy/form.html")]
struct DeployForm {
    url: String,
    form: FormData,
    error: Option<PageError>,
    secrets: Vec<String>,
    may_publish: bool,
    /// Whether the refused form had credentials, which are not sent back.
    lost_credentials: bool,
}

impl DeployForm {
    fn has(&self, field: &str, value: &str) -> bool {
        self.form.all(field).any(|it| it == value)
    }
}

/// The namespace's secrets, apart from those that Prism generates for apps and stacks.
async fn offered_secrets(cx: &PageContext) -> PageResult<Vec<String>> {
    let request = routes::SecretList.query("namespace", cx.submission_namespace());
    let page = request.query("limit", OFFERED_SECRETS).optional(cx).await?;
    let names = page.into_iter().flat_map(|it| it.items).map(|it| it.name);
    let is_own = |name: &String| !name.starts_with("app.") && !name.starts_with("stack.");
    Ok(names.filter(is_own).collect())
}

async fn respond(cx: &PageContext, form: FormData, error: Option<PageError>) -> PageResult {
    if !can_deploy(cx) {
        let message = "this token cannot deploy from Git; log in with a submitter token that was created with --allow git";
        return Err(PageError::forbidden(message));
    }
    let url = request::public_url(form.get("url"));
    let page = DeployForm {
        lost_credentials: !form.get("secret_token").is_empty() || url != form.get("url").trim(),
        url,
        form,
        error,
        secrets: offered_secrets(cx).await?,
        may_publish: cx.has_rights(Some(&[Right::Publish])),
    };
    Layout::new("Deploy from Git")
        .crumb("Workloads", cx.url("/ui/workloads"))
        .subtitle(format!(
            "Builds a repository and runs it as an app in namespace {}.",
            cx.submission_namespace()
        ))
        .status_of(page.error.as_ref())
        .render(cx, &page)
}

/// With `retry`, the form starts from that app's failed deploy.
async fn show_form(cx: PageContext) -> PageResult {
    let failed = match cx.query("retry") {
        Some(name) => progress::request(&cx, name).optional(&cx).await?,
        None => None,
    };
    let form = failed.as_ref().map(request::form_of).unwrap_or_default();
    respond(&cx, form, None).await
}

async fn submit(cx: PageContext, form: FormData) -> PageResult {
    match start(&cx, &form).await {
        Ok(deploy) => cx.redirect(&progress::url(&cx, &deploy)),
        Err(error) => respond(&cx, form, Some(error)).await,
    }
}

async fn start(cx: &PageContext, form: &FormData) -> PageResult<AppDeployView> {
    let DeployRequest { name, body } = DeployRequest::of(form)?;
    require_new(cx, &name).await?;
    let deploy = check_out(cx, name.as_str(), &body, false).await?;
    match (deploy.status, deploy.build) {
        (OperationStatus::Failed, None) => {
            Err(PageError::invalid(deploy.message.unwrap_or_default()))
        }
        _ => Ok(deploy),
    }
}

/// Starts a deploy, and waits a short time for its build to begin.
async fn check_out(
    cx: &PageContext,
    name: &str,
    body: &AppBody,
    accepts_loss: bool,
) -> PageResult<AppDeployView> {
    let request = routes::AppDeployStart.at(name).query("fit", true);
    let request = request.query("namespace", cx.submission_namespace());
    request
        .query(ACCEPT, accepts_loss)
        .json(body)
        .open(cx)
        .await?;
    progress::wait(cx, name, CHECKOUT_WAIT, |it| it.build.is_none()).await
}

/// The request's `version: 0` refuses an app that appears later. This check is still needed, because
/// an app that an older Prism deployed has that version too.
async fn require_new(cx: &PageContext, name: &Name) -> PageResult<()> {
    let request = routes::AppGet.at(name.as_str());
    let request = request.query("namespace", cx.submission_namespace());
    match request.call(cx).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(()),
        Err(error) if error.status != StatusCode::CONFLICT => Err(error),
        _ => Err(PageError::conflict(format!(
            "a workload named {name} already exists; choose another name, or edit it on its page"
        ))),
    }
}
