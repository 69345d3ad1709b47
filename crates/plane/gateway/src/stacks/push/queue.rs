//! Runs one redeploy per stack at a time. Pushes that arrive meanwhile share the next one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prism_api::{Op, Route};
use prism_state::{Command, StackRecord};

use crate::api_error::ApiResult;
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::stacks::secrets::SavedRequest;
use crate::stacks::{StackKey, apply};
use crate::{auth, pipeline};

/// Seconds before each further attempt after a temporary error. Senders do not deliver again.
const RETRY_PAUSES: [u64; 5] = [1, 5, 15, 60, 180];

/// The delivery that the audit event names.
#[derive(Debug, Default)]
struct PushOrigin {
    from: String,
    request_id: String,
}

/// The stacks that are being redeployed, each with its latest waiting push.
#[derive(Debug, Default)]
pub(crate) struct PushQueue(Mutex<BTreeMap<StackKey, Option<PushOrigin>>>);

impl PushQueue {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<StackKey, Option<PushOrigin>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_deploying(&self, stack: &StackRecord) -> bool {
        self.lock().contains_key(&StackKey {
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
        })
    }

    /// Returns whether the stack needs a task.
    fn add(&self, key: &StackKey, origin: PushOrigin) -> bool {
        self.lock().insert(key.clone(), Some(origin)).is_none()
    }

    /// After `None`, the stack's task must end.
    fn take(&self, key: &StackKey) -> Option<PushOrigin> {
        let mut all = self.lock();
        let next = all.get_mut(key)?.take();
        if next.is_none() {
            all.remove(key);
        }
        next
    }
}

pub(super) fn enqueue(app: &Arc<App>, key: StackKey, request: &ApiRequest) {
    let origin = PushOrigin {
        from: request.from.clone(),
        request_id: request.request_id.clone(),
    };
    if app.pushes.add(&key, origin) {
        let app = app.clone();
        tokio::spawn(async move {
            while let Some(origin) = app.pushes.take(&key) {
                app.stop
                    .run_until_cancelled(deploy_with_retries(&app, &key, &origin))
                    .await;
            }
        });
    }
}

async fn deploy_with_retries(app: &Arc<App>, key: &StackKey, origin: &PushOrigin) {
    let mut pauses = RETRY_PAUSES.into_iter();
    while let Err(error) = deploy_as_author(app, key, origin).await {
        let (StackKey { namespace, name }, message) = (key.clone(), error.rejection.message);
        tracing::warn!(%namespace, stack = %name, error = %message, "a push was not deployed");
        let recorded = app
            .control
            .propose(
                Command::RecordStackError {
                    namespace,
                    name,
                    message,
                },
                None,
            )
            .await;
        match pauses
            .next()
            .filter(|_| error.rejection.retryable && recorded.is_ok())
        {
            Some(seconds) => tokio::time::sleep(Duration::from_secs(seconds)).await,
            None => return,
        }
    }
}

async fn deploy_as_author(app: &Arc<App>, key: &StackKey, origin: &PushOrigin) -> ApiResult<()> {
    let route = Route::of(Op::StackRedeploy);
    pipeline::refuse_when_full(app, route)?;
    let saved = SavedRequest::read(app, key).await?;
    let caller = auth::recall(
        &app.control,
        saved.author,
        saved.certificate.as_deref(),
        route,
    )
    .await;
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
        room: Default::default(),
        key: None,
        effect: Default::default(),
        caller: Some(caller),
        from: origin.from.clone(),
        request_id: origin.request_id.clone(),
        digest_of_bytes: None,
        headers: Default::default(),
    };
    apply::deploy(app, request, key.clone(), saved.body)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pushes_during_a_redeploy_share_one_more() {
        let queue = PushQueue::default();
        let key = StackKey {
            namespace: "a".parse().unwrap(),
            name: "b".parse().unwrap(),
        };
        let push = || queue.add(&key, PushOrigin::default());
        assert!(push() && queue.take(&key).is_some());
        assert_eq!([push(), push()], [false, false]);
        assert!(queue.take(&key).is_some());
        assert!(queue.take(&key).is_none());
        assert!(push());
    }
}
