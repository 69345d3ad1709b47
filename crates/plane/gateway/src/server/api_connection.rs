//! In-process access to the HTTP API, for the gRPC service and the dashboard.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use prism_pki::VerifiedClient;
use prism_store::BoxFuture;

use super::Peer;
use crate::logins::LoginSecret;

/// Access to the API on behalf of one client, with only that client's credentials.
#[derive(Clone, Debug)]
pub struct ApiConnection {
    api: Router,
    peer: SocketAddr,
    certificate: Option<Arc<VerifiedClient>>,
    login: Option<LoginSecret>,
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
        let response = TowerToHyperService::new(self.api.clone()).call(request);
        Box::pin(async move {
            let Ok(response) = response.await;
            response
        })
    }
}
