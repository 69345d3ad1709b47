//! Decodes a JSON-RPC request, and checks its media type and protocol version.

use a2a::{A2AError, JsonRpcId, JsonRpcRequest, error_code};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::error::{RpcError, RpcResult};

/// The fields of which a part has exactly one.
const PART_CONTENTS: [&str; 4] = ["text", "raw", "url", "data"];
/// Below this bound, every whole number is exact in a double.
const EXACT_INTEGERS: f64 = (1_u64 << 53) as f64;

/// Returns the request's ID, as far as it can be read, and the request.
pub(crate) fn decode(head: &Parts, body: &[u8]) -> (JsonRpcId, RpcResult<JsonRpcRequest>) {
    let json = serde_json::from_slice::<Value>(body);
    let id = json.as_ref().ok().and_then(|json| json.get("id")).cloned();
    let id = id.and_then(|id| serde_json::from_value(id).ok());
    let request = check_media_type(head).and_then(|()| {
        let json = json.map_err(|why| A2AError::parse_error(format!("invalid JSON: {why}")))?;
        let request = envelope(json)?;
        check_version(head)?;
        Ok(request)
    });
    (id.unwrap_or(JsonRpcId::Null), request)
}

fn envelope(json: Value) -> Result<JsonRpcRequest, A2AError> {
    if json.get("jsonrpc").and_then(Value::as_str) != Some("2.0") {
        let why = "expected one object with `\"jsonrpc\": \"2.0\"`; batches are not supported";
        return Err(A2AError::invalid_request(why));
    }
    serde_json::from_value(json)
        .map_err(|why| A2AError::invalid_request(format!("invalid request: {}", brief(&why))))
}

fn check_media_type(head: &Parts) -> RpcResult<()> {
    let header = head.headers.get(CONTENT_TYPE);
    let header = header.and_then(|it| it.to_str().ok()).unwrap_or_default();
    match essence(header).as_str() {
        "application/json" | "application/a2a+json" => Ok(()),
        other => Err(RpcError::new(
            error_code::CONTENT_TYPE_NOT_SUPPORTED,
            format!("the Content-Type is `{other:.100}`; send `application/json`"),
        )),
    }
}

/// Returns a media type in lower case and without its parameters.
pub(crate) fn essence(media_type: &str) -> String {
    let essence = media_type.split(';').next().unwrap_or_default();
    essence.trim().to_ascii_lowercase()
}

fn check_version(head: &Parts) -> RpcResult<()> {
    let header = head.headers.get("a2a-version");
    let header = header.map(|value| String::from_utf8_lossy(value.as_bytes()));
    let mut query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    let parameter = query.find(|(name, _)| name.eq_ignore_ascii_case(a2a::SVC_PARAM_VERSION));
    let version = header.or(parameter.map(|(_, value)| value));
    let problem = match version.as_deref().unwrap_or_default().trim() {
        // The patch version has no bearing on compatibility.
        version if version.split('.').take(2).eq(a2a::VERSION.split('.')) => return Ok(()),
        "" => "a request without `A2A-Version` uses A2A 0.3, which is not supported".to_owned(),
        version => format!("A2A {version:.20} is not supported"),
    };
    Err(RpcError::new(
        error_code::VERSION_NOT_SUPPORTED,
        format!("{problem}; use a client that sends `A2A-Version: 1.0`"),
    ))
}

/// Decodes parameters by the rules of ProtoJSON, which allows more than the types of `a2a` do.
pub(crate) fn params<T: DeserializeOwned>(params: Option<Value>) -> RpcResult<T> {
    let mut params = params.unwrap_or_else(|| Map::new().into());
    if !params.is_object() {
        return Err(RpcError::invalid_params("`params` must be an object"));
    }
    normalize_fields(&mut params)?;
    restore_integers(&mut params);
    serde_json::from_value(params)
        .map_err(|why| RpcError::invalid_params(format!("invalid params: {}", brief(&why))))
}

/// Renames fields to camel case and drops unset ones, but leaves the caller's own data alone.
fn normalize_fields(message: &mut Value) -> RpcResult<()> {
    let Value::Object(fields) = message else {
        return Ok(());
    };
    for (name, mut value) in std::mem::take(fields) {
        let name = camel_case(&name);
        match (name.as_str(), &mut value) {
            ("data", _) => {}
            (_, Value::Null) => continue,
            ("contextId" | "taskId", Value::String(id)) if id.is_empty() => continue,
            ("message" | "configuration", nested) => normalize_fields(nested)?,
            ("parts", Value::Array(parts)) => parts.iter_mut().try_for_each(normalize_part)?,
            _ => {}
        }
        fields.insert(name, value);
    }
    Ok(())
}

fn normalize_part(part: &mut Value) -> RpcResult<()> {
    normalize_fields(part)?;
    let contents = PART_CONTENTS.iter().filter_map(|name| part.get(name));
    // The decoder would keep one content and drop the others.
    if contents.filter(|content| !content.is_null()).count() > 1 {
        let why = "a part must have only one of `text`, `raw`, `url` and `data`";
        return Err(RpcError::invalid_params(why));
    }
    Ok(())
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut renamed = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        renamed.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        renamed.extend(letters);
    }
    renamed
}

/// A2A has only doubles, so the Python client sends 2 as `2.0`, which no integer argument accepts.
fn restore_integers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(restore_integers),
        Value::Object(fields) => fields.values_mut().for_each(restore_integers),
        Value::Number(number) if number.is_f64() => {
            let is_whole = |it: &f64| it.fract() == 0.0 && it.abs() < EXACT_INTEGERS;
            if let Some(whole) = number.as_f64().filter(is_whole) {
                *number = serde_json::Number::from(whole as i64);
            }
        }
        _ => {}
    }
}

/// Shortens a decoder's error, which quotes the value that it refused.
pub(crate) fn brief(error: &serde_json::Error) -> String {
    format!("{:.500}", error.to_string())
}
