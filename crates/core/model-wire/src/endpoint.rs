//! Classifies a request by its method and path.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;
use prism_types::model::{ModelOperation, ModelProvider};

use crate::RequestError;

/// First segments of the endpoints that manage an account, at providers and at common gateways.
const ADMINISTRATION: &[&str] = &[
    "compliance",
    "dashboard",
    "key",
    "keys",
    "organization",
    "organizations",
    "team",
    "user",
    "webhook_endpoints",
    "webhooks",
];

/// The kind of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// OpenAI's chat completions.
    Chat,
    /// OpenAI's completions of plain text.
    Completions,
    /// OpenAI's responses.
    Responses,
    /// OpenAI's embeddings.
    Embeddings,
    /// Anthropic's messages.
    Messages,
    /// Gemini's `generateContent` or `streamGenerateContent`, with the model.
    GenerateContent(String),
    /// Gemini's `embedContent` or `batchEmbedContents`, with the model.
    EmbedContent(String),
    /// Costs nothing, so it needs neither admission nor a record.
    Free,
    /// May cost money, but reports no usage that the meter can read.
    Other,
}

impl Endpoint {
    /// The name in records and spans.
    pub fn operation(&self) -> ModelOperation {
        match self {
            Self::Chat | Self::Responses | Self::Messages => ModelOperation::Chat,
            Self::Completions => ModelOperation::TextCompletion,
            Self::GenerateContent(_) => ModelOperation::GenerateContent,
            Self::Embeddings | Self::EmbedContent(_) => ModelOperation::Embeddings,
            Self::Free | Self::Other => ModelOperation::Other,
        }
    }

    /// Whether its replies report usage.
    pub fn is_metered(&self) -> bool {
        !matches!(self, Self::Free | Self::Other)
    }
}

/// Where a request goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The kind of request.
    pub endpoint: Endpoint,
    /// Whether the path belongs to the API. Other paths of the same server never get the key.
    pub gets_key: bool,
    /// Whether the path asks for a stream. Other APIs than Gemini's ask for one in the body.
    pub is_stream: bool,
}

impl Target {
    /// Classifies a request. `base_path` has no trailing slash, and `target` may have a query.
    ///
    /// # Errors
    /// Fails for account administration, and for a target that a server could read differently.
    pub fn of(
        provider: ModelProvider,
        base_path: &str,
        method: &str,
        target: &str,
    ) -> Result<Self, RequestError> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        decode(path)?;
        let is_read = matches!(method, "GET" | "HEAD");
        let below = path.strip_prefix(base_path);
        let below = below.filter(|rest| rest.is_empty() || rest.starts_with('/'));
        // Anthropic's host also serves the account's settings and telemetry.
        let is_account =
            |rest: &&str| provider == ModelProvider::Anthropic && rest.starts_with("/api/");
        let Some(below) = below.filter(|rest| !is_account(rest)) else {
            return Ok(Self {
                endpoint: if is_read {
                    Endpoint::Free
                } else {
                    Endpoint::Other
                },
                gets_key: false,
                is_stream: false,
            });
        };
        let below = decode(below)?;
        let segments = Vec::from_iter(below.split('/').filter(|it| !it.is_empty()));
        let segments = match &segments[..] {
            [version, rest @ ..] if is_version(version) => rest,
            all => all,
        };
        if is_administration(provider, segments) {
            return Err(RequestError::Administration);
        }
        let endpoint = match segments {
            // Gemini names an action after a colon.
            ["models", ..]
                if is_read && !(provider == ModelProvider::Gemini && below.contains(':')) =>
            {
                Endpoint::Free
            }
            _ if method == "POST" => posted(provider, segments),
            _ => Endpoint::Other,
        };
        let has_parameter = |name| query.split('&').any(|pair| is_named(pair, name));
        if endpoint.is_metered() && has_parameter("model") {
            return Err(RequestError::Ambiguous("model"));
        }
        // A field mask can remove some counts from the reply, and the rest would pass for its usage.
        let is_masked =
            provider == ModelProvider::Gemini && endpoint.is_metered() && has_parameter("fields");
        Ok(Self {
            endpoint: if is_masked { Endpoint::Other } else { endpoint },
            gets_key: true,
            is_stream: provider == ModelProvider::Gemini
                && below.ends_with(":streamGenerateContent"),
        })
    }
}

