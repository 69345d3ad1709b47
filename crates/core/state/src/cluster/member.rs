//! Cluster membership records: members, servers, gossip keys and the deny list. A member is a node,
//! either a server or a worker, that has joined the cluster.

use std::fmt;

use prism_types::{Labels, Name, NodeId, TimeMs, TokenId};
use serde::{Deserialize, Serialize};

/// A member's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Part of the control plane.
    Server,
    /// Runs work and nothing else.
    Worker,
}

impl fmt::Display for MemberRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Server => "server",
            Self::Worker => "worker",
        })
    }
}

/// A node that has joined the cluster, stored under `members/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The node's ID.
    pub id: NodeId,
    /// Server or worker.
    pub role: MemberRole,
    /// Its name, unique among members.
    pub name: Name,
    /// SHA-256 of its public key (`SubjectPublicKeyInfo`, DER).
    #[serde(with = "crate::codec::binary")]
    pub key: [u8; 32],
    /// Labels from its token, or from an administrator.
    pub labels: Labels,
    /// The token used for the latest join; `None` for the founding server.
    pub token: Option<TokenId>,
    /// When the node joined.
    pub joined: TimeMs,
}

/// A server's replica number and address, stored under `servers/ID`. The record outlives the
/// server, so that the number is never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRecord {
    /// The node's ID.
    pub id: NodeId,
    /// The replica number in the store's configuration.
    pub number: u64,
    /// The `HOST:PORT` that other servers and workers connect to.
    pub address: String,
    /// Whether the server was removed.
    pub gone: bool,
}

/// `gossip`: the keys that encrypt gossip between servers. They are encrypted with a secret that
/// the servers hold outside the state, so the state and its backups do not reveal them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipRecord {
    /// Incremented on each change.
    pub revision: u64,
    /// Key IDs, which reveal nothing about the keys. The first key encrypts, and any key can decrypt.
    pub keys: Vec<[u8; 4]>,
    /// The encrypted keys.
    #[serde(with = "crate::codec::binary")]
    pub sealed: Vec<u8>,
}

/// A blocked node or certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DenyTarget {
    /// A node, whichever certificate it presents. For a server, this includes everything that it signed.
    Node(NodeId),
    /// Any peer that presents the certificate with this SHA-256.
    Certificate(#[serde(with = "crate::codec::binary")] [u8; 32]),
}

impl fmt::Display for DenyTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "node {id}"),
            Self::Certificate(sha) => {
                f.write_str("certificate ")?;
                f.write_str(&hex::encode(sha))
            }
        }
    }
}

/// An entry in the deny list, stored under `denied/TARGET`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeniedRecord {
    /// The blocked node or certificate.
    pub whom: DenyTarget,
    /// The human-readable reason.
    pub why: String,
    /// When the entry was added.
    pub since: TimeMs,
}
