//! The request type passed to handlers: authenticated, with a validated query and a size-limited
//! body.

use bytes::Bytes;
use prism_api::{Role, Route};
use prism_state::{Actor, IdempotencyKey, Origin, Visibility};
use prism_types::{Name, Noun, Reason, Rights, Verb, nearest};
use serde::de::DeserializeOwned;

use crate::handler::accept;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::effect::EffectTracker;
use crate::handler::memory_budget::MemoryPermit;
use crate::handler::query::Query;
use crate::middleware::auth::Caller;

/// A validated request.
#[derive(Debug)]
pub struct ApiRequest {
    /// The row of the route table.
    pub route: &'static Route,
    /// The decoded path parameters.
    pub params: Vec<(String, String)>,
    /// The query parameters.
    pub query: Query,
    /// The whole body.
    pub body: Bytes,
    /// The memory reserved for the body.
    pub(crate) memory: MemoryPermit,
    /// The idempotency key, if the route changes something and the client sent one.
    pub key: Option<IdempotencyKey>,
    /// Collects the request's possible effects and its warnings.
    pub effect: EffectTracker,
    /// The authenticated caller, or `None` on a public route.
    pub caller: Option<Caller>,
    /// The client's address.
    pub from: String,
    /// The ID that logs and errors show.
    pub request_id: String,
    /// The digest that earlier releases stored with the idempotency key.
    pub(crate) legacy_digest: Option<[u8; 32]>,
    /// The request headers.
    pub headers: axum::http::HeaderMap,
}

impl ApiRequest {
    /// A request without input, for work that the server starts with a caller's rights. The audit
    /// log shows `from` and `request_id`.
    pub fn on_behalf_of(
        caller: Caller,
        route: &'static Route,
        from: &str,
        request_id: &str,
    ) -> Self {
        Self {
            route,
            params: Vec::new(),
            query: Query::default(),
            body: Bytes::new(),
            memory: MemoryPermit::default(),
            key: None,
            effect: EffectTracker::default(),
            caller: Some(caller),
            from: from.to_owned(),
            request_id: request_id.to_owned(),
            legacy_digest: None,
            headers: Default::default(),
        }
    }

    /// The namespaces that the caller can see, and the one in which names are resolved.
    pub fn visibility(&self) -> Visibility {
        let scope = self.caller.as_ref().map(|caller| &caller.scope);
        Visibility {
            allowed: scope.and_then(|scope| scope.namespaces.clone()),
            within: self.query.text("namespace").and_then(|n| n.parse().ok()),
        }
    }

    /// Whether the caller can see objects in `namespace`.
    pub fn can_see(&self, namespace: &Name) -> bool {
        let caller = self.caller.as_ref();
        caller.is_none_or(|caller| caller.scope.allows_namespace(namespace))
    }

    /// Whether the caller's role and scope allow another operation.
    pub fn may_call(&self, op: prism_api::Op) -> bool {
        self.caller
            .as_ref()
            .is_some_and(|caller| Route::of(op).authorize(caller.role, &caller.scope).is_ok())
    }

    /// Checks a verb on workloads that `action` needs. The routes themselves need only `change`.
    pub fn require_verb(&self, verb: Verb, action: &str) -> ApiResult<()> {
        let caller = self.caller.as_ref();
        if caller.is_none_or(|it| it.scope.allows(Noun::Workloads, verb)) {
            return Ok(());
        }
        let message = format!("{action} requires a token with the verbs {verb} and change");
        Err(ApiError::new(Reason::Forbidden, message))
    }

    /// Whether Prism may connect to private addresses for the caller.
    pub fn may_reach_private(&self, state: &prism_state::State) -> bool {
        let is_global_operator =
            |caller: &Caller| caller.role >= Role::Operator && caller.scope.allows_all_namespaces();
        self.caller.as_ref().is_some_and(is_global_operator)
            || self
                .rights(state)
                .contains(prism_types::Right::PrivateNetwork)
    }

    /// The `pool` parameter of the secret routes. The pool need not exist, because its secrets are set first.
    pub(crate) fn secret_pool(&self) -> ApiResult<Option<Name>> {
        let Some(text) = self.query.text("pool") else {
            return Ok(None);
        };
        if !self.may_call(prism_api::Op::PoolApply) {
            let message = "only a token that may apply pools can manage their secrets";
            return Err(ApiError::new(Reason::Forbidden, message));
        }
        text.parse::<Name>()
            .map(Some)
            .map_err(|e| ApiError::invalid(format!("pool: {e}")))
    }

    /// Whether the caller is an administrator of all namespaces.
    pub fn is_admin_everywhere(&self) -> bool {
        let is_global_admin =
            |caller: &Caller| caller.role == Role::Admin && caller.scope.allows_all_namespaces();
        self.caller.as_ref().is_some_and(is_global_admin)
    }

    /// Rejects a change that selects an object outside `default` by name alone, because it may be
    /// another team's. Passes if the request gives the ID or a namespace, or the token cannot see
    /// `default`.
    pub fn check_namespace(&self, id: &str, namespace: &str) -> ApiResult<()> {
        let (text, default) = (self.param("id")?, "default".parse().expect("it is a name"));
        let is_explicit = text.eq_ignore_ascii_case(id) || self.query.text("namespace").is_some();
        if is_explicit
            || !self.route.is_mutating()
            || namespace == "default"
            || !self.can_see(&default)
        {
            return Ok(());
        }
        let why = format!(
            "{text:?} is in namespace {namespace}, not in the default namespace: pass --namespace {namespace}, or use its id, {id}"
        );
        Err(ApiError::new(Reason::Conflict, why))
    }

