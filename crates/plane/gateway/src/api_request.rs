//! The request type passed to handlers: authenticated, with a validated query and a size-limited
//! body.

use bytes::Bytes;
use prism_api::{Role, Route};
use prism_state::{Actor, IdempotencyKey, Origin, Visibility};
use prism_types::{Name, Reason, nearest};
use serde::de::DeserializeOwned;

use crate::accept;
use crate::api_error::{ApiError, ApiResult};
use crate::auth::Caller;
use crate::effect::EffectTracker;
use crate::memory_budget::MemoryPermit;
use crate::query::Query;

/// A checked request.
#[derive(Debug)]
pub(crate) struct ApiRequest {
    pub(crate) route: &'static Route,
    pub(crate) params: Vec<(String, String)>,
    pub(crate) query: Query,
    pub(crate) body: Bytes,
    /// The room that the body takes.
    pub(crate) room: MemoryPermit,
    pub(crate) key: Option<IdempotencyKey>,
    pub(crate) effect: EffectTracker,
    /// Who asks; nobody in particular on an open route.
    pub(crate) caller: Option<Caller>,
    /// Where the connection comes from.
    pub(crate) from: String,
    pub(crate) request_id: String,
    /// The digest that earlier releases kept with its key.
    pub(crate) digest_of_bytes: Option<[u8; 32]>,
    pub(crate) headers: axum::http::HeaderMap,
}

impl ApiRequest {
    /// Which namespaces there are for whoever asks, and where they look names up.
    pub(crate) fn visibility(&self) -> Visibility {
        let scope = self.caller.as_ref().map(|caller| &caller.scope);
        Visibility {
            only: scope.and_then(|scope| scope.namespaces.clone()),
            within: self.query.text("namespace").and_then(|n| n.parse().ok()),
        }
    }

    /// Whether what is in a namespace is there for whoever asks.
    pub(crate) fn sees(&self, namespace: &Name) -> bool {
        let caller = self.caller.as_ref();
        caller.is_none_or(|caller| caller.scope.sees(namespace))
    }

    /// Whether the caller's role and scope allow another operation.
    pub(crate) fn may_call(&self, op: prism_api::Op) -> bool {
        self.caller
            .as_ref()
            .is_some_and(|caller| Route::of(op).admits(caller.role, &caller.scope).is_ok())
    }

    pub(crate) fn is_admin_everywhere(&self) -> bool {
        let may_all = |by: &Caller| by.role == Role::Admin && by.scope.is_everywhere();
        self.caller.as_ref().is_some_and(may_all)
    }

    /// Refuses to change or use by its name what is outside the namespace that is worked in: `default`, unless another is said or the token
    /// is not for that one. It may be another team's.
    pub(crate) fn means(&self, id: &str, namespace: &str) -> ApiResult<()> {
        let (text, default) = (self.param("id")?, "default".parse().expect("it is a name"));
        let is_said = text.eq_ignore_ascii_case(id) || self.query.text("namespace").is_some();
        if is_said || !self.route.changes() || namespace == "default" || !self.sees(&default) {
            return Ok(());
        }
        let why = format!(
            "{text:?} is in namespace {namespace}, not in the default namespace: pass --namespace {namespace}, or use its id, {id}"
        );
        Err(ApiError::new(Reason::Conflict, why))
    }

    /// Whether whoever asks has the right to work that reaches a machine itself.
    pub(crate) fn may_run_plain(&self, state: &prism_state::State) -> bool {
        self.caller.as_ref().is_none_or(|caller| {
            state
                .token(caller.token)
                .is_some_and(|token| state.may_run_plain(token))
        })
    }

    /// Who asks, for the audit event of what changes.
    pub(crate) fn origin(&self) -> Option<Origin> {
        let caller = self.caller.as_ref()?;
        Some(Origin {
            actor: Actor::Token {
                id: caller.token,
                name: caller.name.as_str().into(),
            },
            op: snake(self.route.op.name()).into(),
            from: self.from.as_str().into(),
            request_id: self.request_id.as_str().into(),
        })
    }

    /// A name in the path, such as `id`.
    pub(crate) fn param(&self, name: &str) -> ApiResult<&str> {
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

    /// The body as JSON of a type.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> ApiResult<T> {
        self.json_of(&self.body)
    }

    /// The same without fields that only answers have, so that an answer can be sent back.
    pub(crate) fn json_without<T: DeserializeOwned>(&self, ignored: &[&str]) -> ApiResult<T> {
        let mut fields: serde_json::Map<String, serde_json::Value> = self.json()?;
        fields.retain(|name, _| !ignored.contains(&name.as_str()));
        self.json_of(&crate::answer::line(&fields))
    }

    fn json_of<T: DeserializeOwned>(&self, body: &[u8]) -> ApiResult<T> {
        if body.is_empty() {
            return Err(ApiError::invalid(format!(
                "{} {} needs a JSON body",
                self.route.method, self.route.path
            )));
        }
        // serde would take a list for the fields in their order.
        if body.trim_ascii_start().starts_with(b"[") {
            return Err(ApiError::invalid(
                "the request body is a list; expected a JSON object",
            ));
        }
        serde_json::from_slice(body).map_err(|e| {
            let text = e.to_string();
            let near = near_miss(&text);
            let hint = near.map_or_else(String::new, |n| format!("; did you mean {n}"));
            let refusal = ApiError::invalid(format!("invalid request body: {text}{hint}"))
                .detail("line", e.line())
                .detail("column", e.column());
            match near {
                Some(near) => refusal.detail("nearest", near),
                None => refusal,
            }
        })
    }

    /// Refuses a body where there is to be none.
    pub(crate) fn no_body(&self) -> ApiResult<()> {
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

    /// All lines of a header, as one.
    pub(crate) fn header(&self, name: &str) -> Option<String> {
        let lines: Vec<_> = self
            .headers
            .get_all(name)
            .iter()
            .map(|line| String::from_utf8_lossy(line.as_bytes()))
            .collect();
        (!lines.is_empty()).then(|| lines.join(","))
    }

    /// The type that the client wants most: by `format`, or else by `Accept`.
    pub(crate) fn prefers(&self, offers: &[&'static str]) -> &'static str {
        match self.query.text("format") {
            Some("json") => accept::JSON,
            Some("ndjson") => accept::LINES,
            Some("sse") => accept::EVENTS,
            Some("raw") => accept::BYTES,
            Some("csv") => "text/csv",
            _ => accept::best(&self.header("accept").unwrap_or_default(), offers),
        }
    }

    /// Where a stream is to go on. A client that reconnects by itself sends the URL as it was, and the header.
    pub(crate) fn last_event_id(&self) -> Option<String> {
        let header = self.header("last-event-id").filter(|id| !id.is_empty());
        header.or_else(|| Some(self.query.text("last_event_id")?.to_owned()))
    }
}

/// `JobSubmit` as `job_submit`.
pub(crate) fn snake(name: &str) -> String {
    let mut text = String::with_capacity(name.len() + 4);
    for (i, letter) in name.char_indices() {
        if letter.is_ascii_uppercase() && i > 0 {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}

/// The nearest of the words that serde says it expected instead of an unknown one.
fn near_miss(error: &str) -> Option<&str> {
    if !error.starts_with("unknown ") {
        return None;
    }
    let mut words = error.split('`').skip(1).step_by(2);
    let unknown = words.next()?;
    nearest(unknown, words)
}
