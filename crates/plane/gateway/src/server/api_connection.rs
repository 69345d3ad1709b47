//! In-process access to the HTTP API, for the gRPC service and the frontends.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::request::Builder;
use axum::http::{Method, Request, Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use prism_pki::VerifiedClient;
use prism_store::BoxFuture;

use super::Peer;
use crate::SandboxCredential;
use crate::logins::LoginSecret;

/// Access to the API on behalf of one client, with only that client's credentials.
#[derive(Clone, Debug)]
pub struct ApiConnection {
    api: Router,
    peer: SocketAddr,
    certificate: Option<Arc<VerifiedClient>>,
    login: Option<LoginSecret>,
    sandbox: Option<SandboxCredential>,
}

impl ApiConnection {
    pub(super) fn new(
        api: Router,
        peer: SocketAddr,
        certificate: Option<Arc<VerifiedClient>>,
    ) -> Self {
        Self {
            api,
            peer,
            certificate,
            login: None,
            sandbox: None,
        }
    }

    /// Returns a connection that authenticates with the secret of a session or login link.
    #[must_use]
    pub fn with_login(&self, secret: &str) -> Self {
        Self {
            login: Some(LoginSecret(secret.into())),
            ..self.clone()
        }
    }

    /// Returns a connection that is limited to one sandbox.
    #[must_use]
    pub fn with_sandbox(&self, credential: SandboxCredential) -> Self {
        Self {
            sandbox: Some(credential),
            ..self.clone()
        }
    }

    /// Starts a request for a path below the API's prefix. Empty parameters are omitted.
    pub fn request(method: Method, path: &str, query: &[(&str, &str)]) -> Builder {
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(query.iter().filter(|(_, value)| !value.is_empty()))
            .finish();
        let separator = if query.is_empty() { "" } else { "?" };
        Request::builder()
            .method(method)
            .uri(format!("{}{path}{separator}{query}", prism_api::PREFIX))
    }

    /// Handles a request as if the client had sent it to the HTTP API.
    pub fn send(&self, mut request: Request<Body>) -> BoxFuture<'static, Response<Body>> {
        let extensions = request.extensions_mut();
        extensions.insert(Peer(self.peer));
        if let Some(certificate) = &self.certificate {
            extensions.insert(certificate.clone());
        }
        if let Some(login) = &self.login {
            extensions.insert(login.clone());
        }
        if let Some(credential) = &self.sandbox {
            extensions.insert(credential.clone());
        }
        let response = TowerToHyperService::new(self.api.clone()).call(request);
        Box::pin(async move {
            let Ok(response) = response.await;
            response
        })
    }
}
