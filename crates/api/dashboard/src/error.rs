//! Errors of pages and actions, shown as a page to people and as text to scripts.

use askama::Template;
use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use prism_api::ErrorBody;
use prism_frontend::ApiError;
use prism_types::Outcome;

use crate::ui::{Facts, Layout};
use crate::{PageContext, format};

pub(crate) type PageResult<T = Response> = Result<T, PageError>;

#[derive(Clone, Debug)]
pub(crate) struct PageError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// The API's response, if the error came from there.
    pub(crate) api: Option<Box<ErrorBody>>,
}

#[derive(Template)]
#[template(path = "ui/error.html")]
struct ErrorPage {
    message: String,
    may_have_applied: bool,
    facts: Facts,
    events_url: Option<String>,
}

impl PageError {
    fn new(status: StatusCode, message: String) -> Self {
        Self {
            status,
            message,
            api: None,
        }
    }

    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message.to_string())
    }

    pub(crate) fn forbidden(message: impl ToString) -> Self {
        Self::new(StatusCode::FORBIDDEN, message.to_string())
    }

    pub(crate) fn conflict(message: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, message.to_string())
    }

    pub(crate) fn not_found(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, message.to_string())
    }

    pub(crate) fn internal(message: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message.to_string())
    }

    /// Whether the request may have taken effect despite the error.
    pub(crate) fn may_have_applied(&self) -> bool {
        let api = self.api.as_ref();
        api.is_some_and(|error| error.outcome == Outcome::Unknown)
    }

    pub(crate) fn page(&self, cx: &PageContext) -> PageResult {
        let title = match self.status.as_u16() {
            401 => "Logged out",
            403 => "Not allowed",
            404 => "Not found",
            410 => "No longer available",
            429 | 503 => "Temporarily unavailable",
            500.. => "Server error",
            _ => "Request refused",
        };
        let api = self.api.as_deref();
        // Events can outlive a deleted resource.
        let subject = cx.param("id");
        let is_missing =
            matches!(self.status.as_u16(), 404 | 410) && subject.parse::<prism_types::Id>().is_ok();
        let page = ErrorPage {
            message: format::capitalize(&self.message),
            may_have_applied: self.may_have_applied(),
            facts: api.map_or_else(Facts::new, |error| {
                Facts::new()
                    .text("Code", &error.code)
                    .text("Request ID", &error.request_id)
            }),
            events_url: (is_missing && cx.can(prism_api::Op::EventList))
                .then(|| cx.url_with("/ui/events", &[("subject", subject)])),
        };
        Layout::new(title).status(self.status).render(cx, &page)
    }
}

impl From<ApiError> for PageError {
    fn from(error: ApiError) -> Self {
        Self {
            status: error.status,
            message: error.message,
            api: error.body,
        }
    }
}

impl From<askama::Error> for PageError {
    fn from(error: askama::Error) -> Self {
        Self::internal(format!("cannot render the page: {error}"))
    }
}

/// The router replaces this text with [`PageError::page`] when a browser navigates.
impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        let (status, message) = (self.status, self.message.clone());
        (status, Extension(self), message).into_response()
    }
}
