//! Builds and serves a type's agent card, which needs no token.

use std::collections::{BTreeMap, HashMap};

use a2a::{
    AgentCapabilities, AgentCard, AgentExtension, AgentInterface, AgentSkill,
    HttpAuthSecurityScheme, SecurityScheme, TRANSPORT_PROTOCOL_JSONRPC,
};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use prism_api::agent::{AgentTypeCard, Json};
use prism_frontend::ApiError;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::error::RpcResult;

/// The skill of a message that names none. The dot keeps it apart from the names of methods.
pub(crate) const DEFAULT_SKILL: &str = "prism.message";
const IDEMPOTENT_MESSAGES: &str = "urn:prism:a2a:extension:idempotent-messages:v1";
const SKILL_SCHEMAS: &str = "urn:prism:a2a:extension:skill-schemas:v1";
const SCHEME_NAME: &str = "token";
const TEXT: &str = "text/plain";
const JSON: &str = "application/json";

pub(crate) fn respond(of: &AgentTypeCard, url: String, request: &HeaderMap) -> RpcResult<Response> {
    let body = Json::of(&agent_card(of, url)?).into_string();
    let tag = format!("\"{}\"", hex::encode(&Sha256::digest(&body)[..16]));
    let known = request.get(IF_NONE_MATCH).and_then(|it| it.to_str().ok());
    let is_known = known.is_some_and(|known| known.contains(&tag));
    let caching = [
        // The URL can come from the request's headers, so only its sender may store the card.
        (CACHE_CONTROL, "private, max-age=60".to_owned()),
        (ETAG, tag),
    ];
    Ok(match is_known {
        true => (StatusCode::NOT_MODIFIED, caching).into_response(),
        false => (caching, [(CONTENT_TYPE, JSON)], body).into_response(),
    })
}

fn agent_card(of: &AgentTypeCard, url: String) -> RpcResult<AgentCard> {
    let methods: Option<BTreeMap<String, Value>> =
        serde_json::from_str(of.methods.as_str()).map_err(ApiError::unreadable)?;
    let methods = methods.unwrap_or_default();
    let description = of.description.clone();
    let description = description.unwrap_or_else(|| format!("The agent {}", of.name));
    let mut skills = Vec::from_iter(methods.iter().map(|(id, method)| skill(of, id, method)));
    // A card needs a skill, and an actor declares its methods only when it first runs.
    if skills.is_empty() {
        skills.push(skill(
            of,
            DEFAULT_SKILL,
            &json!({"input": {"description": description}}),
        ));
    }
    let scheme = SecurityScheme::HttpAuth(HttpAuthSecurityScheme {
        scheme: "Bearer".to_owned(),
        description: Some("A token from the operator of this agent".to_owned()),
        bearer_format: None,
    });
    Ok(AgentCard {
        name: of.name.clone(),
        description,
        version: of.version.to_string(),
        supported_interfaces: vec![AgentInterface::new(url, TRANSPORT_PROTOCOL_JSONRPC)],
        capabilities: AgentCapabilities {
            streaming: Some(true),
            push_notifications: Some(false),
            extensions: Some(extensions(methods)),
            extended_agent_card: Some(false),
        },
        default_input_modes: [modes(&Value::Null), of.a2a.files.clone()].concat(),
        default_output_modes: modes(&Value::Null),
        skills,
        provider: None,
        documentation_url: None,
        icon_url: None,
        security_schemes: Some(HashMap::from([(SCHEME_NAME.to_owned(), scheme)])),
        security_requirements: Some(vec![HashMap::from([(SCHEME_NAME.to_owned(), Vec::new())])]),
        signatures: None,
    })
}

fn skill(of: &AgentTypeCard, id: &str, method: &Value) -> AgentSkill {
    // A raw program's schemas describe A2A objects, and not the content of their parts.
    let typed = |schema: &Value| (!of.a2a.raw && is_typed(schema)).then(|| modes(schema));
    let description = method["input"]["description"].as_str();
    AgentSkill {
        id: id.to_owned(),
        name: id.to_owned(),
        description: description.map_or_else(|| format!("The method {id}"), str::to_owned),
        tags: vec![of.name.clone()],
        examples: None,
        input_modes: typed(&method["input"]),
        output_modes: typed(&method["output"]),
        security_requirements: None,
    }
}

/// Whether a schema allows only text or only data. A list may also be one of parts with files.
fn is_typed(schema: &Value) -> bool {
    schema["type"].as_str().is_some_and(|name| name != "array")
}

fn modes(schema: &Value) -> Vec<String> {
    match schema["type"].as_str() {
        Some("string") => vec![TEXT.to_owned()],
        Some(_) => vec![JSON.to_owned()],
        None => vec![TEXT.to_owned(), JSON.to_owned()],
    }
}

fn extensions(methods: BTreeMap<String, Value>) -> Vec<AgentExtension> {
    let extension = |uri: &str, description: &str, params| AgentExtension {
        uri: uri.to_owned(),
        description: Some(description.to_owned()),
        required: Some(false),
        params,
    };
    vec![
        extension(
            IDEMPOTENT_MESSAGES,
            "A message that is sent again unchanged returns its first task and has no second effect.",
            None,
        ),
        extension(
            SKILL_SCHEMAS,
            "A message selects a skill with `metadata.skill`. The parameters give each skill's JSON Schemas.",
            Some(HashMap::from_iter(methods)),
        ),
    ]
}