    /// The rights that the caller has throughout the request's scope.
    pub fn rights(&self, state: &prism_state::State) -> Rights {
        let Some(caller) = &self.caller else {
            return Rights::ALL;
        };
        state.token(caller.token).map_or(Rights::NONE, |token| {
            state.permissions(token).rights_across(&caller.scope)
        })
    }

    /// The rights that the caller has wherever they may submit. For display only.
    pub(crate) fn submission_rights(&self, state: &prism_state::State) -> Rights {
        let groups = self.caller.as_ref().and_then(|it| it.groups.as_ref());
        let grant = groups.and_then(|it| it.widest(prism_state::Role::Submitter, Rights::NONE));
        grant.map_or_else(|| self.rights(state), |it| it.rights)
    }

    /// Identifies the caller for audit events.
    pub fn origin(&self) -> Option<Origin> {
        let caller = self.caller.as_ref()?;
        Some(Origin {
            actor: Actor::Token {
                id: caller.token,
                name: caller.name.as_str().into(),
            },
            op: snake_case(self.route.op.name()).into(),
            from: self.from.as_str().into(),
            request_id: self.request_id.as_str().into(),
        })
    }

    /// Returns a path parameter, such as `id`.
    pub fn param(&self, name: &str) -> ApiResult<&str> {
        let found = self.params.iter().find(|(n, _)| n == name);
        let text = found.map(|(_, v)| v.as_str()).unwrap_or_default();
        if text.is_empty() || text.len() > 200 || text.chars().any(char::is_control) {
            return Err(ApiError::not_found(format!(
                "{:?} is not an id or name",
                text.chars().take(80).collect::<String>()
            )));
        }
        Ok(text)
    }

    /// Deserializes the JSON body.
    pub fn json<T: DeserializeOwned>(&self) -> ApiResult<T> {
        self.parse_json(&self.body)
    }

    /// Deserializes the JSON body without the response-only fields in `ignored`, so that clients
    /// can send a response back.
    pub fn json_without<T: DeserializeOwned>(&self, ignored: &[&str]) -> ApiResult<T> {
        let mut fields: serde_json::Map<String, serde_json::Value> = self.json()?;
        fields.retain(|name, _| !ignored.contains(&name.as_str()));
        self.parse_json(&crate::handler::response::line(&fields))
    }

    fn parse_json<T: DeserializeOwned>(&self, body: &[u8]) -> ApiResult<T> {
        if body.is_empty() {
            return Err(ApiError::invalid(format!(
                "{} {} needs a JSON body",
                self.route.method, self.route.path
            )));
        }
        // serde would accept an array as the struct's fields in order.
        if body.trim_ascii_start().starts_with(b"[") {
            return Err(ApiError::invalid(
                "the request body is a list; expected a JSON object",
            ));
        }
        serde_json::from_slice(body).map_err(|e| {
            let text = e.to_string();
            let suggestion = suggested_name(&text);
            let hint = suggestion.map_or_else(String::new, |n| format!("; did you mean {n}"));
            let error = ApiError::invalid(format!("invalid request body: {text}{hint}"))
                .detail("line", e.line())
                .detail("column", e.column());
            match suggestion {
                Some(suggestion) => error.detail("nearest", suggestion),
                None => error,
            }
        })
    }

    /// Rejects a body on a route that takes none.
    pub fn no_body(&self) -> ApiResult<()> {
        let blank = self.body.iter().all(u8::is_ascii_whitespace);
        if blank || matches!(self.body.trim_ascii(), b"{}" | b"null") {
            Ok(())
        } else {
            let names: Vec<_> = self.route.query.iter().map(|param| param.name).collect();
            let hint = if names.is_empty() {
                String::new()
            } else {
                format!("; its query parameters are {}", names.join(", "))
            };
            Err(ApiError::new(
                Reason::Invalid,
                format!(
                    "{} {} takes no body{hint}",
                    self.route.method, self.route.path
                ),
            ))
        }
    }

    /// All values of a header, joined with commas.
    pub fn header(&self, name: &str) -> Option<String> {
        let lines: Vec<_> = self
            .headers
            .get_all(name)
            .iter()
            .map(|line| String::from_utf8_lossy(line.as_bytes()))
            .collect();
        (!lines.is_empty()).then(|| lines.join(","))
    }

    /// The client's preferred content type, from the `format` parameter or else the `Accept` header.
    pub(crate) fn preferred_type(&self, offers: &[&'static str]) -> &'static str {
        match self.query.text("format") {
            Some("json") => accept::JSON,
            Some("ndjson") => accept::LINES,
            Some("sse") => accept::EVENTS,
            Some("raw") => accept::BYTES,
            Some("csv") => "text/csv",
            _ => accept::best(&self.header("accept").unwrap_or_default(), offers),
        }
    }

    /// The position at which a stream resumes. The header wins, because a client that reconnects
    /// automatically resends the original URL.
    pub fn last_event_id(&self) -> Option<String> {
        let header = self.header("last-event-id").filter(|id| !id.is_empty());
        header.or_else(|| Some(self.query.text("last_event_id")?.to_owned()))
    }
}

/// Converts `JobSubmit` to `job_submit`.
pub(crate) fn snake_case(name: &str) -> String {
    let mut text = String::with_capacity(name.len() + 4);
    for (i, letter) in name.char_indices() {
        if letter.is_ascii_uppercase() && i > 0 {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}

/// Picks the closest expected name from a serde "unknown field" or "unknown variant" error.
fn suggested_name(error: &str) -> Option<&str> {
    if !error.starts_with("unknown ") {
        return None;
    }
    let mut words = error.split('`').skip(1).step_by(2);
    let unknown = words.next()?;
    nearest(unknown, words)
}
