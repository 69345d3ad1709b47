//! Authenticates tokens and authorises them against the route table. Only the secret's SHA-256 is
//! stored, and is compared in constant time.

use std::sync::Arc;

use prism_api::agent::AgentTokenKind;
use prism_api::{Denied, Role, Route};
use prism_control::Control;
use prism_frontend::{NewToken, new_token, read_token};
use prism_state::{TokenPermissions, TokenRecord};
use prism_types::{Reason, Rights, Scope, TimeMs, TokenId};

use crate::handler::api_error::{ApiError, ApiResult};
use crate::listener::client::Client;

/// Creates a token with a random secret.
pub(crate) fn random_token(id: TokenId) -> ApiResult<NewToken> {
    Ok(new_token(id, random_secret()?))
}

pub(crate) fn random_secret() -> ApiResult<[u8; 32]> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|e| {
        ApiError::new(
            Reason::Internal,
            format!("cannot get random bytes from the operating system: {e}"),
        )
    })?;
    Ok(secret)
}

/// The authenticated caller.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The token's ID.
    pub token: TokenId,
    /// The token's name.
    pub name: String,
    /// The role for this request.
    pub role: Role,
    /// The scope for this request.
    pub scope: Arc<Scope>,
    /// Set for a user in several groups, whose `role` and `scope` are chosen for each request.
    pub(crate) groups: Option<Arc<TokenPermissions>>,
    pub(crate) expires: Option<TimeMs>,
    /// The only agent or agent type for which the token is valid.
    pub(crate) agent: Option<prism_types::AgentId>,
    /// The client certificate, if one was presented instead of the token.
    pub(crate) client: Option<Arc<Client>>,
    /// The hash of the session or login link that was presented instead of the token.
    pub(crate) login: Option<[u8; 32]>,
    /// Whether this is a visitor of a public sandbox port, who borrows the owner's token.
    pub(crate) is_anonymous: bool,
}

/// Authenticates and authorises a request by its `Authorization` header or, without one, by the
/// connection's client certificate.
pub(crate) async fn check(
    control: &Control,
    (headers, client): (&[&[u8]], Option<&Client>),
    route: &Route,
    hint: &str,
) -> ApiResult<Caller> {
    let now = control.now();
    if let (Some(client), []) = (client, headers) {
        let record = control.read(|state| client.record(state)).await;
        let record = record.ok_or_else(|| {
            unauthenticated(
                "the client certificate matches no known token, or was revoked or denied; get a new one with `prismctl ca issue`",
            )
        })?;
        if record.expires.is_some_and(|at| at <= now) {
            return Err(unauthenticated(
                "the certificate has expired; get a new one with `prismctl ca issue`",
            ));
        }
        let caller = authorize(control, record, route).await?;
        return Ok(Caller {
            client: Some(Arc::new(client.clone())),
            ..caller
        });
    }
    // Reject duplicate headers, because intermediaries may disagree on which one applies.
    let presented = match headers {
        [one] => bearer(one).and_then(read_token),
        _ => None,
    };
    let (has_tokens, record) = control
        .read(|state| {
            let has_tokens = state.tokens().any(|t| t.expires.is_none_or(|at| at > now));
            let record = presented.and_then(|(id, _)| state.token(id).cloned());
            (has_tokens, record)
        })
        .await;
    if !has_tokens {
        return Err(ApiError::new(
            Reason::Unauthenticated,
            format!("no token is configured on this server, so every request is refused; {hint}"),
        )
        .with_status(503));
    }
    let Some((_, hash)) = presented else {
        return Err(unauthenticated(if !headers.is_empty() {
            "expected one authorization header of the form `Bearer pt_<id>_<secret>`; get a token with `prismctl token create`"
        } else {
            "this request needs a token: send `Authorization: Bearer pt_<id>_<secret>`, or present a client certificate"
        }));
    };
    // The comparison runs for an unknown id as well, so that time tells nothing about which ids exist.
    let stored = record.as_ref().map_or([0; 32], |r| r.hash);
    match record {
        Some(record) if constant_time_eq(&stored, &hash) => authorize(control, record, route).await,
        _ => Err(unauthenticated(
            "the token is not known to this cluster, or was revoked; get a new one with `prismctl token create` or `prismctl login`",
        )),
    }
}

/// The current rights of an earlier caller, for work that runs on their behalf.
pub async fn reauthorize(
    control: &Control,
    token: TokenId,
    certificate: Option<&str>,
    route: &Route,
) -> ApiResult<Caller> {
    if let Some(text) = certificate {
        let client: Client = text
            .parse()
            .map_err(|_| unauthenticated("the client certificate is not known"))?;
        return check(control, (&[][..], Some(&client)), route, "").await;
    }
    let record = control.read(|state| state.token(token).cloned()).await;
    let record = record.ok_or_else(|| unauthenticated("the token was revoked or has expired"))?;
    authorize(control, record, route).await
}

