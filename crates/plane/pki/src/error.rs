//! Errors from creating and parsing keys and certificates.

/// Why a key, a request or a certificate could not be made or used. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The system gives no random numbers, or the library refuses what it was given.
    #[error("cannot create {what}: {why}")]
    Make {
        /// What.
        what: &'static str,
        /// Why.
        why: String,
    },
    /// What was read is not what it should be.
    #[error("{what} is invalid: {why}")]
    Read {
        /// What.
        what: &'static str,
        /// Why.
        why: String,
    },
    /// The issuer's own certificate ends before what it is to sign would be of use.
    #[error(
        "this server cannot sign certificates: its issuing certificate is valid only until {ends} (Unix seconds); renew it from the root CA"
    )]
    IssuerEnds {
        /// When, in Unix seconds.
        ends: i64,
    },
}

impl IdentityError {
    pub(crate) fn make(what: &'static str) -> impl FnOnce(rcgen::Error) -> Self {
        move |why| Self::Make {
            what,
            why: why.to_string(),
        }
    }

    pub(crate) fn read(what: &'static str, why: impl ToString) -> Self {
        Self::Read {
            what,
            why: why.to_string(),
        }
    }
}
