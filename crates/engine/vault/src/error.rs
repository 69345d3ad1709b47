//! Vault errors and suggested fixes.

use std::path::PathBuf;

use crate::Vault;
use crate::config::Token;

/// Most characters of what Vault says that are told on.
const TOLD: usize = 300;

/// Why nothing was signed. Nothing was changed here; Vault may have signed what did not arrive.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// The settings cannot be used.
    #[error("{what}: {why}")]
    Config {
        /// Which.
        what: &'static str,
        /// Why.
        why: String,
    },
    /// A file cannot be used.
    #[error("{} cannot be used: {why}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// It does not answer, or not yet.
    #[error(
        "Vault is unavailable: {place}: {why}; check that it is reachable and unsealed: vault status; Prism will retry"
    )]
    Away {
        /// The HTTP status, if Vault responded.
        status: Option<u16>,
        /// What was asked.
        place: String,
        /// Why.
        why: String,
    },
    /// It says no.
    #[error("Vault rejected the request: {place}: {said}; {next}")]
    Refused {
        /// What was asked.
        place: String,
        /// What it said.
        said: String,
        /// What to do.
        next: String,
    },
    /// What it says is not understood.
    #[error("unexpected response from {place}: {why}; check that this is the address of Vault")]
    Strange {
        /// What was asked.
        place: String,
        /// Why.
        why: String,
    },
}

/// The same before it is told.
#[derive(Debug)]
pub(crate) enum CallFailure {
    Away(String),
    Unavailable(u16, String),
    Refused(u16, String),
    Strange(String),
    File(VaultError),
}

/// What somebody else says, on one line and not for ever.
pub(crate) fn tame(text: &str) -> String {
    let line: String = text
        .chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    let words: Vec<&str> = line.split_whitespace().collect();
    words.join(" ").chars().take(TOLD).collect()
}

impl CallFailure {
    /// What is told never has the token in it.
    pub(crate) fn without(self, token: &Token) -> Self {
        let clean = |text: String| tame(&text.replace(&token.0, "(the token)"));
        match self {
            Self::Away(why) => Self::Away(clean(why)),
            Self::Unavailable(status, why) => Self::Unavailable(status, clean(why)),
            Self::Refused(status, said) => Self::Refused(status, clean(said)),
            Self::Strange(why) => Self::Strange(clean(why)),
            other @ Self::File(_) => other,
        }
    }

    pub(crate) fn told(self, vault: &Vault) -> VaultError {
        let (mount, role) = (vault.mount(), vault.role());
        self.into_error(vault.place(), |status| match status {
                    403 => format!(
                        "check that the token in {} is valid and may update {mount}/sign/{role}: vault token lookup",
                        vault.config.token_file.display()
                    ),
                    404 => format!(
                        "check that the mount exists and is a PKI secrets engine: vault secrets list; vault read {mount}/roles/{role}"
                    ),
                    _ => format!("check what the role allows: vault read {mount}/roles/{role}"),
                })
    }

    /// `advice` suggests a fix for the HTTP status of a refusal.
    pub(crate) fn into_error(
        self,
        place: String,
        advice: impl FnOnce(u16) -> String,
    ) -> VaultError {
        match self {
            Self::Away(why) => VaultError::Away {
                status: None,
                place,
                why,
            },
            Self::Unavailable(status, why) => VaultError::Away {
                status: Some(status),
                place,
                why: format!("{status}: {why}"),
            },
            Self::Strange(why) => VaultError::Strange { place, why },
            Self::File(why) => why,
            Self::Refused(status, said) => VaultError::Refused {
                place,
                said: format!("{status}: {said}"),
                next: advice(status),
            },
        }
    }
}
