//! The page that follows a deploy from its checkout to the app.

use std::time::{Duration, Instant};

use askama::Template;
use prism_api::{ApiRequest, AppDeployView, BuildView, OperationStatus, routes};

use super::{FORM, can_deploy, redeploy};
use crate::api::PageRequest;
use crate::pages::logs::{self, LogSource};
use crate::ui::{Badge, Cell, Facts, Layout, Tone};
use crate::{PageContext, PageResult, format};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A build's event updates the page just before the deploy has its result, and no event follows a refusal.
const RESULT_WAIT: Duration = Duration::from_secs(3);

#[derive(Template)]
#[template(path = "deploy/progress.html")]
struct ProgressPage {
    error: Option<String>,
    warnings: Vec<String>,
    /// Set once the app exists.
    app_url: Option<String>,
    facts: Facts,
    /// Rendered and escaped HTML.
    log: String,
}

pub(super) fn url(cx: &PageContext, deploy: &AppDeployView) -> String {
    cx.url_in(&format!("{FORM}/{}", deploy.name), &deploy.namespace)
}

pub(super) fn request(cx: &PageContext, name: &str) -> ApiRequest<(), AppDeployView> {
    let request = routes::AppDeployGet.at(name);
    request.query("namespace", cx.submission_namespace())
}

/// Returns the deploy once it has ended, `is_pending` fails or `limit` has passed.
pub(super) async fn wait(
    cx: &PageContext,
    name: &str,
    limit: Duration,
    is_pending: fn(&AppDeployView) -> bool,
) -> PageResult<AppDeployView> {
    let deadline = Instant::now() + limit;
    loop {
        let deploy = request(cx, name).call(cx).await?;
        if deploy.status.is_final() || !is_pending(&deploy) || Instant::now() >= deadline {
            return Ok(deploy);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn phase(deploy: &AppDeployView, build: Option<&BuildView>) -> Badge {
    match deploy.status {
        OperationStatus::Completed => Badge::new("Deployed", Tone::Good),
        status if status.is_final() => Badge::state(status),
        _ if deploy.build.is_none() => Badge::new("Fetching", Tone::Active),
        _ if build.is_some_and(|it| it.status.is_final()) => Badge::new("Applying", Tone::Active),
        _ => Badge::new("Building", Tone::Active),
    }
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let name = cx.param("name");
    let mut deploy = request(&cx, name).call(&cx).await?;
    let build = match deploy.build {
        Some(id) => routes::BuildGet.at(id.to_string()).optional(&cx).await?,
        None => None,
    };
    if !deploy.status.is_final() && build.as_ref().is_some_and(|it| it.status.is_final()) {
        deploy = wait(&cx, name, RESULT_WAIT, |_| true).await?;
    }
    let mut layout = Layout::new(format!("Deploy {name}"))
        .crumb("Workloads", cx.url("/ui/workloads"))
        .badge(phase(&deploy, build.as_ref()))
        .live("events workloads")
        .asset("js/deploy.js");
    let app_url = cx.url_in(&format!("/ui/workloads/{name}"), &deploy.namespace);
    let has_failed = deploy.status == OperationStatus::Failed;
    if has_failed && deploy.redeploy {
        if let Some(url) = redeploy::retry_url(&cx, name).await? {
            layout = layout
                .link("Try again", url)
                .link("Back to the app", app_url.clone());
        }
    } else if has_failed && can_deploy(&cx) {
        let query = [("namespace", deploy.namespace.as_str()), ("retry", name)];
        layout = layout.link("Edit and try again", cx.url_with(FORM, &query));
    }
    let mut facts = Facts::new()
        .cell("Repository", Cell::code(&deploy.url))
        .text("Branch", deploy.reference.as_deref().unwrap_or("Default"))
        .cell("Started", Cell::ago(&cx, deploy.created));
    let mut log = String::new();
    if let Some(build) = &build {
        let id = build.id.to_string();
        let link = Cell::link(&build.name, cx.url(&format!("/ui/builds/{id}")));
        facts = facts.cell("Build", link);
        log = logs::viewer(&cx, &LogSource::Build(&id), false)?;
    }
    // The build's own message lacks the advice to read a log that this page already shows.
    let error =
        redeploy::failure(&deploy).map(|own| build.and_then(|it| it.message).unwrap_or(own));
    let page = ProgressPage {
        error: error.as_deref().map(format::capitalize),
        app_url: (deploy.status == OperationStatus::Completed).then_some(app_url),
        warnings: deploy.warnings,
        facts,
        log,
    };
    layout.render(&cx, &page)
}
