//! Handlers for `/tokens`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{TokenCreate, TokenCreated, TokenView};
use prism_state::{Command, DataFormat, Reply, State, TokenRecord};
use prism_types::{Noun, Reason, Scope, TokenId, parse_duration};

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::list::{cursor, limit, page};
use crate::submit::unexpected;
use crate::{answer, auth};

/// Longest name, characters.
const NAME_MAX: usize = 100;
/// Most namespaces of one token.
const LISTED_MAX: usize = 64;

fn view(state: &State, record: &TokenRecord) -> TokenView {
    TokenView {
        id: record.id,
        name: record.name.clone(),
        role: auth::wire_role(record.role),
        namespaces: listed(record.scope.namespaces.as_ref()),
        resources: listed(record.scope.nouns.as_ref()),
        verbs: listed(record.scope.verbs.as_ref()),
        owner: state.owner(record.id.0).map(|by| by.name.to_string()),
        owner_token: state.owner(record.id.0).map(|by| by.token),
        allow_plain: Some(state.may_run_plain(record)),
        created: record.created,
        expires: record.expires,
    }
}

pub(crate) fn listed<T: Clone>(some: Option<&BTreeSet<T>>) -> Option<Vec<T>> {
    some.map(|some| some.iter().cloned().collect())
}

/// A part of a scope as it was asked for. None at all would be a token for nothing.
pub(crate) fn limit_of<T: Ord + Clone>(
    field: &str,
    some: Option<&Vec<T>>,
) -> ApiResult<Option<BTreeSet<T>>> {
    let some: Option<BTreeSet<T>> = some.map(|some| some.iter().cloned().collect());
    if some
        .as_ref()
        .is_some_and(|s| s.is_empty() || s.len() > LISTED_MAX)
    {
        return Err(ApiError::invalid(format!(
            "{field} must have 1 to {LISTED_MAX} entries; omit it for no limit"
        ))
        .detail("field", field));
    }
    Ok(some)
}

fn scope_of(body: &TokenCreate) -> ApiResult<Scope> {
    Ok(Scope {
        namespaces: limit_of("namespaces", body.namespaces.as_ref())?,
        nouns: limit_of("resources", body.resources.as_ref())?,
        verbs: limit_of("verbs", body.verbs.as_ref())?,
    })
}

/// Refuses a scope that would prevent a server of an earlier release from loading the state.
pub fn check_storable(format: DataFormat, scope: &Scope) -> ApiResult<()> {
    let names_new_noun = scope
        .nouns
        .iter()
        .flatten()
        .any(|noun| matches!(noun, Noun::Workloads | Noun::Schedules | Noun::Agents));
    if names_new_noun && format == DataFormat::Legacy {
        let message = "older servers cannot read a token for workloads, schedules or agents; upgrade all servers first";
        return Err(ApiError::new(Reason::WrongState, message)
            .retryable()
            .detail("field", "resources"));
    }
    Ok(())
}

/// Whether a token is there for whoever asks: one that they could have made.
fn there(request: &ApiRequest, record: &TokenRecord) -> bool {
    let caller = request.caller.as_ref();
    caller.is_none_or(|caller| caller.scope.covers(&record.scope))
}

/// Refuses what is no name of a token.
pub(crate) fn check_name(name: &str) -> ApiResult<()> {
    let fits = (1..=NAME_MAX).contains(&name.chars().count());
    if !fits || name.chars().any(char::is_control) {
        return Err(ApiError::invalid(format!(
            "name must be 1 to {NAME_MAX} characters without control characters"
        ))
        .detail("field", "name"));
    }
    Ok(())
}

pub(crate) async fn create(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let body: TokenCreate = request.json()?;
    check_name(&body.name)?;
    let scope = scope_of(&body)?;
    app.control
        .read(|s| check_storable(s.data_format(), &scope))
        .await?;
    let length = body.expires_in.as_deref().map(parse_duration).transpose();
    let length = length.map_err(|why| ApiError::invalid(why).detail("field", "expires_in"))?;
    if length.is_some_and(|length| length.0 == 0) {
        return Err(
            ApiError::invalid("expires_in must be greater than zero").detail("field", "expires_in")
        );
    }
    let expires = length.map(|length| app.control.now().after(length));
    let (ms, entropy) = app.control.mint();
    let minted = TokenId::new(ms, entropy);
    let token = auth::random_token(minted)?;
    let command = Command::CreateToken {
        id: minted,
        name: body.name.clone(),
        role: auth::state_role(body.role),
        scope: Box::new(scope),
        by: request.caller.as_ref().map(|caller| caller.token),
        hash: token.hash,
        expires,
        plain: body.allow_plain == Some(true),
    };
    let id = match app.propose(&request, command).await? {
        Reply::TokenCreated { id } => id,
        other => return Err(unexpected(&other)),
    };
    let stored = app.control.read(|s| s.token(id).map(|t| t.expires)).await;
    answer::json(&TokenCreated {
        id,
        // A repeated request is answered with the first token's id; its secret is gone.
        token: (id == minted).then_some(token.text),
        name: body.name,
        role: body.role,
        namespaces: body.namespaces,
        resources: body.resources,
        verbs: body.verbs,
        expires: stored.unwrap_or(expires),
    })
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let limit = limit(request)?;
    let after: Option<TokenId> = cursor(request, "k")?;
    let items = app
        .control
        .read(|s| {
            s.tokens()
                .filter(|t| after.is_none_or(|id| t.id > id) && there(request, t))
                .take(limit + 1)
                .map(|t| view(s, t))
                .collect()
        })
        .await;
    answer::json(&page(items, limit, "k", |t: &TokenView| t.id.to_string()))
}

pub(crate) async fn revoke(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let text = prism_api::without_secret(request.param("id")?);
    let id: TokenId = text
        .parse()
        .map_err(|e| ApiError::not_found(format!("there is no token {text:?}: {e}")))?;
    let hidden = |s: &State| s.token(id).is_some_and(|t| !there(&request, t));
    if app.control.read(hidden).await {
        return Err(ApiError::not_found(format!("there is no token {id}")));
    }
    // All tokens come from a server's own one, and careful people revoke that once they have theirs.
    let is_root = |s: &State| s.token(id).is_some_and(|t| s.is_root_token(t));
    let keeps_made = match request.query.text("made") {
        Some(what) => what == "keep",
        None => app.control.read(is_root).await,
    };
    let command = match keeps_made {
        true => Command::RevokeToken { id },
        false => Command::RevokeWithMade { id },
    };
    app.propose(&request, command).await?;
    Ok(answer::nothing())
}
