//! Route definitions, from which routing, authorisation and the OpenAPI document are derived.

use prism_types::{Noun, Scope, Verb};
use serde::Serialize;
use serde_json::Value;

pub use crate::op::Op;
use crate::{Definitions, Described, Policy, Role, Untyped};

/// HTTP methods that the API uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// Reads a resource.
    Get,
    /// Creates a resource or performs an action.
    Post,
    /// Creates or replaces a named resource.
    Put,
    /// Deletes a resource.
    Delete,
}

impl Method {
    /// Returns the method as written in a request line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Delete => "DELETE",
        }
    }
}

/// Who may call a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// No token. The response must contain no secrets.
    Open,
    /// A token with at least this role.
    Token(Role),
}

/// How namespace restrictions apply to the route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteScope {
    /// Available to tokens of any namespace.
    Shared,
    /// A token sees only the resources in its namespaces.
    Namespaced,
    /// Requires a token for all namespaces.
    Cluster,
    /// The token's scope is not checked: either the route concerns the caller's own token, or the
    /// handler checks permissions itself.
    Caller,
}

/// Why a token may not call a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denied {
    /// The token lacks this required role.
    Role(Role),
    /// The token's scope excludes the route's resource type or action.
    Scope,
    /// The route is cluster-wide, but the token is limited to some namespaces.
    Namespaces,
}

/// Type of a query parameter. It alone decides which values are valid, and the OpenAPI schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParamKind {
    /// An integer with this maximum.
    Integer(u64),
    /// An integer from 1 that fits in 32 bits.
    Positive,
    /// A page size from 1. A larger value than this maximum means the maximum.
    PageSize(u32),
    /// A duration such as `90s`, with this maximum in seconds. A bare number is seconds.
    Duration(u64),
    /// `true` or `false`; the bare name means `true`.
    Flag,
    /// Any text.
    Text,
    /// A [`prism_types::Name`], which is a DNS label.
    Name,
    /// A position that an earlier response gave. An empty value means the start, because a
    /// client's loop may send one for the first page.
    Cursor,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// One or more of these words, comma-separated or repeated.
    Choices(&'static [&'static str]),
    /// Any text; may be repeated.
    Texts,
    /// A timestamp: RFC 3339, a date or Unix milliseconds.
    Time,
}

/// A query parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Param {
    /// Parameter name.
    pub name: &'static str,
    /// Type of a query parameter.
    pub kind: ParamKind,
    /// Description for the OpenAPI document.
    pub doc: &'static str,
    /// Whether the OpenAPI document requires it. Its handler reports a missing value.
    pub required: bool,
}

/// Format of a request or response body.
#[derive(Clone, Copy, Debug)]
pub enum Payload {
    /// No body.
    Empty,
    /// A typed JSON value.
    Json {
        /// Returns the schema.
        schema: fn(&mut Definitions) -> Value,
        /// Returns an example.
        sample: fn() -> Value,
    },
    /// A job, sweep, sandbox or workload spec in JSON, parsed by `prism-spec`.
    Spec(&'static str),
    /// Newline-delimited JSON.
    Lines {
        /// Schema of a line.
        schema: fn(&mut Definitions) -> Value,
        /// A sample of a line.
        sample: fn() -> Value,
    },
    /// Server-sent events with JSON data, or a page of them without `follow`.
    Events {
        /// Schema of the data.
        schema: fn(&mut Definitions) -> Value,
        /// A sample of the data.
        sample: fn() -> Value,
    },
    /// Raw bytes.
    Raw,
    /// Text with this media type.
    Text(&'static str),
    /// JSON without a fixed schema.
    AnyJson,
}

/// An entry in the route table.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// Operation that the gateway dispatches on.
    pub op: Op,
    /// Method.
    pub method: Method,
    /// Path with `{names}`, from the root of the server.
    pub path: &'static str,
    /// Required authentication.
    pub access: Access,
    /// Resource type, checked against the token's scope.
    pub resource_type: Noun,
    /// Action, checked against the token's scope.
    pub verb: Verb,
    /// How namespace restrictions apply to the route.
    pub scope: RouteScope,
    /// One-line summary for the OpenAPI document.
    pub summary: &'static str,
    /// Query parameters; others are refused.
    pub query: &'static [Param],
    /// Request body.
    pub request: Payload,
    /// Whether the request body is optional.
    pub request_optional: bool,
    /// Maximum request body size in bytes.
    pub body_max: usize,
    /// HTTP status on success.
    pub success: u16,
    /// Response body on success.
    pub response: Payload,
    /// Alternative response body, selected by a parameter.
    pub alternate_response: Option<Payload>,
    /// How middleware treats the route.
    pub policy: Policy,
}

impl Route {
    /// Whether the route changes state and therefore accepts an `Idempotency-Key`.
    pub const fn is_mutating(&self) -> bool {
        !matches!(self.method, Method::Get)
    }

