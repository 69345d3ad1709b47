//! Delivers a request to the leader, even if leadership changes before the response.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderValue, Request, Response};
use prism_api::Route;
use prism_types::Id;

use crate::api_error::ApiResult;
use crate::app::App;
use crate::client::Client;
use crate::effect::EffectTracker;
use crate::forward::{self, ForwardError, ReplayableRequest};
use crate::leader_router::{LeaderRouter, RouteTarget};
use crate::logins::LoginSecret;
use crate::pipeline::{X_CLIENT, X_FROM, X_REQUEST_ID};

/// How long it is tried to hand a request on, and the pause between two attempts.
const HAND_ON: Duration = Duration::from_secs(5);
const HAND_ON_PAUSE: Duration = Duration::from_millis(50);
/// A leader that had a read for so long was at work on it.
const WAITED: Duration = Duration::from_secs(1);

/// What came of handing a request on.
pub(crate) enum ForwardOutcome {
    Answered(Response<Body>),
    /// This server leads by now.
    Back(Arc<App>, Box<ReplayableRequest>),
}

/// Hands a request on to the leader; if it was not sent, and can be sent again, to whoever leads next.
pub(crate) async fn hand_on(
    router: &LeaderRouter,
    route: &Route,
    leader: String,
    mut request: Request<Body>,
    whence: (&str, &str),
) -> ApiResult<ForwardOutcome> {
    let effect = EffectTracker::of(&mut request);
    for (name, text) in [(X_REQUEST_ID, whence.0), (X_FROM, whence.1)] {
        if let Ok(value) = HeaderValue::from_str(text) {
            request.headers_mut().insert(name, value);
        }
    }
    // From outside nobody says by a header who they are.
    LoginSecret::write_header(&mut request);
    crate::sandbox_credential::write_header(&mut request);
    request.headers_mut().remove(X_CLIENT);
    if let Some(client) = Client::of(&request)
        && let Ok(value) = HeaderValue::from_str(&client.to_string())
    {
        request.headers_mut().insert(X_CLIENT, value);
    }
    let (mut request, mut again) = ReplayableRequest::hold(route, request).await?;
    if route.changes() {
        effect.begin();
    }
    let mut leader = leader;
    let began = Instant::now();
    let (mut sent, mut end) = (began, began + HAND_ON);
    loop {
        let lost = match send(router, &leader, request, again).await {
            Ok(answer) => {
                return effect
                    .amend_answer(answer)
                    .await
                    .map(ForwardOutcome::Answered);
            }
            Err(lost) => lost,
        };
        if route.changes() && matches!(lost, ForwardError::Unknown(..)) {
            effect.mark();
        }
        // A wait may be older than that when its leader is lost.
        if !route.changes()
            && matches!(lost, ForwardError::Unknown(..))
            && (end == began + HAND_ON || sent.elapsed() >= WAITED)
        {
            end = Instant::now() + HAND_ON;
        }
        let mut held = match lost {
            ForwardError::Unsent(_, Some(held)) => held,
            ForwardError::Unknown(_, Some(held)) if Instant::now() < end => held,
            ForwardError::Unknown(why, _) if !route.changes() => {
                return Err(forward::refusal(ForwardError::Unsent(why, None)));
            }
            lost => return Err(forward::refusal(lost)),
        };
        if Instant::now() > end {
            return Err(router.nobody());
        }
        held.shorten_wait(std::mem::replace(&mut sent, Instant::now()).elapsed());
        tokio::time::sleep(HAND_ON_PAUSE).await;
        match router.place().await? {
            RouteTarget::There(next) => leader = next,
            RouteTarget::Here(app) => return Ok(ForwardOutcome::Back(app, held)),
        }
        request = held.request();
        again = Some(held);
    }
}

/// A wait is answered as things are when this server stops.
async fn send(
    router: &LeaderRouter,
    leader: &str,
    request: Request<Body>,
    again: Option<Box<ReplayableRequest>>,
) -> Result<Response<Body>, ForwardError> {
    let to = (leader, &router.deps.seats);
    let mut waiting = match again {
        Some(again) if again.waits() => again,
        again => return router.forwarder.send(to, request, again).await,
    };
    // When it is sent again, its name may mean newer work.
    if let Some(lookup) = waiting.lookup() {
        let found = router
            .forwarder
            .send(to, lookup, Some(waiting.clone()))
            .await?;
        match axum::body::to_bytes(found.into_body(), usize::MAX).await {
            // A refusal has no id, and is given to the wait itself too.
            Ok(body) => {
                if let Ok(IdBody { id }) = serde_json::from_slice(&body) {
                    waiting.pin(id);
                }
            }
            Err(why) => return Err(ForwardError::Unsent(why.to_string(), Some(waiting))),
        }
    }
    let sent = router
        .forwarder
        .send(to, waiting.request(), Some(waiting.clone()));
    if let Some(answer) = router.stop.run_until_cancelled(sent).await {
        return answer;
    }
    waiting.shorten_wait(Duration::MAX);
    router.forwarder.send(to, waiting.request(), None).await
}

#[derive(serde::Deserialize)]
struct IdBody {
    id: Id,
}
