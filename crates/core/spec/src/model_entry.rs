//! The written forms of `model_apis` and `model_budget`.

use std::fmt;
use std::str::FromStr;

use prism_types::model::{ModelApi, ModelBudget, ModelOrigin, ModelProvider, NanoUsd};
use serde_json::{Value, json};

use crate::SecretUse;
use crate::wire::instance::without_nulls;

/// Why work cannot have its `model_apis` or `model_budget`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelSpecError {
    /// The path of the field at fault.
    pub field: String,
    /// The problem and one fix. It never repeats a URL or a variable's value, which may hold a key.
    pub message: String,
}

impl ModelSpecError {
    pub(crate) fn new(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            message: message.into(),
        }
    }

    pub(crate) fn in_apis(message: impl Into<String>) -> Self {
        Self::new("model_apis", message)
    }
}

impl fmt::Display for ModelSpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}

impl std::error::Error for ModelSpecError {}

/// One entry of `model_apis` as it is written: `PROVIDER[=URL][,secret=NAME]`, or a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelApiEntry {
    /// The API.
    pub api: ModelApi,
    /// The secret that holds the key, if the entry names one.
    pub secret: Option<String>,
}

impl ModelApiEntry {
    pub(crate) fn new(
        provider: &str,
        url: Option<&str>,
        secret: Option<&str>,
    ) -> Result<Self, ModelSpecError> {
        let mut providers = ModelProvider::ALL.iter().copied();
        let provider = providers
            .find(|it| it.as_str() == provider)
            .ok_or_else(|| {
                ModelSpecError::in_apis(
                    "expected openai, anthropic or gemini; write a compatible server as openai=URL",
                )
            })?;
        let origin = url.map(str::parse::<ModelOrigin>).transpose();
        let origin = origin.map_err(|why| ModelSpecError::in_apis(why.to_string()))?;
        // Clients disagree on whether a base URL includes the version.
        let own = provider.default_url().trim_end_matches("/v1");
        let url = origin.map(|it| it.to_string());
        if let Some(name) = secret {
            SecretUse::check_name(name).map_err(ModelSpecError::in_apis)?;
        }
        Ok(Self {
            api: ModelApi {
                provider,
                url: url.filter(|url| url.trim_end_matches("/v1") != own),
                keep_bodies: false,
            },
            secret: secret.map(str::to_owned),
        })
    }

    /// The key of an entry that names none. Another server gets none, so that a provider's key
    /// never goes there by accident.
    pub(crate) fn default_secret(api: &ModelApi) -> Option<String> {
        let is_own = api.url.is_none();
        is_own.then(|| format!("{}-api-key", api.provider))
    }

    /// The table form, as in a request.
    pub fn to_wire(&self) -> Value {
        Value::Object(without_nulls(json!({
            "provider": self.api.provider,
            "url": self.api.url,
            "secret": self.secret,
            "keep_bodies": self.api.keep_bodies.then_some(true),
        })))
    }
}

impl FromStr for ModelApiEntry {
    type Err = ModelSpecError;

    fn from_str(text: &str) -> Result<Self, ModelSpecError> {
        // YAML splits an unquoted entry of an inline list at its comma.
        if text.starts_with("secret=") {
            return Err(ModelSpecError::in_apis(
                "secret=NAME belongs to an API; write both in quotes, as \"openai=URL,secret=NAME\"",
            ));
        }
        let (api, secret) = match text.split_once(",secret=") {
            Some((api, secret)) => (api, Some(secret)),
            None => (text, None),
        };
        if api.contains(',') {
            return Err(ModelSpecError::in_apis(
                "expected one API, as PROVIDER[=URL][,secret=NAME]; list each API separately",
            ));
        }
        match api.split_once('=') {
            Some((provider, url)) => Self::new(provider, Some(url), secret),
            None => Self::new(api, None, secret),
        }
    }
}

/// The value of `model_budget` in a request.
pub fn model_budget_to_wire(budget: ModelBudget) -> Value {
    Value::Object(without_nulls(json!({
        "usd": budget.cost.map(NanoUsd::dollars),
        "tokens": budget.tokens,
        "calls_per_minute": budget.calls_per_minute,
    })))
}