/// Removes Gemini's `key` parameter from a query.
pub fn without_key(query: &str) -> String {
    Vec::from_iter(query.split('&').filter(|pair| !is_named(pair, "key"))).join("&")
}

fn is_named(pair: &str, name: &str) -> bool {
    let encoded = pair.split('=').next().unwrap_or_default();
    let decoded = percent_decode_str(encoded).decode_utf8_lossy();
    // Google's APIs accept their system parameters with a `$` too.
    decoded.trim_start_matches('$').eq_ignore_ascii_case(name)
}

/// Decodes a path, unless a server might resolve it to another one.
fn decode(path: &str) -> Result<Cow<'_, str>, RequestError> {
    let decoded = percent_decode_str(path).decode_utf8();
    let decoded = decoded.map_err(|_| RequestError::Path)?;
    let is_plain = (decoded.is_empty() || decoded.starts_with('/'))
        && !decoded.contains(|c: char| c.is_control() || "%\\;?# ".contains(c))
        && !decoded.contains("//")
        && !decoded.split('/').any(|it| matches!(it, "." | ".."));
    is_plain.then_some(decoded).ok_or(RequestError::Path)
}

/// Matches `v1`, `v1beta` and so on. Clients differ in whether their base URL has the version.
fn is_version(segment: &str) -> bool {
    matches!(segment.as_bytes(), [b'v' | b'V', b'0'..=b'9', ..])
}

/// Includes the endpoints that issue credentials, with which a program could go around the meter.
fn is_administration(provider: ModelProvider, segments: &[&str]) -> bool {
    let lowercase = Vec::from_iter(segments.iter().map(|it| it.to_ascii_lowercase()));
    match Vec::from_iter(lowercase.iter().map(String::as_str))[..] {
        ["projects", ..] => provider == ModelProvider::OpenAi,
        ["auth_tokens" | "authtokens" | "oauth", ..]
        | [
            "realtime",
            ..,
            "client_secrets" | "sessions" | "transcription_sessions",
        ]
        | ["chatkit" | "live", "sessions"] => true,
        [first, ..] => ADMINISTRATION.contains(&first),
        [] => false,
    }
}

fn posted(provider: ModelProvider, segments: &[&str]) -> Endpoint {
    use ModelProvider::{Anthropic, Gemini, OpenAi};
    match (provider, segments) {
        (OpenAi, ["chat", "completions"]) => Endpoint::Chat,
        (OpenAi, ["completions"]) => Endpoint::Completions,
        (OpenAi, ["responses"] | ["responses", "compact"]) => Endpoint::Responses,
        (OpenAi, ["embeddings"]) => Endpoint::Embeddings,
        (OpenAi, ["responses", "input_tokens"]) | (Anthropic, ["messages", "count_tokens"]) => {
            Endpoint::Free
        }
        (Anthropic, ["messages"]) => Endpoint::Messages,
        (Gemini, ["models", call]) => gemini_action("", call),
        (Gemini, ["tunedModels", call]) => gemini_action("tunedModels/", call),
        _ => Endpoint::Other,
    }
}

fn gemini_action(prefix: &str, call: &str) -> Endpoint {
    match call.split_once(':') {
        Some((model, "generateContent" | "streamGenerateContent")) => {
            Endpoint::GenerateContent(format!("{prefix}{model}"))
        }
        Some((model, "embedContent" | "batchEmbedContents")) => {
            Endpoint::EmbedContent(format!("{prefix}{model}"))
        }
        Some((_, "countTokens")) => Endpoint::Free,
        _ => Endpoint::Other,
    }
}
