//! Arguments of the commands on nodes and servers.

use core::net::IpAddr;

use prism_types::{JobId, Labels, Name, NodeId, NodeOffers, Resources, TokenId};

use crate::{MemberRole, NodeFacts};

/// A server's state according to gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ServerLiveness {
    /// The server missed a probe but may still respond.
    Suspect,
    /// The server is unreachable.
    Failed,
    /// The server announced that it was leaving.
    Left,
    /// The server is reachable again.
    Recovered,
}

/// A node's request to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// ID of the presented join token.
    pub token: TokenId,
    /// SHA-256 of the presented secret.
    pub hash: [u8; 32],
    /// The node.
    pub node: NodeId,
    /// The requested role.
    pub role: MemberRole,
    /// Node name.
    pub name: Name,
    /// SHA-256 of the node's public key (`SubjectPublicKeyInfo`, DER). The node has proved that it
    /// holds the private key.
    pub key: [u8; 32],
    /// Source address of the connection.
    pub address: IpAddr,
    /// The advertised address, if the node joins as a server.
    pub server: Option<String>,
    /// The newest data format that the node reads.
    pub data_format: crate::DataFormat,
}

/// A node's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The node.
    pub id: NodeId,
    /// Unique node name.
    pub name: Name,
    /// The node's own labels.
    pub labels: Labels,
    /// GPUs, volumes, devices and instance kinds.
    pub offers: NodeOffers,
    /// The total capacity.
    pub capacity: Resources,
    /// Whether the node allows unsandboxed tasks.
    pub allow_unsandboxed: bool,
    /// The facts that the node reports.
    pub facts: NodeFacts,
}

/// Inputs to [`crate::ClusterCommand::Expire`] that only the leader knows.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The size limit for retained finished jobs across all namespaces.
    pub budget: prism_types::Bytes,
    /// Jobs that a client is reading or following.
    pub in_use: std::collections::BTreeSet<JobId>,
    /// Whether the clock is trusted enough to expire data by age.
    pub by_age: bool,
    /// The exempt jobs that earlier commands have examined.
    pub cursor: std::sync::Arc<crate::ExpiryCursor>,
}
