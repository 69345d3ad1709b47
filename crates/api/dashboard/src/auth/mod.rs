//! Middleware around all dashboard pages. It strips the base path, checks the origin, requires a
//! login session and adds security headers.

mod address;
mod cookie;
mod failures;
mod headers;
mod login;
mod oidc;
mod public_url;
mod resume;
mod session;
mod session_path;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use futures::future::BoxFuture;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use prism_api::{LOGIN_PATH, OIDC_CALLBACK_PATH};
use prism_frontend::{ApiConnection, Frontend};

use address::Address;
use failures::FailedLogins;
pub(crate) use headers::AllowInlineStyles;
pub use public_url::PublicUrl;
use resume::RESUME_PATH;
pub(crate) use session::Session;
use session_path::SessionPath;

/// Request extension with the prefix of every link: empty, or a path such as `/prism`.
#[derive(Clone, Debug)]
pub(crate) struct BasePath(pub String);

/// The host name under which the browser reaches the dashboard.
#[derive(Clone, Debug)]
pub(crate) struct BrowserHost(pub String);

/// Requires a session for everything in `pages` except assets.
pub(crate) fn protect(pages: Router, public_url: Option<PublicUrl>) -> Arc<dyn Frontend> {
    // Converts the handlers to services once instead of for every request.
    let pages = pages.with_state(());
    Arc::new(AuthGuard {
        pages,
        public_url,
        failures: Arc::new(FailedLogins::new()),
    })
}

#[derive(Debug)]
struct AuthGuard {
    pages: Router,
    public_url: Option<PublicUrl>,
    failures: Arc<FailedLogins>,
}

impl AuthGuard {
    fn strip_base(&self, target: &str) -> Option<String> {
        self.public_url.as_ref()?.strip_base(target)
    }
}

impl Frontend for AuthGuard {
    fn handles(&self, path: &str) -> bool {
        let stripped = self.strip_base(path);
        is_page(stripped.as_deref().unwrap_or(path))
    }

    fn public_url(&self) -> Option<String> {
        self.public_url.as_ref().map(ToString::to_string)
    }

    fn serve(&self, request: Request, api: ApiConnection, tls: bool) -> BoxFuture<'_, Response> {
        let (mut head, body) = request.into_parts();
        let stripped = head
            .uri
            .path_and_query()
            .and_then(|target| self.strip_base(target.as_str()));
        if let Some(uri) = stripped.and_then(|target| target.parse().ok()) {
            head.uri = uri;
        }
        let (session_path, uri) = SessionPath::split(target(&head))
            .and_then(|(path, rest)| Some((path, rest.parse::<Uri>().ok()?)))
            .unzip();
        if let Some(uri) = uri {
            head.uri = uri;
        }
        let address = Address::of(&head.headers, self.public_url.as_ref(), tls);
        head.extensions.insert(BasePath(address.base.clone()));
        head.extensions.insert(BrowserHost(address.host.clone()));
        let incoming = IncomingRequest {
            head,
            address,
            session_path,
            failures: Arc::clone(&self.failures),
            api,
            pages: self.pages.clone(),
        };
        Box::pin(async move {
            let result = incoming.respond(body).await;
            let response = result.unwrap_or_else(|error| login::error_response(&incoming, &error));
            headers::secure(response, &incoming.head.headers)
        })
    }
}

fn target(head: &Parts) -> &str {
    head.uri
        .path_and_query()
        .map_or("/", |target| target.as_str())
}

fn is_page(path: &str) -> bool {
    matches!(path, "/" | "/ui") || path.starts_with("/ui/")
}

/// An error that stops a request before it reaches its page handler.
#[derive(Debug)]
struct AuthError {
    status: StatusCode,
    message: String,
}

impl AuthError {
    fn new(status: StatusCode, message: impl ToString) -> Self {
        let message = message.to_string();
        Self { status, message }
    }
}

/// An HTTP request that has not been authenticated yet. Its URI excludes the base and session paths.
struct IncomingRequest {
    head: Parts,
    address: Address,
    session_path: Option<SessionPath>,
    failures: Arc<FailedLogins>,
    api: ApiConnection,
    pages: Router,
}

impl IncomingRequest {
    async fn respond(&self, body: Body) -> Result<Response, AuthError> {
        let Parts {
            method,
            uri,
            headers,
            ..
        } = &self.head;
        let is_read = [Method::GET, Method::HEAD].contains(method);
        // Browsers send `Origin` with every POST, so this exempts only scripts with a token.
        let is_scripted_login = uri.path() == LOGIN_PATH
            && !headers.contains_key("origin")
            && !headers.contains_key("sec-fetch-site");
        if !is_read && !is_scripted_login {
            self.address.check_origin(headers)?;
        }
        match uri.path() {
            LOGIN_PATH if is_read => login::show(self).await,
            LOGIN_PATH => login::submit(self, body).await,
            oidc::START_PATH => Ok(oidc::start(self).await),
            OIDC_CALLBACK_PATH => Ok(oidc::finish(self).await),
            path if path.starts_with("/ui/assets/") => {
                Ok(self.dispatch(self.head.clone(), body).await)
            }
            _ => self.respond_in_session(body).await,
        }
    }

    async fn respond_in_session(&self, body: Body) -> Result<Response, AuthError> {
        let base = self.address.base.as_str();
        if self.session_path.is_none()
            && let Some(path) = SessionPath::of_referrer(base, &self.head.headers)
        {
            return Ok(Redirect::temporary(&path.join(base, target(&self.head))).into_response());
        }
        let posted_to =
            |path: &str| self.head.method == Method::POST && self.head.uri.path() == path;
        if posted_to("/ui/logout") {
            return login::log_out(self).await;
        }
        let is_resumed = posted_to(RESUME_PATH);
        let Some(session) = Session::find(self).await? else {
            if is_resumed {
                let message = "The form was not sent. Allow cookies, log in and send it again.";
                return Err(AuthError::new(StatusCode::UNAUTHORIZED, message));
            }
            return login::require_login(self, body).await;
        };
        let (mut head, body) = if is_resumed {
            login::saved_request(self, body).await?
        } else {
            (self.head.clone(), body)
        };
        head.extensions.insert(session);
        let mut response = self.dispatch(head, body).await;
        if let Some(path) = &self.session_path {
            path.extend_redirect(base, &mut response);
        }
        Ok(response)
    }

    fn secret(&self) -> Option<String> {
        cookie::read(
            &self.address,
            &self.head.headers,
            self.session_path.as_ref(),
        )
    }

    fn dispatch(&self, head: Parts, body: Body) -> BoxFuture<'static, Response> {
        let request = Request::from_parts(head, body);
        let response = TowerToHyperService::new(self.pages.clone()).call(request);
        Box::pin(async move {
            let Ok(response) = response.await;
            response
        })
    }
}
