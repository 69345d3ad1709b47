//! Builds the OpenAPI 3.1 document from the route table and the API types' schemas.

mod plain_types;
mod requests;

use serde_json::{Map, Value, json};

use crate::{
    Access, Definitions, Described, ErrorBody, KEY_MAX, Method, Op, Param, ParamKind, Payload,
    ROUTES, Route, RouteScope, submission,
};

/// Builds the OpenAPI document.
pub fn openapi(version: &str) -> Value {
    let mut defs = Definitions::new();
    let error = ErrorBody::schema(&mut defs);
    let mut paths: Map<String, Value> = Map::new();
    for route in ROUTES {
        let operation = operation(route, &error, &mut defs);
        let entry = paths
            .entry(route.path)
            .or_insert_with(|| Value::Object(Map::new()));
        entry[route.method.as_str().to_ascii_lowercase()] = operation;
    }
    crate::WebhookMessage::schema(&mut defs);
    requests::refine(&mut defs);
    defs.values_mut().for_each(plain_types::rewrite);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Prism",
            "version": version,
            "description": "Run jobs, parameter sweeps, sandboxes, workloads and agents on your own machines.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/"}],
        "paths": paths,
        "components": {
            "schemas": defs,
            "securitySchemes": {"token": {
                "type": "http",
                "scheme": "bearer",
                "description": "A token of the form `pt_<id>_<secret><check>`, from `POST /api/v1/tokens`",
            }},
        },
    })
}

fn operation(route: &Route, error: &Value, defs: &mut Definitions) -> Value {
    let mut parameters: Vec<Value> = route
        .path_params()
        .map(|name| {
            json!({"name": name, "in": "path", "required": true, "schema": {"type": "string", "minLength": 1, "maxLength": 200}})
        })
        .collect();
    parameters.extend(route.query.iter().map(query_parameter));
    if route.is_mutating() {
        parameters.push(json!({
            "name": "Idempotency-Key", "in": "header", "required": false,
            "description": "A unique string of visible ASCII characters. Repeating a request with the same key applies it only once",
            "schema": {"type": "string", "minLength": 1, "maxLength": KEY_MAX, "pattern": "^[!-~]+$"},
        }));
    }
    let header = |name, doc| json!({"name": name, "in": "header", "required": false, "description": doc, "schema": {"type": "string"}});
    if route.op == Op::JobFile {
        parameters.extend([
            header("Range", "A single byte range, such as `bytes=100-`"),
            header(
                "If-Range",
                "Apply `Range` only if the file still has this ETag",
            ),
        ]);
    }
    if route.has_events() {
        parameters.push(header(
            "Last-Event-ID",
            "ID of the last server-sent event received",
        ));
    }
    if route.policy.etag || route.op == Op::JobFile {
        parameters.push(header(
            "If-Match",
            "Fail with 412 unless the resource has this ETag",
        ));
        parameters.push(header(
            "If-None-Match",
            "Proceed only if the resource does not have this ETag or, with `*`, does not exist",
        ));
    }
    let mut operation = json!({
        "operationId": route.op.name(),
        "summary": route.summary,
        "tags": [tag(route)],
        "parameters": parameters,
        "responses": responses(route, error, defs),
    });
    match route.access {
        Access::Open => operation["security"] = json!([]),
        Access::Token(role) => {
            operation["security"] = json!([{"token": []}]);
            operation["x-role"] = json!(role.as_str());
            operation["x-verb"] = json!(route.verb.as_str());
            operation["x-reach"] = json!(match route.scope {
                RouteScope::Shared => "shared",
                RouteScope::Namespaced => "namespaced",
                RouteScope::Cluster => "cluster",
                RouteScope::Caller => "caller",
            });
        }
    }
    add_request_body(&mut operation, route, defs);
    operation
}

fn add_request_body(operation: &mut Value, route: &Route, defs: &mut Definitions) {
    if let Some(mut content) = content(route.op, &route.request, defs) {
        if let Some(json) = content.get_mut("application/json") {
            json["example"] = requests::example(route.op);
        }
        // Generated clients can send empty bytes, but not none.
        let is_required = !route.request_optional || matches!(route.request, Payload::Raw);
        operation["requestBody"] = json!({"required": is_required, "content": content});
        // A second media type would change the signatures of generated clients.
        if route.policy.yaml {
            operation["requestBody"]["description"] =
                json!("The body can also be a Compose file, sent as `application/yaml`.");
        }
    }
}

fn tag(route: &Route) -> &'static str {
    match route.path.starts_with("/api/v1/stacks") {
        true => "stacks",
        false => route.resource_type.as_str(),
    }
}

