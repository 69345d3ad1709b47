//! Encrypted secrets for local runs.

use std::io;
use std::path::PathBuf;

use prism_api::SecretView;
use prism_fs::{entries, replace};
use prism_secret_cipher::SealingKey;
use prism_types::TimeMs;

use crate::dirs;

/// Secrets stored encrypted in the state directory. The key is in the configuration directory.
#[derive(Debug)]
pub struct Secrets(PathBuf);

impl Secrets {
    /// The current user's secrets.
    pub fn for_current_user() -> io::Result<Self> {
        Ok(Self(
            dirs::state()
                .ok_or(io::ErrorKind::NotFound)?
                .join("secrets"),
        ))
    }

    fn key(&self) -> io::Result<SealingKey> {
        let path = dirs::config()
            .ok_or(io::ErrorKind::NotFound)?
            .join("secrets.key");
        prism_fs::private_dir(&self.0)?;
        let lock_file = std::fs::File::open(&self.0)?;
        lock_file.lock()?;
        if !path.exists() {
            replace(&path, &SealingKey::generate().0)?;
        }
        std::fs::read(&path)?
            .try_into()
            .map(SealingKey)
            .map_err(|_| io::Error::other(format!("{} is not a valid key", path.display())))
    }

    /// Encrypts and stores a secret.
    pub fn set(&self, name: &str, value: &[u8]) -> io::Result<()> {
        replace(&self.0.join(name), &self.key()?.seal("", name, value))
    }

    /// Deletes a secret.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.0.join(name))
    }

    /// Lists the secrets by name, without their values.
    pub fn list(&self) -> Vec<SecretView> {
        let changed = |path: PathBuf| {
            path.metadata().map_or(0, |meta| {
                std::os::unix::fs::MetadataExt::mtime(&meta).unsigned_abs() * 1_000
            })
        };
        std::collections::BTreeMap::from_iter(entries(&self.0))
            .into_iter()
            .map(|(name, path)| SecretView {
                name,
                namespace: "default".to_owned(),
                updated: TimeMs(changed(path)),
                vault: None,
                error: None,
                users: None,
                in_use: None,
            })
            .collect()
    }

    /// Decrypts a secret. `None` if it is missing or unreadable.
    pub fn get(&self, name: &str) -> Option<Vec<u8>> {
        let sealed = std::fs::read(self.0.join(name)).ok()?;
        self.key().ok()?.open("", name, &sealed)
    }
}
