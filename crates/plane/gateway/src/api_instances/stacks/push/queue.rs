//! Runs one redeploy per stack at a time. Pushes that arrive meanwhile share the next one.
//! An empty internal secret marks each stack with an unfinished push, for the next leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prism_api::{Op, Route};
use prism_state::{AccessCommand, Command, SecretRecord, StackCommand, StackRecord, State};
use prism_types::Reason;
use tokio::sync::OwnedMutexGuard;

use crate::api_instances::stacks::secrets::SavedRequest;
use crate::api_instances::stacks::{StackKey, apply};
use crate::app::{App, run_to_completion};
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::middleware::{auth, pipeline};

/// Seconds before each further attempt after a temporary error. Senders do not deliver again.
const RETRY_PAUSES: [u64; 5] = [1, 5, 15, 60, 180];
const MARKER_PREFIX: &str = ".push.";

/// The delivery that the audit event names.
#[derive(Debug, Default)]
pub struct PushOrigin {
    from: String,
    request_id: String,
}

/// The stacks that are being redeployed, each with its latest waiting push.
#[derive(Debug, Default)]
pub struct PushQueue(Mutex<BTreeMap<StackKey, Option<PushOrigin>>>);

impl PushQueue {
    pub(crate) fn is_deploying(&self, stack: &StackRecord) -> bool {
        self.0.lock().contains_key(&StackKey {
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
        })
    }

    /// Returns whether the stack needs a task.
    pub fn add(&self, key: &StackKey, origin: PushOrigin) -> bool {
        self.0.lock().insert(key.clone(), Some(origin)).is_none()
    }

    /// After `None`, the stack's task must end.
    pub fn take(&self, key: &StackKey) -> Option<PushOrigin> {
        let mut all = self.0.lock();
        let next = all.get_mut(key)?.take();
        if next.is_none() {
            all.remove(key);
        }
        next
    }
}

fn marker_name(key: &StackKey) -> String {
    format!("{MARKER_PREFIX}{}", key.name)
}

/// Keeps a finishing redeploy from removing the marker of a new push.
async fn lock_marker(app: &App, key: &StackKey) -> OwnedMutexGuard<()> {
    app.locks
        .turn(format!("push {} {}", key.namespace, key.name))
        .await
}

/// Returns once the push is stored.
pub(super) async fn enqueue(app: &Arc<App>, key: StackKey, request: &ApiRequest) -> ApiResult<()> {
    let origin = PushOrigin {
        from: request.from.clone(),
        request_id: request.request_id.clone(),
    };
    let app = app.clone();
    run_to_completion(async move {
        let _lock = lock_marker(&app, &key).await;
        let marker = SecretRecord {
            namespace: key.namespace.clone(),
            name: marker_name(&key),
            sealed: Vec::new(),
            updated: app.control.now(),
            vault: None,
        };
        app.control
            .propose(Command::Access(AccessCommand::SetSecret(marker)), None)
            .await?;
        start(&app, key, origin);
        Ok(())
    })
    .await
}

/// Deploys the pushes that an earlier leader accepted and did not finish.
pub(crate) async fn resume_pushes(app: &Arc<App>) {
    let marked = |s: &State| -> Vec<StackKey> {
        let keys = s.secrets().filter_map(|secret| {
            Some(StackKey {
                name: secret.name.strip_prefix(MARKER_PREFIX)?.parse().ok()?,
                namespace: secret.namespace.clone(),
            })
        });
        keys.collect()
    };
    for key in app.control.read(marked).await {
        start(app, key, PushOrigin::default());
    }
}

fn start(app: &Arc<App>, key: StackKey, origin: PushOrigin) {
    if app.pushes.add(&key, origin) {
        let work = deploy_queued(app.clone(), key);
        prism_spawn::task(app.stop.clone().run_until_cancelled_owned(work));
    }
}

async fn deploy_queued(app: Arc<App>, key: StackKey) {
    let mut is_finished = false;
    loop {
        let lock = lock_marker(&app, &key).await;
        let Some(origin) = app.pushes.take(&key) else {
            if is_finished && !app.stop.is_cancelled() {
                let remove = Command::Access(AccessCommand::RemoveSecret(
                    key.namespace.clone(),
                    marker_name(&key),
                ));
                let _next_leader_repeats_it = app.control.propose(remove, None).await;
            }
            return;
        };
        drop(lock);
        is_finished = deploy_with_retries(&app, &key, &origin).await;
    }
}

/// Returns whether the push was deployed, its failure was recorded, or its stack is gone.
async fn deploy_with_retries(app: &Arc<App>, key: &StackKey, origin: &PushOrigin) -> bool {
    let mut pauses = RETRY_PAUSES.into_iter();
    while let Err(error) = deploy_as_author(app, key, origin).await {
        let (StackKey { namespace, name }, message) = (key.clone(), error.rejection.message);
        tracing::warn!(%namespace, stack = %name, error = %message, "a push was not deployed");
        let recorded = app
            .control
            .propose(
                Command::Stack(StackCommand::RecordError {
                    namespace,
                    name,
                    message,
                }),
                None,
            )
            .await;
        if let Err(why) = recorded {
            return why.reason == Reason::NotFound;
        }
        match pauses.next().filter(|_| error.rejection.retryable) {
            Some(seconds) => tokio::time::sleep(Duration::from_secs(seconds)).await,
            None => break,
        }
    }
    true
}

async fn deploy_as_author(app: &Arc<App>, key: &StackKey, origin: &PushOrigin) -> ApiResult<()> {
    let route = Route::of(Op::StackRedeploy);
    pipeline::check_disk_space(app, route)?;
    let saved = SavedRequest::read(app, key).await?;
    let caller = auth::reauthorize(
        &app.control,
        saved.author,
        saved.certificate.as_deref(),
        route,
    )
    .await;
    let caller = caller.and_then(|caller| caller.in_namespace(&key.namespace, route));
    let caller = caller.map_err(|mut error| {
        error.rejection.message = format!(
            "a push needs the rights of the last `prismctl stack up`, so run that again: {}",
            error.rejection.message
        );
        error
    })?;
    let request = ApiRequest {
        route: Route::of(Op::StackPush),
        params: Vec::new(),
        query: Default::default(),
        body: Default::default(),
        memory: Default::default(),
        key: None,
        effect: Default::default(),
        caller: Some(caller),
        from: origin.from.clone(),
        request_id: origin.request_id.clone(),
        legacy_digest: None,
        headers: Default::default(),
    };
    apply::deploy(app, request, key.clone(), saved.body)
        .await
        .map(drop)
}
