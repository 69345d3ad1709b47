//! Encrypts what masking removes from a value, so that only the agent that recorded it, and its
//! forks, read it back.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD as BASE64;
use parking_lot::Mutex;
use prism_agents::{AgentCommand, StepError};
use prism_api::agent::{Json, MaskedParts, SecretMask};
use prism_secret_cipher::{SealingKey, key_id};
use prism_types::{AgentId, Reason, Rejection, named};
use tokio::sync::OnceCell;

use crate::service::internal;
use crate::{AgentService, PayloadStore, Result};

/// Takes the place of a secret's namespace in what the cipher authenticates. No namespace has this name.
const SCOPE: &str = ".agent";

/// The secrets in one call of a hosted run, and in its reply.
#[derive(Debug, Default)]
pub struct CallSecrets {
    /// The secrets to mask in the values that the call records.
    pub(crate) mask: SecretMask,
    /// The secrets in the values that were loaded for the call.
    pub(crate) revealed: RevealedSecrets,
}

#[derive(Default)]
pub(crate) struct RevealedSecrets(pub Mutex<BTreeSet<Vec<u8>>>);

prism_types::opaque_debug!(RevealedSecrets);

/// The keys that this leader has fetched from the servers.
#[derive(Debug, Default)]
pub(crate) struct SealingKeys {
    current: OnceCell<SealingKey>,
    by_id: Mutex<BTreeMap<u64, SealingKey>>,
}

impl AgentService {
    /// Encrypts bytes into one line of text.
    pub(crate) async fn encrypt(&self, agent: AgentId, value: &[u8]) -> Result<String> {
        let adopt = async || {
            let key = self.control.sealing_key().await?;
            self.propose(AgentCommand::UseSealingKey(key.id())).await?;
            Ok::<_, Rejection>(key)
        };
        let key = Box::pin(self.keys.current.get_or_try_init(adopt)).await?;
        Ok(BASE64.encode(key.seal_repeatably(SCOPE, &agent.to_string(), value)))
    }

    async fn decrypt(&self, agent: AgentId, line: &str) -> Result<Vec<u8>> {
        let sealed = BASE64.decode(line).map_err(internal)?;
        let id = key_id(&sealed).unwrap_or_default();
        let known = self.keys.by_id.lock().get(&id).cloned();
        let key = match known {
            Some(key) => key,
            None => Box::pin(self.control.find_key(id)).await?.ok_or_else(|| {
                let message = format!(
                    "it contains a secret, and no server has its encryption key; copy worker/keys/{id:016x} from the data directory of a previous server"
                );
                Rejection::new(Reason::Lost, message)
            })?,
        };
        let opened = key.open(SCOPE, &agent.to_string(), &sealed);
        self.keys.by_id.lock().insert(id, key);
        opened.ok_or_else(damaged)
    }

    /// Undoes the masking of a value, and notes its secrets.
    pub(crate) async fn unmask(
        &self,
        agent: AgentId,
        (line, masked): (&str, &str),
        revealed: &RevealedSecrets,
    ) -> Result<Json> {
        let parts: MaskedParts =
            named::decode(&self.decrypt(agent, line).await?).map_err(internal)?;
        let original = parts.restore(masked).ok_or_else(damaged)?;
        revealed.0.lock().extend(parts.secrets);
        Ok(original)
    }
}

impl PayloadStore<'_> {
    /// Masks a value. Returns it after the line that undoes that, or `None` if it has no secret.
    pub(crate) async fn seal(self, value: &Json) -> Result<Option<(String, Json)>> {
        let Some((agent, secrets)) = self.run else {
            return Ok(None);
        };
        let Some((masked, parts)) = secrets.mask.json(value) else {
            return Ok(None);
        };
        let parts = named::append(&parts, Vec::new()).map_err(internal)?;
        Ok(Some((self.service.encrypt(agent, &parts).await?, masked)))
    }

    /// The error of a program's own step.
    pub(crate) async fn step_error(self, code: Reason, message: &str) -> Result<StepError> {
        // Masking comes first, because truncation could leave a part of a secret.
        let Some((line, masked)) = self.seal(&Json::of(&message)).await? else {
            return Ok(StepError::new(code, message));
        };
        let masked: String = serde_json::from_str(masked.as_str()).map_err(internal)?;
        let error = StepError::new(code, &masked);
        let sealed = (*error.message == masked).then(|| line.into());
        Ok(StepError { sealed, ..error })
    }

    /// The message of a step's error, unmasked for the agent that recorded it.
    pub(crate) async fn error_message(self, error: &StepError) -> Result<String> {
        let (Some(line), Some((agent, secrets))) = (&error.sealed, self.run) else {
            return Ok(error.message.to_string());
        };
        let masked = Json::of(&error.message);
        let parts = (&**line, masked.as_str());
        let original = self.service.unmask(agent, parts, &secrets.revealed).await?;
        serde_json::from_str(original.as_str()).map_err(internal)
    }
}

fn damaged() -> Rejection {
    Rejection::new(Reason::Lost, "its encrypted part is damaged")
}