    /// Whether the route takes this query parameter.
    pub fn has_param(&self, name: &str) -> bool {
        self.query.iter().any(|param| param.name == name)
    }

    /// Whether the route can respond with server-sent events.
    pub fn has_events(&self) -> bool {
        self.has_param("access_token")
    }

    /// Whether a logged-in user may call the route with any role. The handler then limits the
    /// request to the user's own tokens and access.
    pub fn is_self_service(&self) -> bool {
        matches!(self.op, Op::TokenCreate | Op::TokenList | Op::TokenRevoke)
    }

    /// Checks that a token may call the route. The handler must still filter resources with
    /// [`Scope::allows_namespace`].
    ///
    /// # Errors
    /// Returns the reason for the denial.
    pub fn authorize(&self, role: Role, scope: &Scope) -> Result<(), Denied> {
        let Access::Token(needed) = self.access else {
            return Ok(());
        };
        if !role.satisfies(needed) {
            return Err(Denied::Role(needed));
        }
        if self.scope != RouteScope::Caller && !scope.allows(self.resource_type, self.verb) {
            return Err(Denied::Scope);
        }
        if self.scope == RouteScope::Cluster && !scope.allows_all_namespaces() {
            return Err(Denied::Namespaces);
        }
        Ok(())
    }

    /// Returns the names of the path parameters in order.
    pub fn path_params(&self) -> impl Iterator<Item = &'static str> {
        self.path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
    }
}

fn sample_value<T: Described + Serialize>() -> Value {
    // Responses are serialised as text anyway; `to_value` would compile each type a second time.
    parse_sample(serde_json::to_vec(&T::sample()))
}

fn parse_sample(text: serde_json::Result<Vec<u8>>) -> Value {
    let parsed = text.and_then(|text| serde_json::from_slice(&text));
    parsed.unwrap_or(Value::Null)
}

/// A JSON body of type `T`.
pub(crate) const fn json<T: Described + Serialize>() -> Payload {
    Payload::Json {
        schema: T::schema,
        sample: sample_value::<T>,
    }
}

/// A newline-delimited JSON body with items of type `T`.
pub(crate) const fn lines<T: Described + Serialize>() -> Payload {
    Payload::Lines {
        schema: T::schema,
        sample: sample_value::<T>,
    }
}

/// Server-sent events with JSON data of type `T`.
pub(crate) const fn events<T: Described + Serialize>() -> Payload {
    Payload::Events {
        schema: T::schema,
        sample: sample_value::<T>,
    }
}

/// A type that a route table entry can use as its request or response body.
pub(crate) trait BodyType {
    const PAYLOAD: Payload;
}

impl<T: Described + Serialize> BodyType for T {
    const PAYLOAD: Payload = json::<T>();
}

impl BodyType for () {
    const PAYLOAD: Payload = Payload::Empty;
}

impl BodyType for Untyped {
    const PAYLOAD: Payload = Payload::Raw;
}
