//! Errors from opening the store, and classification of etcd's error responses.

use std::path::PathBuf;

use prism_store_disk::DatabaseFault;

/// Why the etcd store could not be opened. The attempt changed nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration is invalid.
    #[error("{what}: {why}; nothing was sent to etcd; correct the configuration")]
    Config {
        /// The invalid setting.
        what: &'static str,
        /// The problem with the setting.
        why: String,
    },
    /// A TLS file is unusable.
    #[error("{} cannot be used for TLS with etcd: {why}; correct the file or its path", path.display())]
    Tls {
        /// The file.
        path: PathBuf,
        /// The cause.
        why: String,
    },
    /// No member responded.
    #[error(
        "no etcd member answered ({why}); nothing was changed; check that etcd is running and reachable with these endpoints and certificates"
    )]
    Unreachable {
        /// The endpoints tried and their errors.
        why: String,
    },
    /// etcd rejected the request.
    #[error("etcd refused: {why}; nothing was changed")]
    Refused {
        /// etcd's message and a suggested fix.
        why: String,
    },
    /// The etcd version is too old.
    #[error("etcd {found} is too old; nothing was changed; upgrade etcd to 3.4 or newer")]
    TooOld {
        /// The reported version.
        found: String,
    },
    /// The state was written by a newer version.
    #[error(
        "{key} in etcd has format {found}, but this version reads up to {known}; use the version that wrote it"
    )]
    Newer {
        /// The key with the newer format.
        key: String,
        /// The stored format version.
        found: u8,
        /// The newest supported format version.
        known: u8,
    },
    /// The local copy of the disk keys cannot be written.
    #[error("cannot copy the state from etcd: {0}")]
    Database(#[from] DatabaseFault),
    /// The prefix contains data that Prism did not write.
    #[error(
        "{key} in etcd contains unexpected data: {why}; the store was not opened; \
         remove other applications' keys from the prefix, use another prefix, or \
         restore etcd from a backup"
    )]
    Foreign {
        /// The key.
        key: String,
        /// The problem with the data.
        why: String,
    },
}

/// Classifies etcd errors that guarantee the request was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionKind {
    /// No connection was established, so nothing was sent.
    Unreachable,
    /// etcd's space quota is exhausted.
    NoSpace,
    /// The request exceeds etcd's size limit.
    TooLarge,
    /// The revision has been compacted.
    Compacted,
    /// The auth token is invalid or expired.
    Token,
    /// The credentials are wrong, or the user lacks permission.
    Denied,
    /// With authentication enabled, the gateway rejects client certificates that have a common name.
    CertificateHasCommonName,
    /// etcd is overloaded.
    Busy,
    /// Anything else.
    Other,
}

/// How a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The request was definitely not applied.
    NotApplied(RejectionKind, String),
    /// The request may have been applied, or may still be.
    OutcomeUnknown(String),
}

impl CallError {
    /// Classifies an error response by its status and message.
    pub fn from_response(status: u16, message: &str) -> Self {
        const KNOWN: &[(&str, RejectionKind)] = &[
            ("database space exceeded", RejectionKind::NoSpace),
            ("request is too large", RejectionKind::TooLarge),
            ("too many operations", RejectionKind::TooLarge),
            ("received message larger", RejectionKind::TooLarge),
            ("has been compacted", RejectionKind::Compacted),
            ("invalid auth token", RejectionKind::Token),
            ("revision of auth store is old", RejectionKind::Token),
            ("user name is empty", RejectionKind::Token),
            ("invalid user ID or password", RejectionKind::Denied),
            ("permission denied", RejectionKind::Denied),
            ("authentication is not enabled", RejectionKind::Denied),
            (
                "CommonName of client",
                RejectionKind::CertificateHasCommonName,
            ),
            ("too many requests", RejectionKind::Busy),
            ("not capable", RejectionKind::Busy),
            ("duplicate key", RejectionKind::Other),
            ("lease already exists", RejectionKind::Other),
            ("requested lease not found", RejectionKind::Other),
            ("is a future revision", RejectionKind::Other),
        ];
        let message = message.trim();
        let known = KNOWN.iter().find(|(pattern, _)| message.contains(pattern));
        match known {
            Some((_, kind)) => Self::NotApplied(*kind, message.to_owned()),
            None if status == 404 => Self::NotApplied(
                RejectionKind::Other,
                "the endpoint has no /v3 API; check that it is etcd with the JSON gateway enabled"
                    .to_owned(),
            ),
            None => Self::OutcomeUnknown(format!("etcd returned HTTP {status}: {message}")),
        }
    }

    #[doc(hidden)]
    pub fn kind(&self) -> Option<RejectionKind> {
        match self {
            Self::NotApplied(kind, _) => Some(*kind),
            Self::OutcomeUnknown(_) => None,
        }
    }

    /// Whether a retry may succeed, possibly on another member.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self.kind(),
            None | Some(RejectionKind::Unreachable | RejectionKind::Busy | RejectionKind::Token)
        )
    }

    /// The error message, without advice.
    pub(crate) fn message(&self) -> &str {
        match self {
            Self::NotApplied(_, message) | Self::OutcomeUnknown(message) => message,
        }
    }

    /// A suggested fix for the operator.
    pub fn advice(&self) -> &'static str {
        match self.kind() {
            Some(RejectionKind::NoSpace) => {
                "free up space in etcd: compact, run `etcdctl defrag` on each member, raise \
                 --quota-backend-bytes if it is still full, then run `etcdctl alarm disarm`"
            }
            Some(RejectionKind::TooLarge) => {
                "set etcd's --max-request-bytes to 1.5 MiB or more, or lower Prism's request size"
            }
            Some(RejectionKind::Denied | RejectionKind::Token) => {
                "check the user and password, and that the user can read and write the whole prefix; restart prismd after changing the password"
            }
            Some(RejectionKind::CertificateHasCommonName) => {
                "use a client certificate without a common name (CN) when etcd authentication is enabled"
            }
            Some(RejectionKind::Compacted) => "read the current state",
            Some(RejectionKind::Busy) => "etcd is overloaded, try again",
            Some(RejectionKind::Unreachable | RejectionKind::Other) | None => {
                "check that etcd is running and has a quorum"
            }
        }
    }
}

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.message())
    }
}

impl From<CallError> for OpenError {
    fn from(error: CallError) -> Self {
        match error.kind() {
            None | Some(RejectionKind::Unreachable) => Self::Unreachable {
                why: error.message().to_owned(),
            },
            Some(_) => Self::Refused {
                why: format!("{error}; {}", error.advice()),
            },
        }
    }
}
