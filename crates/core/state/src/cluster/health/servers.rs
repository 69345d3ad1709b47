//! Each server responds, and stores new entries.

use std::collections::BTreeMap;

use prism_types::{Condition, ConditionKind, Millis};

use crate::State;

/// Also the time that a new server has to become reachable.
const STALL_LIMIT: Millis = Millis(5_000);

/// The leader's view of a server's log.
#[derive(Clone, Debug, Default)]
pub struct ReplicaProgress {
    /// The replica number.
    pub number: u64,
    /// Whether the replica is a voter rather than a learner.
    pub voter: bool,
    /// Whether the replica responded recently.
    pub is_reachable: bool,
    /// Whether the replica lacks any entry.
    pub is_behind: bool,
    /// The index of its last entry.
    pub stored: u64,
    /// Why the last call to it failed.
    pub error: Option<String>,
}

/// Finds the servers that do not advance.
#[derive(Debug, Default)]
pub struct ReplicaTracker {
    /// The last entry of each silent or lagging replica, and since when it has been there.
    waiting: BTreeMap<u64, (u64, Millis)>,
}

impl ReplicaTracker {
    /// Checks all replicas, including the leader. `elapsed` is the time since it took over.
    pub fn check(
        &mut self,
        state: &State,
        replicas: &[ReplicaProgress],
        elapsed: Millis,
    ) -> Vec<Condition> {
        let earlier = std::mem::take(&mut self.waiting);
        let mut stalled = Vec::new();
        for replica in replicas
            .iter()
            .filter(|it| it.is_behind || !it.is_reachable)
        {
            let since = match earlier.get(&replica.number) {
                Some((stored, since)) if *stored == replica.stored => *since,
                _ => elapsed,
            };
            self.waiting.insert(replica.number, (replica.stored, since));
            if elapsed.0 >= since.0 + STALL_LIMIT.0 {
                stalled.push(replica);
            }
        }
        let voters = replicas.iter().filter(|it| it.voter).count();
        let working = voters - stalled.iter().filter(|it| it.voter).count();
        let has_reserve = working > voters / 2 + 1;
        let condition = |replica: &ReplicaProgress| {
            let server = state.servers().find(|it| it.number == replica.number)?;
            let name = state.node(server.id).map(|it| it.record().name.as_str());
            let key = ConditionKind::ServerReplication.of(name.unwrap_or(&server.address));
            Some(key.warning(describe(replica, &server.address, has_reserve)))
        };
        stalled.into_iter().filter_map(condition).collect()
    }
}

fn describe(replica: &ReplicaProgress, address: &str, has_reserve: bool) -> String {
    let problem = match (replica.is_reachable, &replica.error) {
        (true, _) => "the server responds, but stores no new entries".to_owned(),
        (false, Some(error)) => format!("the server is unreachable at {address} ({error})"),
        (false, None) => format!("the server does not respond at {address}"),
    };
    let consequence = match (replica.voter, has_reserve) {
        (true, true) => "",
        (true, false) => "; the cluster stops if another server fails",
        (false, _) if replica.is_reachable => "; it cannot vote until it has caught up",
        (false, _) => {
            "; it is new and cannot vote yet: check that it is running, that no firewall blocks it and that its address is correct (--advertise)"
        }
    };
    format!("{problem}{consequence}")
}
