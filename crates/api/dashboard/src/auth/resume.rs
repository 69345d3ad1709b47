//! Carries an interrupted link or form through the login page, without storing it on the server.

use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prism_api::LOGIN_PATH;
use url::{Position, Url};

use super::{AuthError, headers, is_page};

/// Maximum size of an interrupted form. Anyone can send one, so the limit is low.
pub(super) const FORM_MAX: usize = 256 << 10;
/// Receives the login form again, within the new session, and sends the form saved in it.
pub(super) const RESUME_PATH: &str = "/ui/resume";
const DOWNLOAD_SUFFIXES: [&str; 7] = [
    "/archive",
    "/download",
    "/file",
    "/link",
    "/results",
    "/value",
    ".csv",
];
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// What to do after login.
#[derive(Debug)]
pub(super) struct Resume {
    /// A dashboard path and query, without the base path.
    pub(super) next: String,
    /// The content type of the form to send to `next`; empty if there is no form.
    pub(super) form_type: String,
    /// The form's body. Base64 keeps its line endings and uploaded files intact.
    pub(super) form: String,
}

impl Resume {
    /// Returns to `target` if it is a dashboard page, and otherwise to the overview.
    pub(super) fn page(target: &str) -> Self {
        let url = Url::parse(&format!("http://dashboard{target}")).ok();
        let url = url.filter(|url| {
            target.starts_with('/')
                && is_page(url.path())
                && !url.path().starts_with(LOGIN_PATH)
                && url.path() != RESUME_PATH
        });
        Self {
            next: url.map_or("/".to_owned(), |url| {
                url[Position::BeforePath..Position::AfterQuery].to_owned()
            }),
            form_type: String::new(),
            form: String::new(),
        }
    }

    pub(super) async fn capture(head: &Parts, body: Body) -> Result<Self, AuthError> {
        let mut resume = Self::page(super::target(head));
        if !head.method.is_safe() {
            let body = read_form(body, FORM_MAX).await?;
            if has_secret_field(&body) {
                return Ok(resume);
            }
            let form_type = headers::text(&head.headers, "content-type");
            resume.form_type = form_type
                .unwrap_or("application/x-www-form-urlencoded")
                .to_owned();
            resume.form = URL_SAFE_NO_PAD.encode(body);
        }
        Ok(resume)
    }

    /// Whether `next` is a file instead of a page.
    pub(super) fn is_download(&self) -> bool {
        let path = self.next.split('?').next().unwrap_or_default();
        DOWNLOAD_SUFFIXES
            .iter()
            .any(|suffix| path.ends_with(suffix))
    }

    pub(super) fn has_form(&self) -> bool {
        !self.form_type.is_empty()
    }

    /// Rebuilds the interrupted request from the login request, unless the fields are damaged.
    pub(super) fn restore(&self, login: &Parts) -> Option<(Parts, Body)> {
        let body = URL_SAFE_NO_PAD.decode(&self.form).ok()?;
        let mut head = login.clone();
        head.uri = self.next.parse().ok()?;
        head.headers
            .insert(CONTENT_TYPE, HeaderValue::from_str(&self.form_type).ok()?);
        head.headers
            .insert(CONTENT_LENGTH, HeaderValue::from(body.len()));
        Some((head, Body::from(body)))
    }
}

/// Whether a URL-encoded or multipart form has a field whose name starts with `secret_`. Such a
/// form is dropped, because the login page would contain it.
fn has_secret_field(body: &[u8]) -> bool {
    let contains = |marker: &[u8]| body.windows(marker.len()).any(|it| it == marker);
    body.starts_with(b"secret_") || contains(b"&secret_") || contains(b"; name=\"secret_")
}

pub(super) async fn read_form(body: Body, limit: usize) -> Result<Bytes, AuthError> {
    if let Ok(Ok(bytes)) = tokio::time::timeout(READ_TIMEOUT, to_bytes(body, limit)).await {
        return Ok(bytes);
    }
    let message = format!(
        "The form was incomplete or larger than {} KiB. Log in, then send it again.",
        limit >> 10
    );
    Err(AuthError::new(StatusCode::BAD_REQUEST, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_form_with_a_secret_is_not_kept() {
        for (body, is_kept) in [
            ("name=secret_a", true),
            ("secret_value=a", false),
            ("url=a&secret_token=", false),
            (
                "Content-Disposition: form-data; name=\"secret_file\"",
                false,
            ),
        ] {
            let request = axum::http::Request::post("/ui/secrets/new").body(());
            let resume = Resume::capture(&request.unwrap().into_parts().0, body.into()).await;
            assert_eq!(resume.ok().map(|it| it.has_form()), Some(is_kept), "{body}");
        }
    }

    #[test]
    fn login_returns_only_to_dashboard_pages() {
        for target in ["/?namespace=a", "/ui/jobs?state=FAILED&name=a%20b"] {
            assert_eq!(Resume::page(target).next, target);
        }
        for target in [
            "",
            "https://b.test/ui/jobs",
            "//b.test",
            "/\\b.test",
            "/ui/..//b.test",
            "/ui/%2e/login?code=x",
            "/api/v1/jobs",
        ] {
            assert_eq!(Resume::page(target).next, "/", "{target}");
        }
    }
}