fn responses(route: &Route, error: &Value, defs: &mut Definitions) -> Value {
    let mut success = json!({"description": route.summary});
    let mut media = Map::new();
    for payload in [Some(&route.response), route.alternate_response.as_ref()]
        .into_iter()
        .flatten()
    {
        if let Some(Value::Object(content)) = content(route.op, payload, defs) {
            media.extend(content);
        }
    }
    if route.has_events() {
        media
            .entry("text/event-stream")
            .or_insert_with(server_sent_event);
    }
    if route.policy.etag && route.method != Method::Delete {
        success["headers"] = json!({"ETag": {"description": "Resource version, for use with `If-Match`", "schema": {"type": "string"}}});
    }
    if !media.is_empty() {
        success["content"] = Value::Object(media);
    }
    let mut all = Map::new();
    if route.op == Op::Health {
        let not_ready =
            json!({"description": "The server is not ready", "content": success["content"]});
        all.insert("503".to_owned(), not_ready);
    }
    all.insert(route.success.to_string(), success.clone());
    if route.op == Op::JobFile {
        all.insert(
            "206".to_owned(),
            json!({"description": "The requested byte range", "content": success["content"]}),
        );
    }
    if route.policy.cacheable {
        all.insert(
            "304".to_owned(),
            json!({"description": "The file still matches `If-None-Match`"}),
        );
    }
    if route.has_events() && route.op != Op::EventList {
        all.insert(
            "204".to_owned(),
            json!({"description": "The stream ended at `Last-Event-ID`"}),
        );
    }
    all.insert(
        "default".to_owned(),
        json!({"description": "The request failed", "content": {"application/json": {"schema": error}}}),
    );
    Value::Object(all)
}

fn query_parameter(param: &Param) -> Value {
    let schema = match param.kind {
        ParamKind::Positive | ParamKind::PageSize(_) => {
            json!({"type": "integer", "format": "int32", "minimum": 1})
        }
        ParamKind::Integer(max) if max == i32::MAX as u64 => {
            json!({"type": "integer", "format": "int32", "minimum": 0})
        }
        ParamKind::Integer(u64::MAX) => json!({"type": "integer", "format": "int64", "minimum": 0}),
        ParamKind::Integer(max) => {
            json!({"type": "integer", "format": "int64", "minimum": 0, "maximum": max})
        }
        ParamKind::Duration(_) => {
            json!({"type": "string", "pattern": "^([0-9.]+|([0-9.]+(ms|s|m))+)$"})
        }
        ParamKind::Time => {
            json!({"type": "string", "description": "RFC 3339, a date (UTC), or Unix milliseconds"})
        }
        ParamKind::Texts => json!({"type": "array", "minItems": 1, "items": {"type": "string"}}),
        ParamKind::Choices(words) => {
            json!({"type": "array", "minItems": 1, "items": {"type": "string", "enum": words}})
        }
        ParamKind::Name => prism_types::Name::schema(&mut Definitions::new()),
        ParamKind::Flag => json!({"type": "boolean"}),
        ParamKind::Text | ParamKind::Cursor => json!({"type": "string"}),
        ParamKind::Choice(words) => json!({"type": "string", "enum": words}),
    };
    json!({
        "name": param.name, "in": "query", "required": param.required,
        "description": param.doc, "schema": schema,
    })
}

fn content(op: Op, payload: &Payload, defs: &mut Definitions) -> Option<Value> {
    Some(match payload {
        Payload::Empty => return None,
        Payload::Json { schema, sample } => {
            json!({"application/json": {"schema": schema(defs), "example": sample()}})
        }
        Payload::Spec(kind) => {
            json!({"application/json": {"schema": submission::define(kind, defs)}})
        }
        Payload::Lines { schema, sample } => {
            json!({"application/x-ndjson": {"schema": schema(defs), "example": sample()}})
        }
        // Released documents give this route the schema of the data, and generated clients use it.
        Payload::Events { schema, sample } if op == Op::EventList => {
            json!({"text/event-stream": {"schema": schema(defs), "example": sample()}})
        }
        Payload::Events { schema, sample } => {
            let mut event = server_sent_event();
            let data = &mut event["schema"]["properties"]["data"];
            data["contentMediaType"] = json!("application/json");
            data["contentSchema"] = schema(defs);
            event["example"] = json!({"data": sample().to_string()});
            json!({"text/event-stream": event})
        }
        Payload::Raw => {
            json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}})
        }
        Payload::Text(kind) => json!({*kind: {"schema": {"type": "string"}}}),
        Payload::AnyJson => {
            json!({"application/json": {"schema": {"type": "object", "additionalProperties": true}}})
        }
    })
}

impl std::fmt::Display for Method {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// Describes a single event, because tools apply an event stream's schema to each event.
fn server_sent_event() -> Value {
    let text = json!({"type": "string"});
    json!({"schema": {"type": "object", "properties": {"id": text, "event": text, "data": text}}})
}
