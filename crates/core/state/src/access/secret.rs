//! Encrypted secrets. The encryption key is not part of the state.

use prism_types::{Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::State;

/// `secrets/NAMESPACE/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretRecord {
    /// Whose it is.
    pub namespace: Name,
    /// Unique there.
    pub name: String,
    /// Its value, as `prism-secrets` has sealed it.
    #[serde(with = "crate::codec::binary")]
    pub sealed: Vec<u8>,
    /// When it was set last.
    pub updated: TimeMs,
    /// Set if the value is a copy from Vault.
    #[serde(default, with = "prism_types::named::only")]
    pub vault: Option<Box<VaultSource>>,
}

/// The origin of a secret in Vault's KV store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaultSource {
    /// `MOUNT/PATH#FIELD`.
    pub reference: String,
    /// Why the latest refresh failed.
    pub error: Option<String>,
}

impl State {
    /// A secret.
    pub fn secret(&self, namespace: &Name, name: &str) -> Option<&SecretRecord> {
        self.secrets.get(&(namespace.clone(), name.to_owned()))
    }

    /// All, by namespace and name.
    pub fn secrets(&self) -> impl Iterator<Item = &SecretRecord> {
        self.secrets.values()
    }
}
