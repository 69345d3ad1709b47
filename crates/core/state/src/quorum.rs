//! Rules for adding and removing servers and transferring leadership. The leader reconciles the store's configuration
//! with the state one step at a time. Shared by the daemon and the simulation.

use crate::ServerRecord;

/// A server of the store's configuration, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its number there.
    pub number: u64,
    /// Where the configuration has it.
    pub address: String,
    /// Whether it votes.
    pub voter: bool,
    /// Whether it was heard of just now; the leader itself was.
    pub is_there: bool,
    /// Whether it lacks few entries at most.
    pub is_caught_up: bool,
}

/// A change of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumChange {
    /// It is elsewhere.
    Readdress(u64, String),
    /// It learns from now on.
    Add(u64, String),
    /// It votes from now on.
    Promote(u64),
    /// It goes. A leader takes itself out too: its successor might need its vote for that, after it was switched off.
    Remove(u64),
}

/// The next step from what is to what should be.
pub fn next_step(
    wanted: &[ServerRecord],
    replicas: &[Replica],
    leader: u64,
) -> Option<QuorumChange> {
    for want in wanted {
        let Some(is) = replicas.iter().find(|r| r.number == want.number) else {
            return Some(QuorumChange::Add(want.number, want.address.clone()));
        };
        if is.address != want.address {
            return Some(QuorumChange::Readdress(want.number, want.address.clone()));
        }
        // One that is not there now must not be needed for a majority.
        if !is.voter && is.is_there && is.is_caught_up {
            return Some(QuorumChange::Promote(want.number));
        }
    }
    let gone = replicas
        .iter()
        .filter(|r| wanted.iter().all(|w| w.number != r.number));
    let first = gone.min_by_key(|r| (r.is_there, r.number == leader))?;
    // Who was there when the removal was asked for may have gone since.
    lacks_majority(replicas, first.number)
        .is_none()
        .then_some(QuorumChange::Remove(first.number))
}

/// How many voters are there without this server, and of how many, if that is no majority.
pub fn lacks_majority(replicas: &[Replica], without: u64) -> Option<(usize, usize)> {
    let stay = replicas.iter().filter(|r| r.voter && r.number != without);
    let (there, voters) = (stay.clone().filter(|r| r.is_there).count(), stay.count());
    (there <= voters / 2).then_some((there, voters))
}

/// To whom a leader without room on its disk hands over.
pub fn successor(replicas: &[Replica], leader: u64, has_room: impl Fn(u64) -> bool) -> Option<u64> {
    let able = replicas
        .iter()
        .filter(|r| r.voter && r.is_there && r.is_caught_up);
    able.map(|r| r.number)
        .find(|number| *number != leader && has_room(*number))
}
