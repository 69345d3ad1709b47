//! Connects `model_apis` with the secrets, services and variables of the same spec.

use std::collections::BTreeMap;

use prism_types::model::{ModelApi, ModelProvider};
use prism_types::{EgressRule, is_default};

use crate::{Attachments, IsolationSpec, ModelApiEntry, ModelSpecError, SecretUse};

/// The headers that the meter removes from a request before it adds the API's key.
const KEY_HEADERS: [&str; 4] = ["authorization", "x-api-key", "x-goog-api-key", "api-key"];

/// The variables from which clients of a provider read their settings.
#[derive(Clone, Copy, Debug)]
pub struct ClientVariables {
    /// Those for the key. They receive a placeholder.
    pub keys: &'static [&'static str],
    /// Those for the base URL. They are set only for another server than the provider's.
    pub urls: &'static [&'static str],
}

impl ClientVariables {
    /// The variables of a provider.
    pub fn of(provider: ModelProvider) -> Self {
        match provider {
            ModelProvider::OpenAi => Self {
                keys: &["OPENAI_API_KEY", "CODEX_API_KEY"],
                urls: &["OPENAI_BASE_URL", "OPENAI_API_BASE"],
            },
            ModelProvider::Anthropic => Self {
                keys: &["ANTHROPIC_API_KEY"],
                urls: &["ANTHROPIC_BASE_URL"],
            },
            // `GOOGLE_API_KEY` is left to the program, because other Google services use it too.
            ModelProvider::Gemini => Self {
                keys: &["GEMINI_API_KEY", "GOOGLE_GENERATIVE_AI_API_KEY"],
                urls: &["GOOGLE_GEMINI_BASE_URL"],
            },
        }
    }
}

fn has_key_variable(secret: &SecretUse, provider: ModelProvider) -> bool {
    secret.env.as_deref() == Some(provider.key_variable())
}

/// Whether a secret would go to the server of `api` in a header that the meter removes.
fn sets_key_header(secret: &SecretUse, api: &ModelApi) -> bool {
    let server = format!("://{}", api.origin().authority());
    let header = secret.header.as_deref().unwrap_or_default();
    let name = header.split(':').next().unwrap_or_default();
    secret.host.as_ref().is_some_and(|it| it.ends_with(&server))
        && KEY_HEADERS.iter().any(|it| it.eq_ignore_ascii_case(name))
}

impl Attachments {
    /// The entry of `secrets` that holds the key of one of the APIs.
    pub fn model_key(&self, provider: ModelProvider) -> Option<&SecretUse> {
        let is_used = self.model_apis.iter().any(|it| it.provider == provider);
        let mut secrets = self.secrets.iter();
        secrets.find(|it| is_used && has_key_variable(it, provider))
    }

    /// The API whose key an entry of `secrets` holds. Such a secret stays outside the sandbox.
    pub fn model_api_of(&self, secret: &SecretUse) -> Option<&ModelApi> {
        let mut apis = self.model_apis.iter();
        apis.find(|api| has_key_variable(secret, api.provider))
    }

    /// Whether `other` uses `secret` only as the key of an API that `self` has with the same key.
    pub fn shares_model_key(&self, other: &Self, secret: &SecretUse) -> bool {
        let urls = [self, other].map(|it| it.model_api_of(secret).map(ModelApi::base_url));
        urls[0].is_some() && urls[0] == urls[1] && self.secrets.contains(secret)
    }

    /// The APIs as they are written. Each names its own key, so that a key cannot stay behind in
    /// `secrets` when someone edits or removes its API.
    pub fn model_entries(&self) -> impl Iterator<Item = ModelApiEntry> {
        self.model_apis.iter().map(|api| {
            let secret = self.model_key(api.provider).map(|it| it.name.clone());
            ModelApiEntry {
                secret: secret.filter(|it| Some(it) != ModelApiEntry::default_secret(api).as_ref()),
                api: api.clone(),
            }
        })
    }

    /// Replaces the APIs and their keys, and adds the `services` that they need.
    ///
    /// # Errors
    /// Fails if a provider is listed twice, or `secrets` conflicts with a key.
    pub fn set_model_apis(
        &mut self,
        mut entries: Vec<ModelApiEntry>,
    ) -> Result<(), ModelSpecError> {
        for old in std::mem::take(&mut self.model_apis) {
            let secrets = &mut self.secrets;
            secrets.retain(|it| !has_key_variable(it, old.provider));
        }
        // The order in the file must not affect a job's identity.
        entries.sort_by_key(|entry| entry.api.provider);
        for ModelApiEntry { api, secret } in entries {
            let provider = api.provider;
            if self.model_apis.iter().any(|it| it.provider == provider) {
                return Err(ModelSpecError::in_apis(format!(
                    "{provider} is listed twice, but its clients read only one key and URL; keep one"
                )));
            }
            let name = self.take_key(provider, secret)?;
            let name = name.or_else(|| ModelApiEntry::default_secret(&api));
            self.secrets.extend(name.map(|name| SecretUse {
                name,
                env: Some(provider.key_variable().to_owned()),
                ..SecretUse::default()
            }));
            if let Some(grant) = api.service()
                && let Err(at) = self.services.binary_search(&grant)
            {
                self.services.insert(at, grant);
            }
            self.model_apis.push(api);
        }
        Ok(())
    }

