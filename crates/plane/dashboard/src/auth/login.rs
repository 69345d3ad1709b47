//! The dashboard's login page, single-use login links and logout.
//!
//! A request that needed a login is saved (`resume`), with any submitted form, and continues after the login.

use askama::Template;
use axum::body::Body;
use axum::http::header::{LOCATION, SET_COOKIE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use prism_api::{LOGIN_PATH, SessionCreated};
use url::form_urlencoded;

use super::resume::{FORM_MAX, Resume, read_form};
use super::{AuthError, IncomingRequest, Session, cookie, headers, session};
use crate::ui::standalone;

#[derive(Template)]
#[template(path = "auth/login.html")]
struct LoginPage<'a> {
    base: &'a str,
    resume: &'a Resume,
    /// The secret of a login link. If set, the page asks for confirmation instead of a token.
    code: &'a str,
    error: &'a str,
}

#[derive(Template)]
#[template(path = "auth/refused.html")]
struct RefusedPage<'a> {
    base: &'a str,
    message: &'a str,
}

pub(super) async fn show(incoming: &IncomingRequest) -> Result<Response, AuthError> {
    let query = incoming.head.uri.query().unwrap_or_default().as_bytes();
    let (resume, code) = (
        Resume::page(&form_field(query, "next")),
        form_field(query, "code"),
    );
    if code.is_empty() {
        return Ok(match Session::find(incoming).await? {
            Some(_) => redirect(incoming, &resume.next),
            None => form(incoming, &resume, "", ""),
        });
    }
    // Ask for confirmation unless the user opened the link directly. Another site must not log the
    // browser in as someone else, and a prefetch must not use up the link.
    let request_headers = &incoming.head.headers;
    let is_from_page = request_headers.contains_key("referer")
        || headers::text(request_headers, "sec-fetch-site").is_some_and(|site| site != "none");
    if is_from_page
        || request_headers.contains_key("sec-purpose")
        || incoming.head.method == Method::HEAD
    {
        return Ok(form(incoming, &resume, &code, ""));
    }
    let created = session::start_with_link(incoming, &code).await;
    Ok(finish_login(incoming, &resume, created).await)
}

pub(super) async fn submit(incoming: &IncomingRequest, body: Body) -> Result<Response, AuthError> {
    let body = read_form(body, FORM_MAX * 3 / 2).await?;
    let resume = Resume {
        form_type: form_field(&body, "form_type"),
        form: form_field(&body, "form"),
        ..Resume::page(&form_field(&body, "next"))
    };
    let created = match form_field(&body, "code").as_str() {
        "" => session::start_with_token(incoming, &form_field(&body, "token")).await,
        code => session::start_with_link(incoming, code).await,
    };
    Ok(finish_login(incoming, &resume, created).await)
}

/// Sets the cookie and resumes the interrupted request, or shows the form again.
async fn finish_login(
    incoming: &IncomingRequest,
    resume: &Resume,
    created: Result<SessionCreated, AuthError>,
) -> Response {
    let retry = |error: AuthError| {
        (error.status, form(incoming, resume, "", &error.message)).into_response()
    };
    match created {
        Ok(SessionCreated { secret, max_age }) => {
            let response = resume_request(incoming, resume, &secret)
                .await
                .unwrap_or_else(retry);
            with_cookie(incoming, response, &secret, max_age)
        }
        Err(error) => retry(error),
    }
}

async fn resume_request(
    incoming: &IncomingRequest,
    resume: &Resume,
    secret: &str,
) -> Result<Response, AuthError> {
    if !resume.has_form() {
        return Ok(redirect(incoming, &resume.next));
    }
    let session = Session::load(incoming.api.with_login(secret)).await?;
    let Some((mut head, body)) = resume.restore(&incoming.head) else {
        let message = "The saved form is damaged. Go back and send it again.";
        return Err(AuthError::new(StatusCode::BAD_REQUEST, message));
    };
    head.extensions.insert(session);
    Ok(incoming.dispatch(head, body).await)
}

pub(super) async fn log_out(incoming: &IncomingRequest) -> Result<Response, AuthError> {
    session::end(incoming).await?;
    Ok(with_cookie(incoming, redirect(incoming, LOGIN_PATH), "", 0))
}

/// Responds to a request without a session by asking the user to log in.
pub(super) async fn require_login(
    incoming: &IncomingRequest,
    body: Body,
) -> Result<Response, AuthError> {
    if !headers::is_navigation(&incoming.head.headers) {
        let message = "You are logged out. Log in and try again.";
        return Err(AuthError::new(StatusCode::UNAUTHORIZED, message));
    }
    let resume = Resume::capture(&incoming.head, body).await?;
    if resume.has_form() {
        return Ok((StatusCode::UNAUTHORIZED, form(incoming, &resume, "", "")).into_response());
    }
    let next: String = form_urlencoded::byte_serialize(resume.next.as_bytes()).collect();
    Ok(redirect(incoming, &format!("{LOGIN_PATH}?next={next}")))
}

pub(super) fn error_response(incoming: &IncomingRequest, error: &AuthError) -> Response {
    if !headers::is_navigation(&incoming.head.headers) {
        return (error.status, error.message.clone()).into_response();
    }
    let (base, message) = (incoming.address.base.as_str(), error.message.as_str());
    let page = standalone(base, "Request failed", &[], &RefusedPage { base, message });
    (error.status, page).into_response()
}

fn redirect(incoming: &IncomingRequest, target: &str) -> Response {
    let location = format!("{}{target}", incoming.address.base);
    let text = format!("See {location}\n");
    (StatusCode::SEE_OTHER, [(LOCATION, location)], text).into_response()
}

fn form(incoming: &IncomingRequest, resume: &Resume, code: &str, error: &str) -> Response {
    let base = incoming.address.base.as_str();
    let page = LoginPage {
        base,
        resume,
        code,
        error,
    };
    standalone(base, "Log in", &[], &page)
}

fn with_cookie(
    incoming: &IncomingRequest,
    mut response: Response,
    secret: &str,
    max_age: u64,
) -> Response {
    let cookie = cookie::write(&incoming.address, &incoming.head.headers, secret, max_age);
    response.headers_mut().append(SET_COOKIE, cookie);
    response
}

fn form_field(encoded: &[u8], name: &str) -> String {
    let found = form_urlencoded::parse(encoded).find(|(key, _)| key == name);
    found
        .map(|(_, value)| value.into_owned())
        .unwrap_or_default()
}
