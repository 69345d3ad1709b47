//! The dashboard's login page, single-use login links and logout.
//!
//! A request that needed a login is saved (`resume`), with any submitted form, and continues after the login.

use std::net::SocketAddr;
use std::time::Instant;

use askama::Template;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::header::{LOCATION, RETRY_AFTER, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use prism_api::{LOGIN_PATH, SessionCreated};
use url::form_urlencoded;

use super::oidc::{self, ProviderLink};
use super::resume::{FORM_MAX, RESUME_PATH, Resume, read_form};
use super::{AuthError, IncomingRequest, Session, SessionPath, cookie, failures, headers, session};
use crate::ui::standalone;

#[derive(Template)]
#[template(path = "auth/login.html")]
struct LoginPage<'a> {
    base: &'a str,
    resume: &'a Resume,
    /// The secret of a login link. If set, the page asks for confirmation instead of a token.
    code: &'a str,
    error: &'a str,
    provider: Option<ProviderLink>,
    has_ended: bool,
    /// Whether the page's script should first try the session that the browser remembers.
    may_have_session: bool,
}

#[derive(Template)]
#[template(path = "auth/refused.html")]
struct RefusedPage<'a> {
    base: &'a str,
    message: &'a str,
}

pub(super) async fn show(incoming: &IncomingRequest) -> Result<Response, AuthError> {
    let resume = Resume::page(&query_field(incoming, "next"));
    let code = query_field(incoming, "code");
    if code.is_empty() {
        return Ok(match Session::find(incoming).await? {
            Some(_) => redirect(incoming, &resume.next),
            // "Save link as" has no session. The status keeps it from saving the form as the file.
            None if resume.is_download() => (
                StatusCode::UNAUTHORIZED,
                form(incoming, &resume, "", "").await,
            )
                .into_response(),
            None => form(incoming, &resume, "", "").await,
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
        return Ok(form(incoming, &resume, &code, "").await);
    }
    let created = session::start_with_link(incoming, &code).await;
    Ok(finish_login(incoming, &resume, created).await)
}

pub(super) async fn submit(incoming: &IncomingRequest, body: Body) -> Result<Response, AuthError> {
    let body = read_form(body, FORM_MAX * 3 / 2).await?;
    let resume = read_resume(&body);
    let created = match form_field(&body, "code").as_str() {
        "" => session::start_with_token(incoming, &form_field(&body, "token")).await,
        code => session::start_with_link(incoming, code).await,
    };
    Ok(finish_login(incoming, &resume, created).await)
}

fn read_resume(body: &[u8]) -> Resume {
    Resume {
        form_type: form_field(body, "form_type"),
        form: form_field(body, "form"),
        ..Resume::page(&form_field(body, "next"))
    }
}

/// Sets the cookie and resumes the interrupted request, or shows the form again.
pub(super) async fn finish_login(
    incoming: &IncomingRequest,
    resume: &Resume,
    created: Result<SessionCreated, AuthError>,
) -> Response {
    let SessionCreated { secret, max_age } = match created {
        Ok(created) => created,
        Err(error) => return refuse_login(incoming, resume, &error).await,
    };
    let (status, target) = if resume.has_form() {
        (StatusCode::TEMPORARY_REDIRECT, RESUME_PATH)
    } else {
        (StatusCode::SEE_OTHER, resume.next.as_str())
    };
    let location = SessionPath::of(&secret).join(&incoming.address.base, target);
    let response = (status, [(LOCATION, location)]).into_response();
    with_cookie(incoming, response, &secret, max_age)
}

async fn refuse_login(incoming: &IncomingRequest, resume: &Resume, error: &AuthError) -> Response {
    let peer = incoming.head.extensions.get::<ConnectInfo<SocketAddr>>();
    let is_excess = error.status.is_client_error()
        && peer.is_some_and(|peer| incoming.failures.record(peer.0.ip(), Instant::now()));
    if !is_excess {
        return (
            error.status,
            form(incoming, resume, "", &error.message).await,
        )
            .into_response();
    }
    tokio::time::sleep(failures::DELAY).await;
    let message = format!(
        "Too many failed logins from your address: {}",
        error.message
    );
    let retry = [(RETRY_AFTER, failures::WINDOW.as_secs().to_string())];
    (
        StatusCode::TOO_MANY_REQUESTS,
        retry,
        form(incoming, resume, "", &message).await,
    )
        .into_response()
}

/// Extracts the interrupted request from a login form.
pub(super) async fn saved_request(
    incoming: &IncomingRequest,
    body: Body,
) -> Result<(Parts, Body), AuthError> {
    let resume = read_resume(&read_form(body, FORM_MAX * 3 / 2).await?);
    resume.restore(&incoming.head).ok_or_else(|| {
        let message = "The saved form is damaged. Go back and send it again.";
        AuthError::new(StatusCode::BAD_REQUEST, message)
    })
}

pub(super) async fn log_out(incoming: &IncomingRequest) -> Result<Response, AuthError> {
    let mut response = end_session(incoming).await?;
    // A page's script also ends the session that a new login has replaced.
    if headers::is_navigation(&incoming.head.headers) {
        oidc::mark_logged_out(incoming, &mut response);
    }
    Ok(response)
}

async fn end_session(incoming: &IncomingRequest) -> Result<Response, AuthError> {
    let Some(secret) = incoming.secret() else {
        // Outside its path, a session may still exist. The login page then returns to it.
        let ended = if incoming.session_path.is_some() {
            "?ended=logout"
        } else {
            ""
        };
        return Ok(redirect(incoming, &format!("{LOGIN_PATH}{ended}")));
    };
    session::end(incoming, &secret).await?;
    let response = redirect(incoming, &format!("{LOGIN_PATH}?ended=logout"));
    Ok(with_cookie(incoming, response, &secret, 0))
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
    if !incoming.head.method.is_safe() {
        let problem = match resume.has_form() {
            true => "",
            false => {
                "Your session has ended, and nothing was changed. Forms with secrets are not kept, so log in and fill it in again."
            }
        };
        return Ok((
            StatusCode::UNAUTHORIZED,
            form(incoming, &resume, "", problem).await,
        )
            .into_response());
    }
    let next: String = form_urlencoded::byte_serialize(resume.next.as_bytes()).collect();
    let ended = if incoming.session_path.is_some() {
        "&ended=session"
    } else {
        ""
    };
    Ok(redirect(
        incoming,
        &format!("{LOGIN_PATH}?next={next}{ended}"),
    ))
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

async fn form(incoming: &IncomingRequest, resume: &Resume, code: &str, error: &str) -> Response {
    let base = incoming.address.base.as_str();
    let page = LoginPage {
        base,
        resume,
        code,
        error,
        provider: oidc::provider_link(incoming, resume).await,
        has_ended: query_field(incoming, "ended") == "session",
        may_have_session: code.is_empty()
            && error.is_empty()
            && !resume.has_form()
            && query_field(incoming, "ended").is_empty(),
    };
    standalone(base, "Log in", &["js/login.js"], &page)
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

pub(super) fn query_field(incoming: &IncomingRequest, name: &str) -> String {
    form_field(
        incoming.head.uri.query().unwrap_or_default().as_bytes(),
        name,
    )
}

fn form_field(encoded: &[u8], name: &str) -> String {
    let found = form_urlencoded::parse(encoded).find(|(key, _)| key == name);
    found
        .map(|(_, value)| value.into_owned())
        .unwrap_or_default()
}
