//! Errors from opening the store, and classification of etcd's error responses.

use std::path::PathBuf;

/// Why a store on etcd does not open. Nothing was changed by the attempt.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration cannot be right.
    #[error("{what}: {why}; nothing was sent to etcd; correct the configuration")]
    Config {
        /// Which setting.
        what: &'static str,
        /// What is wrong with it.
        why: String,
    },
    /// A file of the TLS settings cannot be used.
    #[error("{} cannot be used for TLS with etcd: {why}; correct the file or its path", path.display())]
    Tls {
        /// The file.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// No member answered.
    #[error(
        "no etcd member answered ({why}); nothing was changed; check that etcd is running and reachable with these endpoints and certificates"
    )]
    Unreachable {
        /// What was tried and how it failed.
        why: String,
    },
    /// etcd answered, and refused.
    #[error("etcd refused: {why}; nothing was changed")]
    Refused {
        /// What it said, and what to do.
        why: String,
    },
    /// An etcd that is too old for us.
    #[error("etcd {found} is too old; nothing was changed; upgrade etcd to 3.4 or newer")]
    TooOld {
        /// Its version.
        found: String,
    },
    /// The state was written by a newer version.
    #[error(
        "{key} in etcd has format {found}, but this version reads up to {known}; use the version that wrote it"
    )]
    Newer {
        /// The key that says so.
        key: String,
        /// What it says.
        found: u8,
        /// The latest this version reads.
        known: u8,
    },
    /// What is stored is not what Prism writes.
    #[error(
        "{key} in etcd contains unexpected data: {why}; the store was not opened; \
         remove other applications' keys from the prefix, use another prefix, or \
         restore etcd from a backup"
    )]
    Foreign {
        /// The key.
        key: String,
        /// What is wrong with it.
        why: String,
    },
}

/// What kind of no an etcd member said, when its words say for sure that nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionKind {
    /// No connection came about, so nothing was sent.
    Unreachable,
    /// Its quota is used up.
    NoSpace,
    /// A request over its limit.
    TooLarge,
    /// The revision is gone.
    Compacted,
    /// The token is not, or no more, good.
    Token,
    /// The user or the password is wrong, or must not do this.
    Denied,
    /// Its gateway takes no client certificate with a common name while users are enabled.
    Named,
    /// It is too busy.
    Busy,
    /// Anything else.
    Other,
}

/// How a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// It was certainly not done.
    Not(RejectionKind, String),
    /// It may have been done, or may be yet.
    Lost(String),
}

impl CallError {
    /// What a member's error says.
    pub fn of(status: u16, said: &str) -> Self {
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
            ("CommonName of client", RejectionKind::Named),
            ("too many requests", RejectionKind::Busy),
            ("not capable", RejectionKind::Busy),
            ("duplicate key", RejectionKind::Other),
            ("lease already exists", RejectionKind::Other),
            ("requested lease not found", RejectionKind::Other),
            ("is a future revision", RejectionKind::Other),
        ];
        let said = said.trim();
        let known = KNOWN.iter().find(|(words, _)| said.contains(words));
        match known {
            Some((_, kind)) => Self::Not(*kind, said.to_owned()),
            None if status == 404 => Self::Not(
                RejectionKind::Other,
                "the endpoint has no /v3 API; check that it is etcd with the JSON gateway enabled"
                    .to_owned(),
            ),
            None => Self::Lost(format!("etcd returned HTTP {status}: {said}")),
        }
    }

    #[doc(hidden)]
    pub fn kind(&self) -> Option<RejectionKind> {
        match self {
            Self::Not(kind, _) => Some(*kind),
            Self::Lost(_) => None,
        }
    }

    /// Whether the same call may go better at once, or at another member.
    pub(crate) fn passes(&self) -> bool {
        matches!(
            self.kind(),
            None | Some(RejectionKind::Unreachable | RejectionKind::Busy | RejectionKind::Token)
        )
    }

    /// What was wrong, without what to do about it.
    pub(crate) fn why(&self) -> &str {
        match self {
            Self::Not(_, why) | Self::Lost(why) => why,
        }
    }

    /// What a person can do about it.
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
            Some(RejectionKind::Named) => {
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
        f.write_str(self.why())
    }
}

impl From<CallError> for OpenError {
    fn from(fault: CallError) -> Self {
        match fault.kind() {
            None | Some(RejectionKind::Unreachable) => Self::Unreachable {
                why: fault.why().to_owned(),
            },
            Some(_) => Self::Refused {
                why: format!("{fault}; {}", fault.advice()),
            },
        }
    }
}
