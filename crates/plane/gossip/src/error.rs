//! Gossip errors.

use std::net::SocketAddr;

use crate::protocol::{NodeAnswer, PeerError, ProfileError, RingError};

/// Why gossip did not start, or something was not done.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    /// The times do not fit each other.
    #[error(
        "invalid gossip timing: the probe timeout must be at most half a period, and the suspicion timeout at least one period; nothing was started"
    )]
    Timing,
    /// What the node says about itself cannot be carried.
    #[error("invalid gossip metadata: {0}; nothing was changed")]
    Profile(#[from] ProfileError),
    /// The address that others should send to is none.
    #[error(
        "invalid gossip address: {0}; nothing was started; set --advertise to an address of this machine"
    )]
    Advertise(#[from] PeerError),
    /// The socket could not be had.
    #[error(
        "gossip cannot listen on {address}: {why}; nothing was started; free the address or choose another with --serf"
    )]
    Bind {
        /// Where.
        address: SocketAddr,
        /// Why.
        why: std::io::Error,
    },
    /// The system gives no random numbers.
    #[error(
        "cannot encrypt gossip: the system random number generator failed; nothing was started"
    )]
    Random,
    /// Gossip has ended here.
    #[error(
        "gossip has stopped on this node: nothing was changed here, and the outcome on other nodes is unknown"
    )]
    Stopped,
    /// Too many things are asked for at once.
    #[error("gossip is busy with other requests: nothing was changed; try again in a moment")]
    Busy,
    /// This node's ring does not allow it.
    #[error("{0}; no keyring was changed")]
    Ring(#[from] RingError),
    /// Not all alive members are ready for it.
    #[error("{}", not_ready(.0))]
    NotReady(Vec<NodeAnswer>),
}

fn not_ready(answers: &[NodeAnswer]) -> String {
    use crate::protocol::QueryOutcome;
    let mut text = String::from("some live nodes are not ready:");
    for answer in answers {
        let who = match &answer.name {
            Some(name) => name.to_string(),
            None => answer.id.to_string(),
        };
        match &answer.outcome {
            QueryOutcome::Refused(why) => text.push_str(&format!(" {who}: {why};")),
            QueryOutcome::NoAnswer => text.push_str(&format!(" {who}: no answer;")),
            QueryOutcome::Done | QueryOutcome::Keys(_) | QueryOutcome::Away => {}
        }
    }
    text.push_str(" no keyring was changed; try again when they respond");
    text
}