    /// Removes the secrets that set a provider's key variable, and returns the one name that they
    /// and the API's entry agree on.
    fn take_key(
        &mut self,
        provider: ModelProvider,
        mut name: Option<String>,
    ) -> Result<Option<String>, ModelSpecError> {
        let is_key = |it: &mut SecretUse| has_key_variable(it, provider);
        for secret in self.secrets.extract_if(.., is_key) {
            let (chosen, own) = (
                name.get_or_insert_with(|| secret.name.clone()),
                &secret.name,
            );
            let message = if chosen != own {
                format!(
                    "both {chosen} and {own} would be the key of the {provider} API; remove one"
                )
            } else if secret.host.is_some() || secret.file.is_some() {
                format!(
                    "{own} is the key of the {provider} API, which Prism adds outside the sandbox; remove its `host` or `file`"
                )
            } else {
                continue;
            };
            return Err(ModelSpecError::new("secrets", message));
        }
        Ok(name)
    }

    /// Checks that the calls cannot avoid the meter, and that no key enters the sandbox.
    ///
    /// # Errors
    /// Returns the first conflicting field.
    pub fn check_model_apis(
        &self,
        isolation: IsolationSpec,
        env: &BTreeMap<String, String>,
    ) -> Result<(), ModelSpecError> {
        if self.model_apis.is_empty() {
            return Ok(());
        }
        if !isolation.is_isolated() {
            return Err(ModelSpecError::in_apis(
                "an unsandboxed process uses the node's network directly, so Prism cannot meter it; remove `isolation: none`",
            ));
        }
        let rules = &self.offload;
        let elsewhere = [
            ("pools", !rules.pools.is_empty()),
            ("cluster", rules.cluster.is_some()),
            ("overflow", rules.overflow.is_some()),
        ];
        if let Some((field, _)) = elsewhere.into_iter().find(|(_, is_set)| *is_set) {
            let message = format!(
                "model calls are metered only on this cluster's own nodes; remove `{field}`"
            );
            return Err(ModelSpecError::new(field, message));
        }
        let mut apis = self.model_apis.iter();
        apis.try_for_each(|api| self.check_secrets_of(api))?;
        self.check_model_rules()?;
        self.check_model_variables(env)
    }

    /// Checks that no request rule names the server of an API, because the meter would ignore it.
    ///
    /// # Errors
    /// Returns the first such rule.
    pub fn check_model_rules(&self) -> Result<(), ModelSpecError> {
        for api in &self.model_apis {
            let Ok(server) = api.origin().authority().parse::<EgressRule>() else {
                continue;
            };
            let is_ignored = |rule: &&EgressRule| {
                rule.has_request_pattern() && rule.to == server.to && rule.ports == server.ports
            };
            if let Some(rule) = self.network.iter().find(is_ignored) {
                let provider = api.provider;
                let message = format!(
                    "`{rule}` names the server of the {provider} API, to which request rules do not apply; remove this rule"
                );
                return Err(ModelSpecError::new("network", message));
            }
        }
        Ok(())
    }

    fn check_secrets_of(&self, api: &ModelApi) -> Result<(), ModelSpecError> {
        let (provider, client) = (api.provider, ClientVariables::of(api.provider));
        let key = self.model_key(provider).map(|it| &it.name);
        let others = self.secrets.iter();
        for secret in others.filter(|it| self.model_api_of(it).is_none()) {
            let (name, variable) = (&secret.name, secret.env.as_deref().unwrap_or_default());
            let message = if Some(name) == key && secret.host.is_none() {
                format!(
                    "{name} is the key of the {provider} API, and must stay outside the sandbox; remove it from `secrets`"
                )
            } else if client.keys.contains(&variable) || client.urls.contains(&variable) {
                format!(
                    "{name} sets {variable}, which belongs to the {provider} API; remove it from `secrets`"
                )
            } else if sets_key_header(secret, api) {
                format!(
                    "{name} sets a header that Prism removes from calls to the {provider} API; name it as that API's `secret` instead"
                )
            } else {
                continue;
            };
            return Err(ModelSpecError::new("secrets", message));
        }
        Ok(())
    }

    /// Refuses variables that would give clients a key, or send them to another server.
    pub(crate) fn check_model_variables(
        &self,
        env: &BTreeMap<String, String>,
    ) -> Result<(), ModelSpecError> {
        for api in &self.model_apis {
            let (provider, client) = (api.provider, ClientVariables::of(api.provider));
            let is_other = |url: &String| url.trim_end_matches('/') != api.base_url();
            let key = client.keys.iter().find(|it| env.contains_key(**it));
            let mut urls = client.urls.iter();
            let url = urls.find(|it| env.get(**it).is_some_and(is_other));
            let (name, message) = match (key, url) {
                (Some(name), _) => (
                    name,
                    format!(
                        "the key of the {provider} API stays outside the sandbox; remove this variable, and store the key with `prismctl secret set`"
                    ),
                ),
                (None, Some(name)) => (
                    name,
                    format!(
                        "this differs from the URL of the {provider} API; remove this variable, and write the API as {provider}=URL"
                    ),
                ),
                (None, None) => continue,
            };
            return Err(ModelSpecError::new(format!("env.{name}"), message));
        }
        Ok(())
    }

    /// Checks that a budget has calls to limit. An agent needs no such check, because its jobs may call.
    ///
    /// # Errors
    /// Fails for `model_budget` without `model_apis`.
    pub fn check_model_budget(&self) -> Result<(), ModelSpecError> {
        match self.model_apis.is_empty() && !is_default(&self.model_budget) {
            true => Err(ModelSpecError::new(
                "model_budget",
                "this limits only the calls to `model_apis`; add an API, such as --model-api openai",
            )),
            false => Ok(()),
        }
    }
}
