//! Gives the keys of model APIs to the relay's meter, and points the program's clients at the APIs.

use std::io;

use prism_egress::{MeterSettings, MeteredApi};
use prism_spec::{Attachments, ClientVariables, SecretUse};
use prism_types::model::{ModelApi, ModelProvider};
use prism_types::{Env, Id};

use super::{StagingOwner, secrets};
use crate::Config;

/// Returns `None` for work without model APIs. The secrets must be staged already.
pub(super) fn meter_settings(
    config: &Config,
    owner: StagingOwner<'_>,
    attached: &Attachments,
) -> io::Result<Option<MeterSettings>> {
    if attached.model_apis.is_empty() {
        return Ok(None);
    }
    let with_key = |api: &ModelApi| {
        let secret = attached.model_key(api.provider);
        let key = secret.map(|it| key(config, owner.id, it)).transpose()?;
        let api = api.clone();
        Ok(MeteredApi { api, key })
    };
    let apis = attached.model_apis.iter().map(with_key);
    Ok(Some(MeterSettings {
        owner: owner.id,
        work: owner.work,
        namespace: owner.namespace.clone(),
        apis: apis.collect::<io::Result<_>>()?,
        hub_socket: prism_meter_hub::socket_path(&config.data_dir),
        journal_dir: prism_meter_hub::journal_dir(&config.data_dir, owner.namespace, owner.work),
        secrets_dir: secrets::given_dir(config, owner.id),
    }))
}

fn key(config: &Config, owner: Id, secret: &SecretUse) -> io::Result<String> {
    let name = &secret.name;
    let text = secrets::text(config, owner, name)?;
    let key = text.trim();
    if key.is_empty() || key.contains(|c: char| c.is_control() || !c.is_ascii()) {
        return Err(io::Error::other(format!(
            "{name} is the key of a model API, so it must be one line of ASCII text; set it again with: prismctl secret set {name}"
        )));
    }
    Ok(key.to_owned())
}

/// Sets the variables that stock clients read. They need a key even if the server does not.
pub(super) fn add_variables(attached: &Attachments, env: &mut Env) {
    for api in &attached.model_apis {
        let client = ClientVariables::of(api.provider);
        env.extend(client.keys.iter().map(|name| (name, secrets::PLACEHOLDER)));
        if api.provider == ModelProvider::Gemini {
            // The `llm` tool reads only this variable.
            env.set("LLM_GEMINI_KEY", secrets::PLACEHOLDER);
        }
        if let Some(url) = &api.url {
            env.extend(client.urls.iter().map(|name| (name, url)));
            if api.provider == ModelProvider::Gemini {
                // Unlike Google's client, LiteLLM expects the version in the URL.
                let base = url.trim_end_matches("/v1beta");
                env.set("GEMINI_API_BASE", format!("{base}/v1beta"));
            }
        }
    }
}
