//! Rules for adding and removing servers and transferring leadership. The leader reconciles the store's configuration
//! with the state one step at a time. Shared by the daemon and the simulation.

use crate::ServerRecord;

/// A server in the store's configuration, as seen by the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The replica number.
    pub number: u64,
    /// The configured address.
    pub address: String,
    /// Whether the replica is a voter rather than a learner.
    pub voter: bool,
    /// Whether the replica responded recently. Always true for the leader.
    pub is_reachable: bool,
    /// Whether the replica is at most a few log entries behind.
    pub is_caught_up: bool,
}

/// A change of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumChange {
    /// Updates a replica's address.
    Readdress(u64, String),
    /// Adds a learner.
    Add(u64, String),
    /// Promotes a learner to voter.
    Promote(u64),
    /// Removes a replica. A leader removes itself, because a successor might need its vote for the
    /// removal after it has shut down.
    Remove(u64),
}

/// The next change that moves `replicas` towards `wanted`.
pub fn next_step(
    wanted: &[ServerRecord],
    replicas: &[Replica],
    leader: u64,
) -> Option<QuorumChange> {
    for want in wanted {
        let Some(replica) = replicas.iter().find(|r| r.number == want.number) else {
            return Some(QuorumChange::Add(want.number, want.address.clone()));
        };
        if replica.address != want.address {
            return Some(QuorumChange::Readdress(want.number, want.address.clone()));
        }
        // Promoting an unreachable replica could make the majority depend on it.
        if !replica.voter && replica.is_reachable && replica.is_caught_up {
            return Some(QuorumChange::Promote(want.number));
        }
    }
    let unwanted = replicas
        .iter()
        .filter(|r| wanted.iter().all(|w| w.number != r.number));
    let first = unwanted.min_by_key(|r| (r.is_reachable, r.number == leader))?;
    // Voters may have become unreachable since the removal was requested.
    lacks_majority(replicas, first.number)
        .is_none()
        .then_some(QuorumChange::Remove(first.number))
}

/// Returns (reachable voters, all voters) if removing replica `without` would leave no reachable majority.
pub fn lacks_majority(replicas: &[Replica], without: u64) -> Option<(usize, usize)> {
    let remaining = replicas.iter().filter(|r| r.voter && r.number != without);
    let (reachable, voters) = (
        remaining.clone().filter(|r| r.is_reachable).count(),
        remaining.count(),
    );
    (reachable <= voters / 2).then_some((reachable, voters))
}

/// Chooses the replica that takes over from a leader whose disk is full.
pub fn successor(
    replicas: &[Replica],
    leader: u64,
    has_disk_space: impl Fn(u64) -> bool,
) -> Option<u64> {
    let eligible = replicas
        .iter()
        .filter(|r| r.voter && r.is_reachable && r.is_caught_up);
    eligible
        .map(|r| r.number)
        .find(|number| *number != leader && has_disk_space(*number))
}
