//! Errors in communication between nodes.

use std::io;
use std::net::SocketAddr;

use prism_pki::IdentityError;
use prism_types::Rejection;

/// Why a node is not let in, or cannot come.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// Nobody answers there, or the connection broke.
    #[error("no connection to {address}: {why}; nothing was changed, so it is safe to retry")]
    Unreachable {
        /// Where.
        address: SocketAddr,
        /// Why.
        why: io::Error,
    },
    /// Whoever answers there is not who should.
    #[error("{address} is not trusted: {why}; nothing was sent to it")]
    NotTrusted {
        /// Where.
        address: SocketAddr,
        /// Why.
        why: String,
        /// Whether its certificate chains to none of the trusted root CAs.
        has_unknown_root: bool,
    },
    /// A server of the cluster, which has proven that it is one, keeps this node out.
    #[error(
        "the server at {address} blocks this node, which was removed from the cluster or denied"
    )]
    KeptOut {
        /// Where.
        address: SocketAddr,
    },
    /// A server's name leads nowhere.
    #[error("cannot resolve {0}: {1}; nothing was changed")]
    Unknown(String, io::Error),
    /// The cluster said no.
    #[error("{0}")]
    Refused(#[from] Rejection),
    /// It speaks TLS, and none of the protocols that members speak.
    #[error(
        "{address} does not speak this version's cluster protocol; check that it is the --serf port (4200), not the API port (8008), and that the server runs a compatible version"
    )]
    OtherProtocol {
        /// Where.
        address: SocketAddr,
    },
    /// What was said is not understood.
    #[error(
        "{address} sent an unexpected response: {what}; check that it runs a compatible version"
    )]
    Protocol {
        /// Where.
        address: SocketAddr,
        /// What.
        what: &'static str,
    },
    /// A key or certificate cannot be made or used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// What is kept of this node cannot be read or written.
    #[error("cannot read or write this node's identity: {0}")]
    Kept(io::Error),
}

impl MemberError {
    /// Whether the peer's certificate chains to none of the trusted root CAs.
    pub fn has_unknown_root(&self) -> bool {
        matches!(
            self,
            Self::NotTrusted {
                has_unknown_root: true,
                ..
            }
        )
    }
}
