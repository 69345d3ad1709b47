//! Multi-server bootstrap. Once the expected number of servers with the same token see each other, exactly
//! one creates the cluster and the others join it.
//!
//! **Safety.** A server promises itself to one set of servers at a time, and persists the promise before
//! announcing it. The server with the lowest ID creates the cluster, but only after every other server in
//! the set has freshly confirmed its promise. Overlapping sets therefore cannot both succeed. Every listed
//! server must respond and be in the set, so servers that list each other cannot form disjoint sets. A
//! server that discovers an existing cluster never creates one.
//!
//! **Liveness.** A promise is tied to the founder's epoch, which increases whenever the founder abandons a
//! promise or joins another set. Seeing a higher epoch releases the promise. If the founder is lost, the
//! others cannot know whether it created the cluster, and an operator must decide.

mod decide;
mod talk;

pub use decide::{BootstrapState, BootstrapStep, PollRound, Promise, WaitReason, decide};
pub use talk::{BootstrapServer, PollReply};
pub(crate) use talk::{answer, face};

use std::collections::BTreeSet;

use prism_pki::ClusterId;
use prism_types::{Name, NodeId};
use serde::{Deserialize, Serialize};

/// Most servers that found a cluster together.
pub const MOST: usize = 7;

/// What a server says of itself to others that have the common token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BootstrapStatus {
    /// It belongs to no cluster.
    Waits(Box<WaitingServer>),
    /// It does.
    Belongs(JoinedServer),
}

/// A server that belongs to no cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingServer {
    /// Which.
    pub id: NodeId,
    /// A number that is drawn at each start: two processes of one id show by it.
    pub boot: u64,
    /// Its name.
    pub name: Name,
    /// Where the others reach it, `HOST:PORT`.
    pub address: String,
    /// How many servers it expects, itself among them.
    pub expect: u16,
    /// See [`crate::bootstrap`].
    pub epoch: u64,
    /// What it is promised to.
    pub promise: Option<Promise>,
    /// Whom it saw when it looked last, itself among them.
    pub view: BTreeSet<NodeId>,
    /// Whether everybody whom it was told of answered then.
    pub whole: bool,
    /// Whom it was told of, `HOST:PORT`.
    pub told: Vec<String>,
}

/// A server of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedServer {
    /// Its cluster.
    pub cluster: ClusterId,
    /// The digest of the key of the cluster's root.
    pub pin: [u8; 32],
    /// Where members come to this server.
    pub address: String,
}