async fn authorize(control: &Control, mut record: TokenRecord, route: &Route) -> ApiResult<Caller> {
    let now = control.now();
    if record.expires.is_some_and(|at| at <= now) {
        return Err(unauthenticated(
            "the token has expired; get a new one with `prismctl token create` or `prismctl login`",
        ));
    }
    let mut groups = None;
    if record.user.is_some() {
        let held = control.read(|s| s.permissions(&record)).await;
        groups = (held.grants().len() > 1).then(|| Arc::new(held));
    }
    if let Some(grant) = groups
        .as_ref()
        .and_then(|held| super::grant::for_route(held, route))
    {
        (record.role, record.scope) = (grant.role, grant.scope);
    }
    let role = wire_role(record.role);
    let (kind, approves) = match (&record.caller, record.browser) {
        (Some(grant), _) => (AgentTokenKind::Caller, grant.approves),
        (None, Some(grant)) => (AgentTokenKind::Browser, grant.approves),
        (None, None) => (AgentTokenKind::of_role(role), false),
    };
    let effective_role = match record.agent {
        None if route.is_self_service() && record.is_user_login() => Role::Admin,
        None => role,
        Some(_) if kind.allows(route, approves) => Role::Submitter,
        Some(_) if kind == AgentTokenKind::Caller => {
            let message = match kind.allows(route, true) {
                true => {
                    "this caller token may not answer approvals; ask the owner of the agent to answer"
                }
                false => {
                    "a caller token can only use the tasks of its agent type, as A2A clients do"
                }
            };
            return Err(ApiError::new(Reason::Forbidden, message));
        }
        Some(_) => {
            let message = format!(
                "token {:?} is for one agent and does not allow this request; use your own token",
                record.name
            );
            return Err(ApiError::new(Reason::Forbidden, message));
        }
    };
    match route.authorize(effective_role, &record.scope) {
        Ok(()) => Ok(Caller {
            token: record.id,
            name: record.name.clone(),
            role,
            scope: Arc::new(record.scope.clone()),
            groups,
            expires: record.expires,
            agent: record.agent,
            client: None,
            login: None,
            is_anonymous: false,
        }),
        Err(why) => Err(forbidden(&record, route, role, why)),
    }
}

fn forbidden(record: &TokenRecord, route: &Route, role: Role, why: Denied) -> ApiError {
    let name = &record.name;
    let message = match why {
        Denied::Role(needed) => {
            format!("token {name:?} has the {role} role; this request needs {needed}")
        }
        Denied::Scope => format!(
            "the scope of token {name:?} does not allow this request: it needs {} access to {}",
            route.verb, route.resource_type
        ),
        Denied::Namespaces => {
            format!(
                "token {name:?} is limited to specific namespaces; this request needs access to the whole cluster"
            )
        }
    };
    let mut error = ApiError::new(Reason::Forbidden, message).detail("role", role.as_str());
    error.rejection.cause = match (record.agent, record.user) {
        (Some(_), _) => None,
        (None, Some(_)) => Some(prism_types::FailureCause::UserRestricted),
        (None, None) => Some(prism_types::FailureCause::TokenRestricted),
    };
    match why {
        Denied::Role(needed) => error.detail("needed", needed.as_str()),
        Denied::Scope => error
            .detail("resource", route.resource_type.as_str())
            .detail("verb", route.verb.as_str()),
        Denied::Namespaces => error,
    }
}

/// Whether an earlier caller is still valid: the token is not revoked, expired or narrowed, and any
/// client certificate is not denied.
pub async fn is_still_valid(control: &Control, caller: &Caller) -> bool {
    let (now, token) = (control.now(), caller.token);
    if let Some(client) = &caller.client
        && client.denied(control).await
    {
        return false;
    }
    let record = |s: &prism_state::State| {
        s.token(token)
            .filter(|t| {
                s.permissions(t)
                    .allows(state_role(caller.role), &caller.scope, Rights::NONE)
            })
            .is_some_and(|t| t.expires.is_none_or(|at| at > now))
    };
    control.read(record).await
}

fn unauthenticated(message: &str) -> ApiError {
    ApiError::new(Reason::Unauthenticated, message)
}

fn bearer(header: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(header).ok()?;
    let (scheme, token) = text.split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then(|| token.trim_matches(' '))
}

/// Compares two hashes in constant time.
fn constant_time_eq(a: &[u8; 32], b: &[u8; 32]) -> bool {
    let difference = a.iter().zip(b).fold(0u8, |all, (x, y)| all | (x ^ y));
    std::hint::black_box(difference) == 0
}

pub(crate) fn wire_role(role: prism_state::Role) -> Role {
    match role {
        prism_state::Role::Viewer => Role::Viewer,
        prism_state::Role::Submitter => Role::Submitter,
        prism_state::Role::Operator => Role::Operator,
        prism_state::Role::Admin => Role::Admin,
    }
}

pub(crate) fn state_role(role: Role) -> prism_state::Role {
    match role {
        Role::Viewer => prism_state::Role::Viewer,
        Role::Submitter => prism_state::Role::Submitter,
        Role::Operator => prism_state::Role::Operator,
        Role::Admin => prism_state::Role::Admin,
    }
}
