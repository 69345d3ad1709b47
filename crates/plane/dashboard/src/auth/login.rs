//! The login page, login links and logout.

use askama::Template;
use axum::body::Body;
use axum::http::header::{LOCATION, SET_COOKIE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use prism_api::{LOGIN_PATH, SessionCreated};
use url::form_urlencoded;

use super::resume::{FORM_MAX, Resume, read_form};
use super::{Refusal, Session, Visit, cookie, headers, session};
use crate::ui::standalone;

#[derive(Template)]
#[template(path = "auth/login.html")]
struct LoginPage<'a> {
    base: &'a str,
    resume: &'a Resume,
    /// A link's secret to confirm, instead of asking for a token.
    code: &'a str,
    error: &'a str,
}

#[derive(Template)]
#[template(path = "auth/refused.html")]
struct RefusedPage<'a> {
    base: &'a str,
    message: &'a str,
}

pub(super) async fn show(visit: &Visit) -> Result<Response, Refusal> {
    let query = visit.head.uri.query().unwrap_or_default().as_bytes();
    let (resume, code) = (Resume::page(&field(query, "next")), field(query, "code"));
    if code.is_empty() {
        return Ok(match Session::find(visit).await? {
            Some(_) => redirect(visit, &resume.next),
            None => form(visit, &resume, "", ""),
        });
    }
    // Another site must not switch the browser's identity, and a prefetch must not use up the link.
    let request = &visit.head.headers;
    let is_from_page = request.contains_key("referer")
        || headers::text(request, "sec-fetch-site").is_some_and(|site| site != "none");
    if is_from_page || request.contains_key("sec-purpose") || visit.head.method == Method::HEAD {
        return Ok(form(visit, &resume, &code, ""));
    }
    let created = session::start_with_link(visit, &code).await;
    Ok(finish(visit, &resume, created).await)
}

pub(super) async fn submit(visit: &Visit, body: Body) -> Result<Response, Refusal> {
    let body = read_form(body, FORM_MAX * 3 / 2).await?;
    let resume = Resume {
        form_type: field(&body, "form_type"),
        form: field(&body, "form"),
        ..Resume::page(&field(&body, "next"))
    };
    let created = match field(&body, "code").as_str() {
        "" => session::start_with_token(visit, &field(&body, "token")).await,
        code => session::start_with_link(visit, code).await,
    };
    Ok(finish(visit, &resume, created).await)
}

/// Sets the cookie and resumes the interrupted request, or shows the form again.
async fn finish(
    visit: &Visit,
    resume: &Resume,
    created: Result<SessionCreated, Refusal>,
) -> Response {
    let retry = |refusal: Refusal| {
        (refusal.status, form(visit, resume, "", &refusal.message)).into_response()
    };
    match created {
        Ok(SessionCreated { secret, max_age }) => {
            let response = proceed(visit, resume, &secret).await.unwrap_or_else(retry);
            with_cookie(visit, response, &secret, max_age)
        }
        Err(refusal) => retry(refusal),
    }
}

async fn proceed(visit: &Visit, resume: &Resume, secret: &str) -> Result<Response, Refusal> {
    if !resume.has_form() {
        return Ok(redirect(visit, &resume.next));
    }
    let session = Session::load(visit.api.with_login(secret)).await?;
    let Some((mut head, body)) = resume.restore(&visit.head) else {
        let message = "The saved form is damaged. Go back and send it again.";
        return Err(Refusal::new(StatusCode::BAD_REQUEST, message));
    };
    head.extensions.insert(session);
    Ok(visit.page(head, body).await)
}

pub(super) async fn log_out(visit: &Visit) -> Result<Response, Refusal> {
    session::end(visit).await?;
    Ok(with_cookie(visit, redirect(visit, LOGIN_PATH), "", 0))
}

/// Responds to a request without a session.
pub(super) async fn require(visit: &Visit, body: Body) -> Result<Response, Refusal> {
    if !headers::is_navigation(&visit.head.headers) {
        let message = "You are logged out. Log in and try again.";
        return Err(Refusal::new(StatusCode::UNAUTHORIZED, message));
    }
    let resume = Resume::capture(&visit.head, body).await?;
    if resume.has_form() {
        return Ok((StatusCode::UNAUTHORIZED, form(visit, &resume, "", "")).into_response());
    }
    let next: String = form_urlencoded::byte_serialize(resume.next.as_bytes()).collect();
    Ok(redirect(visit, &format!("{LOGIN_PATH}?next={next}")))
}

pub(super) fn refused(visit: &Visit, refusal: &Refusal) -> Response {
    if !headers::is_navigation(&visit.head.headers) {
        return (refusal.status, refusal.message.clone()).into_response();
    }
    let (base, message) = (visit.address.base.as_str(), refusal.message.as_str());
    let page = standalone(base, "Request failed", &[], &RefusedPage { base, message });
    (refusal.status, page).into_response()
}

fn redirect(visit: &Visit, target: &str) -> Response {
    let location = format!("{}{target}", visit.address.base);
    let text = format!("See {location}\n");
    (StatusCode::SEE_OTHER, [(LOCATION, location)], text).into_response()
}

fn form(visit: &Visit, resume: &Resume, code: &str, error: &str) -> Response {
    let base = visit.address.base.as_str();
    let page = LoginPage {
        base,
        resume,
        code,
        error,
    };
    standalone(base, "Log in", &[], &page)
}

fn with_cookie(visit: &Visit, mut response: Response, secret: &str, max_age: u64) -> Response {
    let cookie = cookie::write(&visit.address, &visit.head.headers, secret, max_age);
    response.headers_mut().append(SET_COOKIE, cookie);
    response
}

fn field(encoded: &[u8], name: &str) -> String {
    let found = form_urlencoded::parse(encoded).find(|(key, _)| key == name);
    found
        .map(|(_, value)| value.into_owned())
        .unwrap_or_default()
}
