//! Handlers for `/apps/{name}/deploy`. The leader repeats a deploy from Git in its client's place,
//! so that a browser can leave during the build. Like a build, the deploy ends with the leader's term.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use parking_lot::Mutex;
use prism_api::{AppApplied, AppBody, AppDeployView, GitRepository, OperationStatus};
use prism_app::BuildSettings;
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::resources::workloads;
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, response};
use prism_state::State;
use prism_types::{FailureCause, Reason};
use tokio::time::{Instant, sleep};

use super::{apply, edit};
use crate::error::internal;
use crate::push::GitTarget;
use crate::secrets::SavedRequest;
use crate::{background, git};

const DEPLOYS_MAX: usize = 256;
/// A load has its own limit, so this bounds only the wait for the images of add-ons.
const TIME_LIMIT: Duration = Duration::from_secs(3 * 3600);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The latest deploy of each app.
#[derive(Default)]
pub(crate) struct DetachedDeploys(Mutex<BTreeMap<StackKey, AppDeployView>>);

prism_types::opaque_debug!(DetachedDeploys);

impl DetachedDeploys {
    /// A full table forgets the oldest finished deploy.
    fn add(&self, key: &StackKey, view: AppDeployView) -> ApiResult<()> {
        let mut all = self.0.lock();
        if all.get(key).is_some_and(|it| !it.status.is_final()) {
            let message = format!("app {} is being deployed; wait for that to end", key.name);
            return Err(ApiError::new(Reason::Conflict, message));
        }
        if all.len() >= DEPLOYS_MAX {
            let finished = all.iter().filter(|it| it.1.status.is_final());
            let Some(oldest) = finished.min_by_key(|it| it.1.created) else {
                let message = "too many apps are being deployed; try again";
                return Err(ApiError::new(Reason::Overloaded, message).retryable());
            };
            let oldest = oldest.0.clone();
            all.remove(&oldest);
        }
        all.insert(key.clone(), view);
        Ok(())
    }

    fn finish(&self, key: &StackKey, result: ApiResult<AppApplied>) {
        let mut all = self.0.lock();
        let Some(view) = all.get_mut(key) else {
            return;
        };
        match result {
            Ok(applied) => {
                view.status = OperationStatus::Completed;
                let of_workloads = applied.workloads.into_iter().flat_map(|it| it.warnings);
                view.warnings = applied.warnings.into_iter().chain(of_workloads).collect();
            }
            Err(error) => {
                view.status = OperationStatus::Failed;
                view.fetch_failed = error.details.contains_key(git::FETCH_FAILED);
                let impact = error.details.get("data_impact").cloned();
                let impact = impact.and_then(|it| serde_json::from_value(it).ok());
                view.data_impact = impact.unwrap_or_default();
                view.message = Some(error.rejection.message);
            }
        }
    }
}

pub(crate) async fn start(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (key, mut body) = (
        super::key_of(app, request).await?,
        apply::read_body(request)?,
    );
    if body.git.is_none() && body.release.is_none() {
        use_stored_repository(app, &key, &mut body).await?;
    }
    let Some(repository) = &body.git else {
        return Err(ApiError::invalid("git: expected a repository").detail("field", "git"));
    };
    let check = |s: &State| {
        let located = git::locate(background::rights_of(s, request, &key), repository)?;
        edit::current(s, &key, &body).map(|record| (located, !record.workloads.is_empty()))
    };
    let ((url, reference), redeploy) = app.control.read(check).await?;
    let view = AppDeployView {
        name: key.name.to_string(),
        namespace: key.namespace.to_string(),
        status: OperationStatus::Running,
        url: url.to_string(),
        reference,
        settings: body.settings.clone(),
        build: None,
        redeploy,
        message: None,
        fetch_failed: false,
        data_impact: Vec::new(),
        warnings: Vec::new(),
        created: app.control.now(),
    };
    let (own, request) = (app.clone(), detach(request)?);
    app.state::<DetachedDeploys>().add(&key, view.clone())?;
    prism_spawn::task(app.stop.clone().run_until_cancelled_owned(async move {
        let result = deploy(&own, &request, &key, &body).await;
        own.state::<DetachedDeploys>().finish(&key, result);
    }));
    response::json(&view)
}

/// Takes only the repository from the last deploy, because its settings would undo later edits.
async fn use_stored_repository(app: &App, key: &StackKey, body: &mut AppBody) -> ApiResult<()> {
    let target = GitTarget::App(key.clone());
    let read = |s: &State| ApiResult::Ok((super::find(s, key)?.version, target.source(s)?));
    let (version, source) = app.control.read(read).await?;
    // A redeploy must neither bring back a deleted app nor return it to an earlier repository.
    body.version.get_or_insert(version);
    body.git = match SavedRequest::<AppBody>::read(app, &target).await {
        Ok(saved) => saved.body.git,
        // The secret is lost, but a public repository needs no credentials.
        Err(error) if error.rejection.reason == Reason::WrongState => Some(GitRepository {
            url: source.url,
            reference: source.reference,
            ..GitRepository::default()
        }),
        Err(error) => return Err(error),
    };
    Ok(())
}

/// A copy without the body and the idempotency key, which belong to the request that was answered.
fn detach(request: &ApiRequest) -> ApiResult<ApiRequest> {
    let caller = request.caller.clone();
    let caller = caller.ok_or_else(|| internal("the request has no caller"))?;
    let mut copy =
        ApiRequest::on_behalf_of(caller, request.route, &request.from, &request.request_id);
    copy.query = request.query.clone();
    Ok(copy)
}

async fn deploy(
    app: &Arc<App>,
    request: &ApiRequest,
    key: &StackKey,
    body: &AppBody,
) -> ApiResult<AppApplied> {
    let deadline = Instant::now() + TIME_LIMIT;
    let is_preparing = |error: &ApiError| error.rejection.cause == Some(FailureCause::ImagePulling);
    loop {
        let attempt = apply::deploy(app, detach(request)?, key.clone(), body.clone());
        match Box::pin(attempt).await {
            Err(error) if is_preparing(&error) && Instant::now() < deadline => {}
            result => return result,
        }
        sleep(RETRY_PAUSE).await;
    }
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let key = super::key_of(app, request).await?;
    let found = app.state::<DetachedDeploys>().0.lock().get(&key).cloned();
    // The settings of a deleted namespace's deploy must not reach a later namespace of that name.
    let since = |s: &State| s.namespace(&key.namespace).map(|it| it.created);
    let since = app.control.read(since).await;
    let found = found.filter(|it| since.is_some_and(|since| it.created >= since));
    let mut view = found.ok_or_else(|| {
        ApiError::not_found(format!(
            "the leader knows no recent deploy of app {}; a restart of the leader stops a deploy in progress",
            key.name
        ))
    })?;
    let image = BuildSettings::image_name(&key.name);
    let latest = |s: &State| {
        let mut since = s.builds().rev().take_while(|it| it.created >= view.created);
        let build = since.find(|it| it.namespace == key.namespace && it.name == image);
        build.map(|it| it.id)
    };
    view.build = app.control.read(latest).await;
    view.settings
        .take_if(|_| !workloads::may_read_spec(request));
    response::json(&view)
}
