//! Arguments of the commands on nodes and servers.

use core::net::IpAddr;

use prism_types::{Labels, Name, NodeId, NodeOffers, Resources, TokenId};

use crate::{MemberRole, NodeFacts};

/// A server as the other servers see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ServerSeen {
    /// It did not answer, and may yet.
    Suspect,
    /// It is not heard of any more.
    Failed,
    /// It said that it goes.
    Left,
    /// It is heard of again.
    Back,
}

/// A node that asks to be let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// Public half of the token that it shows.
    pub token: TokenId,
    /// SHA-256 of the secret that it shows.
    pub hash: [u8; 32],
    /// The node.
    pub node: NodeId,
    /// The requested role.
    pub role: MemberRole,
    /// Its name.
    pub name: Name,
    /// SHA-256 of its public key (`SubjectPublicKeyInfo`, DER), of which it has shown to have the private half.
    pub key: [u8; 32],
    /// Where its connection comes from.
    pub address: IpAddr,
    /// Where the others reach it, if it wants to be a server.
    pub server: Option<String>,
    /// The newest data format that the node reads.
    pub data_format: crate::DataFormat,
}

/// A node's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The node.
    pub id: NodeId,
    /// Its name, unique.
    pub name: Name,
    /// Its labels.
    pub labels: Labels,
    /// GPUs, volumes, devices and instance kinds.
    pub offers: NodeOffers,
    /// The total capacity.
    pub capacity: Resources,
    /// Whether it runs tasks that ask for no isolation.
    pub allow_plain: bool,
    /// The facts that the node reports.
    pub facts: NodeFacts,
}
