//! Deploys the latest commit of an app from Git, and asks for what a failed attempt lacked.

use askama::Template;
use prism_api::{
    AppBody, AppDeployView, AppView, DataImpactView, GitRepository, GitSourceView, Op,
    OperationStatus, routes,
};
use prism_project_source::GitUrl;
use prism_types::Right;

use super::request::with_credentials;
use super::{FORM, check_out, progress};
use crate::api::PageRequest;
use crate::pages::impact::ACCEPT;
use crate::ui::{Action, Layout};
use crate::urls::segment;
use crate::{FormData, PageContext, PageError, PageResult, format};

/// What an app's page shows of its redeploys.
#[derive(Default)]
pub(crate) struct Redeploy {
    pub(crate) button: Option<Action>,
    /// The progress page of a deploy that is running.
    pub(crate) running_url: Option<String>,
    /// The progress page of a deploy that has failed since the app's last change.
    pub(crate) failed_url: Option<String>,
}

impl Redeploy {
    pub(crate) async fn fetch(cx: &PageContext, app: Option<&AppView>) -> PageResult<Self> {
        let Some(app) = app.filter(|it| it.git.is_some()) else {
            return Ok(Self::default());
        };
        let request = routes::AppDeployGet.at(&app.name);
        let last = request
            .query("namespace", &app.namespace)
            .optional(cx)
            .await?;
        let running = last.as_ref().filter(|it| !it.status.is_final());
        let failed = last
            .as_ref()
            .filter(|it| it.status == OperationStatus::Failed && it.created >= app.updated);
        let button = Action::new(cx, Op::AppDeployStart, "Redeploy", url(cx, app))
            .within(cx, &app.namespace)
            .when(running.is_none() && repository(cx, app).is_some())
            .confirm(format!("Deploy the latest commit of {}?", app.name));
        Ok(Self {
            button: Some(button),
            running_url: running.map(|it| progress::url(cx, it)),
            failed_url: failed.map(|it| progress::url(cx, it)),
        })
    }
}

fn url(cx: &PageContext, app: &AppView) -> String {
    cx.url_in(&format!("{FORM}/{}/again", app.name), &app.namespace)
}

/// The app's repository, if the user may deploy from it.
fn repository<'a>(cx: &PageContext, app: &'a AppView) -> Option<&'a GitSourceView> {
    let git = app.git.as_ref()?;
    // Local repositories and SSH keys belong to the server's account.
    let rights: &[Right] = match is_http(git) {
        true => &[Right::Git],
        false => &[Right::Git, Right::HostPaths],
    };
    let ops = [Op::AppDeployStart, Op::AppDeployGet];
    let is_allowed = ops.into_iter().all(|op| cx.can_in(op, &app.namespace));
    (is_allowed && cx.has_rights(Some(rights))).then_some(git)
}

fn is_http(git: &GitSourceView) -> bool {
    matches!(git.url.split_once("://"), Some(("https" | "http", _)))
}

fn app_request(cx: &PageContext, name: &str) -> prism_api::ApiRequest<(), AppView> {
    routes::AppGet
        .at(name)
        .query("namespace", cx.submission_namespace())
}

fn require_repository<'a>(cx: &PageContext, app: &'a AppView) -> PageResult<&'a GitSourceView> {
    repository(cx, app).ok_or_else(|| match app.git {
        Some(_) => PageError::forbidden("this token cannot deploy from the app's repository"),
        None => PageError::invalid(format!("app {} did not come from Git", app.name)),
    })
}

/// The form that repeats a failed redeploy, if the app still exists and the user may redeploy it.
pub(super) async fn retry_url(cx: &PageContext, name: &str) -> PageResult<Option<String>> {
    let app = app_request(cx, name).optional(cx).await?;
    Ok(app
        .filter(|it| repository(cx, it).is_some())
        .map(|it| url(cx, &it)))
}

/// Why a deploy failed. The API's message about a loss of data names a flag of the CLI.
pub(super) fn failure(deploy: &AppDeployView) -> Option<String> {
    if deploy.data_impact.is_empty() {
        return deploy.message.clone();
    }
    let lines = DataImpactView::lines(&deploy.data_impact).join(" ");
    Some(format!(
        "This deploy would lose data, so nothing was changed. {lines}"
    ))
}

#[derive(Template)]
#[template(path = "deploy/redeploy.html")]
struct RedeployForm {
    failure: Option<String>,
    takes_token: bool,
    fetch_failed: bool,
    loses_data: bool,
    back: String,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let name = cx.param("name");
    let app = app_request(&cx, name).call(&cx).await?;
    let git = require_repository(&cx, &app)?;
    let last = progress::request(&cx, name).optional(&cx).await?;
    let last = last.as_ref().filter(|it| it.created >= app.updated);
    let back = cx.url_in(&format!("/ui/workloads/{}", segment(name)), &app.namespace);
    let page = RedeployForm {
        failure: last.and_then(failure).as_deref().map(format::capitalize),
        takes_token: is_http(git),
        fetch_failed: last.is_some_and(|it| it.fetch_failed),
        loses_data: last.is_some_and(|it| !it.data_impact.is_empty()),
        back: back.clone(),
    };
    Layout::new(format!("Redeploy {name}"))
        .crumb("Workloads", cx.url("/ui/workloads"))
        .crumb(name, back)
        .subtitle(format!(
            "Deploys the latest commit of {} with the app's current settings.",
            git.url
        ))
        .render(&cx, &page)
}

pub(super) async fn submit(cx: PageContext, form: FormData) -> PageResult {
    let name = cx.param("name");
    let app = app_request(&cx, name).call(&cx).await?;
    let git = require_repository(&cx, &app)?;
    let mut body = AppBody {
        version: Some(app.version),
        ..AppBody::default()
    };
    if form.text("secret_token").is_some() {
        let stored = GitUrl::parse(&git.url).map_err(PageError::invalid)?;
        body.git = Some(GitRepository {
            url: with_credentials(&git.url, &stored, &form)?,
            reference: git.reference.clone(),
            ..GitRepository::default()
        });
    }
    let deploy = check_out(&cx, name, &body, form.get(ACCEPT) == "true").await?;
    match deploy.fetch_failed || !deploy.data_impact.is_empty() {
        true => cx.redirect(&url(&cx, &app)),
        false => cx.redirect(&progress::url(&cx, &deploy)),
    }
}
