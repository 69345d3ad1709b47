//! Decides who masks a run's secrets. Servers that can encrypt them get values unchanged, so that
//! the program can read them back.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prism_api::agent::{AgentCall, SecretMask, turns_unsupported};
use prism_protocol::{HostCall, HostReply, RedactedBytes};
use prism_types::{Reason, Rejection};

use crate::run::HostedRun;

impl HostedRun {
    /// The run's secrets, and the earlier ones that its program has read back.
    pub fn mask(&self) -> Arc<SecretMask> {
        self.mask.lock().clone()
    }

    async fn supports_turns(&self) -> Result<bool, Rejection> {
        if !self.turns_supported.load(Ordering::Relaxed) {
            self.status().await?;
        }
        Ok(self.turns_supported.load(Ordering::Relaxed))
    }

    /// Adapts a call to servers with an older data format.
    pub async fn adapt_to_servers(&self, call: &mut AgentCall) -> Result<(), Rejection> {
        let mask = self.mask();
        let is_affected = call.uses_turns() || (call.records_values() && !mask.is_empty());
        match is_affected && !self.supports_turns().await? {
            true if call.uses_turns() => return Err(turns_unsupported()),
            true => mask.values(call),
            false => {}
        }
        Ok(())
    }

    /// The secrets that the leader must look for.
    pub fn secrets_for(&self, call: &HostCall) -> Vec<RedactedBytes> {
        match call {
            HostCall::Program(call) if call.records_values() => {
                let patterns = self.mask().patterns().into_iter();
                Vec::from_iter(patterns.map(|it| RedactedBytes(it.into())))
            }
            _ => Vec::new(),
        }
    }

    /// Masks the secrets in a reply from now on.
    pub fn learn_secrets(&self, reply: HostReply) -> Result<HostReply, Rejection> {
        let HostReply::Unmasked(reply, secrets) = reply else {
            return Ok(reply);
        };
        let mut mask = self.mask.lock();
        let mut new = Vec::from_iter(secrets.iter().map(|it| it.0.to_vec()));
        let known = mask.patterns();
        new.retain(|secret| !known.contains(secret));
        for secret in &new {
            // The leader repeats the reply if the call is sent again.
            self.config.sandbox.add_secret(secret).map_err(|e| {
                Rejection::retryable(Reason::Internal, format!("could not mask a secret: {e}"))
            })?;
        }
        if !new.is_empty() {
            *mask = Arc::new(mask.with(new));
        }
        Ok(HostReply::Program(reply))
    }
}
