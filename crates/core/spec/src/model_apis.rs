//! Connects `model_apis` with the secrets, request rules and variables of the same spec.

use std::collections::BTreeMap;

use prism_types::model::{ModelApi, ModelProvider};
use prism_types::{Destination, EgressRule, is_default};

use crate::{Attachments, IsolationSpec, ModelApiEntry, ModelSpecError, SecretUse};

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

/// Whether a rule covers the server of `api`: exactly, with a wildcard or with an address range.
fn covers_server(rule: &EgressRule, api: &ModelApi) -> bool {
    let origin = api.origin();
    let server = origin.authority().parse::<EgressRule>().map(|it| it.to);
    rule.has_port(origin.port)
        && match (&rule.to, &server) {
            (Destination::Range(range), Ok(Destination::Range(server))) => range.overlaps(server),
            _ => rule.has_name(&origin.host),
        }
}

fn sets_key_header(secret: &SecretUse) -> bool {
    let header = secret.header.as_deref().unwrap_or_default();
    let name = header.split(':').next().unwrap_or_default();
    let mut headers = ModelProvider::KEY_HEADERS.iter();
    headers.any(|it| it.eq_ignore_ascii_case(name))
}

impl SecretUse {
    /// The hosts and port that receive the secret.
    pub(crate) fn host_rule(&self) -> Option<EgressRule> {
        self.host.as_ref()?.split_once("://")?.1.parse().ok()
    }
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

    /// Replaces the APIs and their keys.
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

    /// Checks that no request rule covers the server of an API, because the meter would ignore it.
    ///
    /// # Errors
    /// Returns the first such rule.
    pub fn check_model_rules(&self) -> Result<(), ModelSpecError> {
        for api in &self.model_apis {
            let is_ignored =
                |rule: &&EgressRule| rule.has_request_pattern() && covers_server(rule, api);
            if let Some(rule) = self.network.iter().find(is_ignored) {
                let provider = api.provider;
                let message = format!(
                    "`{rule}` covers the server of the {provider} API, to which request rules do not apply; limit this rule to other hosts"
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
            let is_for_server = secret.host_rule().is_some_and(|it| covers_server(&it, api));
            let message = if Some(name) == key && secret.host.is_none() {
                format!(
                    "{name} is the key of the {provider} API, and must stay outside the sandbox; remove it from `secrets`"
                )
            } else if client.keys.contains(&variable) || client.urls.contains(&variable) {
                format!(
                    "{name} sets {variable}, which belongs to the {provider} API; remove it from `secrets`"
                )
            } else if is_for_server && sets_key_header(secret) {
                format!(
                    "{name} sets a header that Prism removes from calls to the {provider} API; name it as that API's `secret`, or limit its `host` to other servers"
                )
            } else if is_for_server && api.service().is_some() {
                format!(
                    "{name} would go to the workload that serves the {provider} API, which gets only its key; remove it from `secrets`"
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

    /// Checks that a budget has calls to limit, and can hold. An agent needs no API, because its
    /// jobs may call.
    ///
    /// # Errors
    /// Fails for `model_budget` without `model_apis`, or as [`Self::check_meter_is_unavoidable`].
    pub fn check_model_budget(&self, is_workload: bool) -> Result<(), ModelSpecError> {
        if self.model_budget.cost.is_some() || self.model_budget.tokens.is_some() {
            // The leader knows which servers are published, and checks that for each call.
            self.check_meter_is_unavoidable(is_workload, &|_| false)?;
        }
        match self.model_apis.is_empty() && !is_default(&self.model_budget) {
            true => Err(ModelSpecError::new(
                "model_budget",
                "this limits only the calls to `model_apis`; add an API, such as --model-api openai",
            )),
            false => Ok(()),
        }
    }
}
