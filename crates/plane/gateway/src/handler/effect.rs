//! Tracks whether a request may have had side effects. An error describes one step, but
//! `not_applied` must be true of the whole request. Also collects warnings about those effects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::Body;
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, HeaderValue, Request, Response};
use parking_lot::Mutex;
use prism_api::ErrorBody;
use prism_types::{Outcome, Reason, Rejection};

use crate::handler::api_error::{ApiError, ApiResult};

/// Largest refusal of a leader that is read, bytes.
const REFUSAL_MAX: usize = 1 << 20;

/// Shared by all steps of one request.
#[derive(Clone, Debug, Default)]
pub(crate) struct EffectTracker(Arc<EffectFlags>);

#[derive(Debug, Default)]
struct EffectFlags {
    has_begun: AtomicBool,
    is_possible: AtomicBool,
    warnings: Mutex<Vec<HeaderValue>>,
}

impl EffectTracker {
    pub(crate) fn of(request: &mut Request<Body>) -> Self {
        request
            .extensions_mut()
            .get_or_insert_default::<Self>()
            .clone()
    }

    /// From now on it may have changed something.
    pub(crate) fn mark(&self) {
        self.0.is_possible.store(true, Ordering::Relaxed);
    }

    /// The handler of a change, or the leader, has it now.
    pub(crate) fn begin(&self) {
        self.0.has_begun.store(true, Ordering::Relaxed);
    }

    /// It is given up midway; a step that is under way may still be carried out.
    pub(crate) fn abandon(&self) {
        if self.0.has_begun.load(Ordering::Relaxed) {
            self.mark();
        }
    }

    /// Marks it unless a step has certainly changed nothing.
    pub(crate) fn record<T>(&self, step: Result<T, Rejection>) -> Result<T, Rejection> {
        if !matches!(&step, Err(why) if why.outcome == Outcome::NotApplied) {
            self.mark();
        }
        step
    }

    /// Adds a warning to the response, if the request succeeds.
    pub(crate) fn warn(&self, text: &str) {
        let printable = text.replace(|c: char| c != ' ' && !c.is_ascii_graphic(), "?");
        let mut warnings = self.0.warnings.lock();
        warnings.extend(HeaderValue::try_from(printable).ok());
    }

    pub(crate) fn write_warnings(&self, headers: &mut HeaderMap) {
        let mut warnings = self.0.warnings.lock();
        for warning in warnings.drain(..) {
            headers.append(prism_api::WARNING_HEADER, warning);
        }
    }

    fn is_possible(&self) -> bool {
        self.0.is_possible.load(Ordering::Relaxed)
    }

    /// The refusal of a later step as that of the request. Its status stays, by which clients know whether to repeat it.
    pub(crate) fn amend(&self, mut refusal: ApiError) -> ApiError {
        if self.is_possible() {
            doubt(
                &mut refusal.rejection.outcome,
                &mut refusal.rejection.message,
            );
        }
        refusal
    }

    /// The same for the answer of a leader, which does not know that another had the request before it.
    pub(crate) async fn amend_answer(&self, answer: Response<Body>) -> ApiResult<Response<Body>> {
        if !self.is_possible() || answer.status().is_success() {
            return Ok(answer);
        }
        let (mut head, body) = answer.into_parts();
        let body = axum::body::to_bytes(body, REFUSAL_MAX)
            .await
            .unwrap_or_default();
        let mut error: ErrorBody = serde_json::from_slice(&body).map_err(|why| {
            let why = format!("cannot parse the leader's error response: {why}");
            ApiError::new(Reason::NotLeader, why).retryable()
        })?;
        doubt(&mut error.outcome, &mut error.message);
        head.headers.remove(CONTENT_LENGTH);
        Ok(Response::from_parts(
            head,
            crate::handler::response::json(&error)?.into_body(),
        ))
    }
}

fn doubt(outcome: &mut Outcome, message: &mut String) {
    if *outcome == Outcome::NotApplied {
        *outcome = Outcome::Unknown;
        let step = message.replace("nothing was changed", "nothing more was changed");
        *message = format!("{step}; the request may have been applied before this error");
    }
}
