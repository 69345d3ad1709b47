//! Derives sandbox tokens: from the cluster's key a key for each API token, and from that a token
//! for each sandbox. The cluster's key is an encrypted secret, so a backup cannot forge tokens.

use aws_lc_rs::hmac;
use axum::body::Body;
use axum::http::Response;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use prism_api::SandboxKey;
use prism_state::{Command, DataFormat, SecretRecord, State};
use prism_types::{InstanceId, Name, Reason, TokenId};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::answer;
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;

const SECRET_NAME: &str = ".sandbox-tokens";

/// Keeps the token for a sandbox's ports from being accepted for its commands.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum TokenPurpose {
    /// Commands and files.
    Access,
    /// Ports.
    Traffic,
}

/// Derives the sandbox tokens of one API token.
#[derive(Clone, Debug)]
pub struct SandboxTokenIssuer {
    token: TokenId,
    key: std::sync::Arc<hmac::Key>,
}

impl SandboxTokenIssuer {
    /// Creates the issuer for a key from the API.
    pub fn new(key: &SandboxKey) -> Self {
        Self {
            token: key.token,
            key: hmac::Key::new(hmac::HMAC_SHA256, key.key.as_bytes()).into(),
        }
    }

    /// Returns the token for a sandbox, which is always the same.
    pub fn issue(&self, purpose: TokenPurpose, sandbox: InstanceId) -> String {
        let message = match purpose {
            TokenPurpose::Access => format!("access {sandbox}"),
            TokenPurpose::Traffic => format!("traffic {sandbox}"),
        };
        format!("{}_{}", self.token, sign(&self.key, &message))
    }
}

fn sign(key: &hmac::Key, message: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(key, message.as_bytes()))
}

#[derive(Clone, Debug)]
pub(super) struct ClusterKey(std::sync::Arc<hmac::Key>);

/// The decrypted key, with the ciphertext that it came from.
#[derive(Debug, Default)]
pub(crate) struct KeyCache(Mutex<Option<(Vec<u8>, ClusterKey)>>);

impl ClusterKey {
    fn new(bytes: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, bytes).into())
    }

    fn derive(&self, token: TokenId) -> SandboxKey {
        SandboxKey {
            token,
            key: sign(&self.0, &token.to_string()),
        }
    }

    pub(super) fn issuer(&self, token: TokenId) -> SandboxTokenIssuer {
        SandboxTokenIssuer::new(&self.derive(token))
    }

    /// Returns `None` before the first use, and after a restore without the encryption keys.
    pub(super) async fn load(app: &App) -> ApiResult<Option<Self>> {
        // An older server would forward a credential header that a client made up.
        if app.control.read(State::data_format).await == DataFormat::Legacy {
            return Err(ApiError::new(
                Reason::WrongState,
                "older servers do not support sandbox tokens; upgrade all servers first",
            ));
        }
        let namespace = namespace();
        let stored = |s: &State| Some(s.secret(&namespace, SECRET_NAME)?.sealed.clone());
        let Some(sealed) = app.control.read(stored).await else {
            return Ok(None);
        };
        let mut cache = app.sandbox_key.0.lock().await;
        if cache.as_ref().is_none_or(|(source, _)| *source != sealed) {
            let opened = app
                .control
                .try_unseal(&namespace, SECRET_NAME, &sealed)
                .await;
            let opened = opened.map_err(|why| ApiError::new(Reason::Lost, why).retryable())?;
            *cache = opened.map(|bytes| (sealed, Self::new(&bytes)));
        }
        Ok(cache.as_ref().map(|(_, key)| key.clone()))
    }

    async fn load_or_create(app: &App, request: &ApiRequest) -> ApiResult<Self> {
        let _turn = app.locks.turn(SECRET_NAME.to_owned()).await;
        if let Some(key) = Self::load(app).await? {
            return Ok(key);
        }
        let (mut bytes, namespace) = ([0; 32], namespace());
        getrandom::fill(&mut bytes).map_err(|error| {
            ApiError::new(
                Reason::Internal,
                format!("cannot get random bytes: {error}"),
            )
        })?;
        let secret = SecretRecord {
            vault: None,
            sealed: app.control.seal(&namespace, SECRET_NAME, &bytes).await?,
            updated: app.control.now(),
            namespace,
            name: SECRET_NAME.to_owned(),
        };
        app.propose_step(request, Command::SetSecret(secret))
            .await?;
        Ok(Self::new(&bytes))
    }
}

fn namespace() -> Name {
    "default".parse().expect("it is a name")
}

pub(crate) async fn get_key(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    // The key would outlive a session or a denied certificate.
    let caller = request
        .caller
        .as_ref()
        .filter(|caller| caller.client.is_none() && caller.login.is_none());
    let caller =
        caller.ok_or_else(|| ApiError::invalid("only a bearer token has a sandbox key"))?;
    answer::json(
        &ClusterKey::load_or_create(app, request)
            .await?
            .derive(caller.token),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secret_part_of_a_token_depends_on_every_input() {
        let secret = |cluster: u8, token, purpose, sandbox| {
            let text = ClusterKey::new(&[cluster; 32])
                .issuer(TokenId::new(1, token))
                .issue(purpose, InstanceId::new(1, sandbox));
            text.split_once('_').unwrap().1.to_owned()
        };
        let first = secret(0, 0, TokenPurpose::Access, 0);
        assert_eq!(first, secret(0, 0, TokenPurpose::Access, 0));
        assert_ne!(first, secret(1, 0, TokenPurpose::Access, 0));
        assert_ne!(first, secret(0, 1, TokenPurpose::Access, 0));
        assert_ne!(first, secret(0, 0, TokenPurpose::Traffic, 0));
        assert_ne!(first, secret(0, 0, TokenPurpose::Access, 1));
    }
}
