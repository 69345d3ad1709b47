//! The model APIs that work may call, and its budget for them.

use serde::{Deserialize, Serialize};

use super::NanoUsd;
use crate::is_default;

crate::named_enum! {
    /// The protocol of a model API. Compatible servers use their original's name.
    ModelProvider {
        /// Chat completions, responses and embeddings.
        OpenAi = "openai",
        /// Messages.
        Anthropic = "anthropic",
        /// The Gemini API.
        Gemini = "gemini",
    }
}

impl ModelProvider {
    /// The headers in which clients send a key. The meter removes them before it adds the API's key.
    pub const KEY_HEADERS: [&str; 4] = ["authorization", "x-api-key", "x-goog-api-key", "api-key"];

    /// The base URL of the provider's own service, as its stock clients write it.
    pub const fn default_url(self) -> &'static str {
        match self {
            Self::OpenAi => "https://api.openai.com/v1",
            Self::Anthropic => "https://api.anthropic.com",
            Self::Gemini => "https://generativelanguage.googleapis.com",
        }
    }

    /// The variable from which stock clients read the key. The secret that a spec assigns to this
    /// variable is the API's key, and stays outside the sandbox.
    pub const fn key_variable(self) -> &'static str {
        match self {
            Self::OpenAi => "OPENAI_API_KEY",
            Self::Anthropic => "ANTHROPIC_API_KEY",
            Self::Gemini => "GEMINI_API_KEY",
        }
    }
}

/// One entry of `model_apis`. A spec has at most one for each provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModelApi {
    /// The API's protocol.
    pub provider: ModelProvider,
    /// The base URL of a compatible server: `http` or `https`, with a lowercase host, and without
    /// a login, query or trailing slash.
    #[serde(default, skip_serializing_if = "is_default")]
    pub url: Option<String>,
    /// Whether the bodies of requests and responses are recorded.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keep_bodies: bool,
}

impl ModelApi {
    /// The URL that the calls go to.
    pub fn base_url(&self) -> &str {
        self.url.as_deref().unwrap_or(self.provider.default_url())
    }
}

/// Limits on metered calls. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ModelBudget {
    /// Total cost.
    #[serde(skip_serializing_if = "is_default")]
    pub cost: Option<NanoUsd>,
    /// Input and output tokens together.
    #[serde(skip_serializing_if = "is_default")]
    pub tokens: Option<u64>,
    /// Calls that may start in a minute.
    #[serde(skip_serializing_if = "is_default")]
    pub calls_per_minute: Option<u32>,
}
