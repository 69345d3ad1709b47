//! Credentials that are limited to the commands, files and ports of one sandbox.
//!
//! A sandbox token is an HMAC of the sandbox's ID, keyed by the hash of an API token. It needs no
//! storage, has at most that token's current rights, and is revoked with it. Like a login, a
//! credential comes only from the frontend of this or another server.

use aws_lc_rs::{constant_time, hmac};
use axum::body::Body;
use axum::http::{HeaderValue, Request};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use prism_api::{Op, Route};
use prism_control::Control;
use prism_state::{DataFormat, State, TokenRecord};
use prism_types::{InstanceId, InstanceState, Reason, TokenId};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use crate::api_error::{ApiError, ApiResult};
use crate::auth::{self, Caller};

/// Carries the credential of a forwarded request to the leader.
const HEADER: &str = "x-prism-sandbox";
/// The path segments after a sandbox's ID that a credential can use.
const RESOURCES: [&str; 6] = ["exec", "execs", "files", "entries", "archive", "channels"];
/// The most pairs of sandbox and API token that one signature is tried against.
const CANDIDATES_MAX: usize = 20_000;
/// Anyone can send a signature, so searches across sandboxes share one thread.
static SEARCHES: Semaphore = Semaphore::const_new(1);

/// Keeps the token for a sandbox's ports from being accepted for its commands.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum TokenPurpose {
    /// Commands and files.
    Access,
    /// Ports.
    Traffic,
}

/// Derives sandbox tokens from an API token.
#[derive(Clone)]
pub struct SandboxTokenIssuer {
    token: TokenId,
    hash: [u8; 32],
}

impl std::fmt::Debug for SandboxTokenIssuer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SandboxTokenIssuer({})", self.token)
    }
}

impl SandboxTokenIssuer {
    /// Returns `None` if the text is not an API token.
    pub fn new(token: &str) -> Option<Self> {
        auth::read_token(token).map(|(token, hash)| Self { token, hash })
    }

    fn of(record: &TokenRecord) -> Option<Self> {
        Some(Self {
            token: record.id,
            hash: record.hash,
        })
    }

    /// Returns the token for a sandbox, which is always the same.
    pub fn issue(&self, purpose: TokenPurpose, sandbox: InstanceId) -> String {
        let message = match purpose {
            TokenPurpose::Access => format!("access {sandbox}"),
            TokenPurpose::Traffic => format!("traffic {sandbox}"),
        };
        let tag = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, &self.hash),
            message.as_bytes(),
        );
        format!("{}_{}", self.token, BASE64_URL_SAFE_NO_PAD.encode(tag))
    }
}

/// The evidence that a client may use a sandbox.
#[derive(Clone, Serialize, Deserialize)]
pub enum SandboxProof {
    /// A token from [`SandboxTokenIssuer`].
    Token(TokenPurpose, String),
    /// A digest of a text that contains an access token.
    Signature {
        /// The text before the token.
        before: String,
        /// The text after the token.
        after: String,
        /// The SHA-256 of the whole text.
        digest: [u8; 32],
    },
    /// No evidence: the frontend acts for the sandbox's creator, to serve a public port.
    Owner,
}

impl std::fmt::Debug for SandboxProof {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SandboxProof")
    }
}

/// A claim to one sandbox, which overrides the ID in a request's path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SandboxCredential {
    /// Only a signature can omit the sandbox.
    pub sandbox: Option<InstanceId>,
    /// The evidence for the claim.
    pub proof: SandboxProof,
}

impl SandboxCredential {
    /// Prepares a request for forwarding, and drops the header if a client sent it.
    pub(crate) fn write_header(request: &mut Request<Body>) {
        request.headers_mut().remove(HEADER);
        let json = request
            .extensions()
            .get::<Self>()
            .and_then(|own| serde_json::to_vec(own).ok());
        if let Some(value) =
            json.and_then(|json| HeaderValue::try_from(BASE64_URL_SAFE_NO_PAD.encode(json)).ok())
        {
            request.headers_mut().insert(HEADER, value);
        }
    }

    /// Restores the extension of a request that another server forwarded.
    pub(crate) fn read_header(request: &mut Request<Body>) {
        let json = request
            .headers_mut()
            .remove(HEADER)
            .and_then(|value| BASE64_URL_SAFE_NO_PAD.decode(value).ok());
        if let Some(own) = json.and_then(|json| serde_json::from_slice::<Self>(&json).ok()) {
            request.extensions_mut().insert(own);
        }
    }

    /// Authorises a request, and returns the sandbox that it applies to.
    pub(crate) async fn check(
        &self,
        control: &Control,
        route: &Route,
    ) -> ApiResult<(InstanceId, Caller)> {
        if !covers(route) {
            return Err(ApiError::new(
                Reason::Forbidden,
                "a sandbox token allows only commands, files and ports",
            ));
        }
        // An older server would forward a client's own header.
        if control.read(State::data_format).await == DataFormat::Legacy {
            return Err(ApiError::new(
                Reason::WrongState,
                "older servers do not support sandbox tokens; upgrade all servers first",
            ));
        }
        let found = match (&self.proof, self.sandbox) {
            (SandboxProof::Token(purpose, text), Some(id)) => {
                let issuer = |s: &State| {
                    SandboxTokenIssuer::of(s.token(text.split_once('_')?.0.parse().ok()?)?)
                };
                let issuer = control.read(issuer).await;
                issuer
                    .filter(|issuer| equal(issuer.issue(*purpose, id).as_bytes(), text.as_bytes()))
                    .map(|issuer| (id, issuer.token))
            }
            (SandboxProof::Owner, Some(id)) => {
                let owner = control
                    .read(|s| s.owner(id.0).map(|owner| owner.token))
                    .await;
                Some((
                    id,
                    owner
                        .ok_or_else(|| ApiError::not_found(format!("there is no sandbox {id}")))?,
                ))
            }
            (
                SandboxProof::Signature {
                    before,
                    after,
                    digest,
                },
                only,
            ) => {
                find_signer(
                    control,
                    only,
                    Sha256::new_with_prefix(before),
                    after.clone(),
                    *digest,
                )
                .await
            }
            (_, None) => None,
        };
        let (id, token) = found.ok_or_else(|| {
            ApiError::new(
                Reason::Unauthenticated,
                "the token does not match this sandbox, or its API key was revoked",
            )
        })?;
        Ok((id, auth::recall(control, token, None, route).await?))
    }
}

fn covers(route: &Route) -> bool {
    let rest = route.path.strip_prefix("/api/v1/sandboxes/{id}/");
    route.op == Op::SandboxGet
        || rest
            .and_then(|rest| rest.split('/').next())
            .is_some_and(|name| RESOURCES.contains(&name))
}

fn equal(a: &[u8], b: &[u8]) -> bool {
    constant_time::verify_slices_are_equal(a, b).is_ok()
}

async fn find_signer(
    control: &Control,
    only: Option<InstanceId>,
    before: Sha256,
    after: String,
    digest: [u8; 32],
) -> Option<(InstanceId, TokenId)> {
    let permit = match only {
        Some(_) => None,
        None => SEARCHES.acquire().await.ok(),
    };
    let candidates = control.read(|state| candidates(state, only)).await;
    let search = move || {
        let _permit = permit;
        candidates.into_iter().find_map(|(id, issuer)| {
            let hash = before
                .clone()
                .chain_update(issuer.issue(TokenPurpose::Access, id))
                .chain_update(&after);
            equal(&hash.finalize(), &digest).then_some((id, issuer.token))
        })
    };
    tokio::task::spawn_blocking(search).await.ok()?
}

/// Each sandbox with its creator's token, and then with the other tokens.
fn candidates(state: &State, only: Option<InstanceId>) -> Vec<(InstanceId, SandboxTokenIssuer)> {
    let ids = match only {
        Some(id) => vec![id],
        None => state
            .sandboxes()
            .rev()
            .filter(|sandbox| sandbox.state == InstanceState::Running)
            .map(|sandbox| sandbox.id)
            .collect(),
    };
    let creators = ids
        .iter()
        .filter_map(|id| Some((*id, state.token(state.owner(id.0)?.token)?)));
    let others = ids
        .iter()
        .flat_map(|id| state.tokens().map(move |token| (*id, token)));
    creators
        .chain(others)
        .take(CANDIDATES_MAX)
        .filter_map(|(id, token)| Some((id, SandboxTokenIssuer::of(token)?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_cannot_manage_sandboxes() {
        assert!(covers(Route::of(Op::ExecInput)));
        for op in [
            Op::SandboxDelete,
            Op::SandboxFork,
            Op::SandboxTimeout,
            Op::SandboxList,
            Op::JobSubmit,
        ] {
            assert!(!covers(Route::of(op)), "{op:?}");
        }
    }

    #[test]
    fn only_a_frontends_credential_is_forwarded() {
        let mut own = Request::new(Body::empty());
        own.extensions_mut().insert(SandboxCredential {
            sandbox: None,
            proof: SandboxProof::Owner,
        });
        SandboxCredential::write_header(&mut own);
        for is_from_client in [false, true] {
            let mut request = Request::new(Body::empty());
            *request.headers_mut() = own.headers().clone();
            if is_from_client {
                SandboxCredential::write_header(&mut request);
            }
            SandboxCredential::read_header(&mut request);
            assert_eq!(
                request.extensions().get::<SandboxCredential>().is_none(),
                is_from_client
            );
        }
    }
}
