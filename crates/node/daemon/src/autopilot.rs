//! Decides when to remove a dead server. Gossip and Raft must both report it long offline, and the rest must
//! still tolerate one more failure. Servers are removed one at a time, and never by a recently elected
//! leader.

use std::collections::BTreeMap;
use std::time::Duration;

use prism_types::NodeId;

/// A server counts as online if Raft has had contact with it within this time.
pub const ONLINE_THRESHOLD: Duration = Duration::from_secs(3);

/// A server, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedServer {
    /// The server's ID.
    pub id: NodeId,
    /// Whether this is the leader itself.
    pub is_self: bool,
    /// Whether the server is a Raft voter.
    pub voter: bool,
    /// Time since the last Raft contact, or since the leader's election if there was none.
    pub since_contact: Duration,
    /// How long gossip has reported the server as offline. `None` if it is online or unknown.
    pub offline_for: Option<Duration>,
    /// Whether gossip reports the server as alive.
    pub alive: bool,
    /// Whether the node holds a volume, workload data or the files of a stopped sandbox.
    pub has_files: bool,
}

/// The leader's view of the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutopilotView {
    /// Every server in the Raft configuration.
    pub servers: Vec<ObservedServer>,
    /// How long this server has been the leader.
    pub leader_for: Duration,
    /// Whether the Raft configuration matches the member records, so that no server is joining,
    /// leaving or changing address.
    pub settled: bool,
    /// How long a server must be offline before it is removed. `None` disables removal.
    pub limit: Option<Duration>,
}

/// The decision about offline servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AutopilotPlan {
    /// The server to remove now.
    pub retire: Option<NodeId>,
    /// The reason for retaining each other offline server.
    pub retained: BTreeMap<NodeId, String>,
}

fn format_duration(time: Duration) -> String {
    match time.as_secs() {
        s if s >= 2 * 3600 => format!("{} h", s / 3600),
        s if s >= 120 => format!("{} min", s / 60),
        s => format!("{s} s"),
    }
}

/// Returns the reason to retain an offline server, or `None` if it can be removed.
fn reason_to_retain(view: &AutopilotView, server: &ObservedServer) -> Option<String> {
    let Some(limit) = view.limit else {
        return Some("automatic removal is disabled (--remove-gone-after=never)".to_owned());
    };
    let Some(offline_for) = server.offline_for else {
        return Some("gossip does not report it as offline".to_owned());
    };
    if server.has_files {
        return Some(
            "it holds a volume, workload data or a stopped sandbox, which prismctl peer rm would abandon"
                .to_owned(),
        );
    }
    if !view.settled {
        return Some("a server membership change is in progress".to_owned());
    }
    let remains = |s: &&ObservedServer| s.voter && s.id != server.id;
    let is_online =
        |s: &&ObservedServer| s.is_self || (s.alive && s.since_contact < ONLINE_THRESHOLD);
    let voters = view.servers.iter().filter(remains).count();
    let up = view
        .servers
        .iter()
        .filter(remains)
        .filter(is_online)
        .count();
    // Require one more than a majority, so that the cluster survives the next failure.
    let needed = voters / 2 + 2;
    if server.voter && up < needed {
        return Some(format!(
            "removing it would leave {up} of {voters} servers online, and {needed} are needed to tolerate another failure; let another server join first"
        ));
    }
    // A non-voter does not affect the quorum, but committing its removal still needs one.
    if up < voters / 2 + 1 {
        return Some(format!("only {up} of {voters} servers are online"));
    }
    let downtime = offline_for.min(server.since_contact);
    if downtime < limit {
        let (downtime, limit) = (format_duration(downtime), format_duration(limit));
        return Some(format!(
            "it has been offline for {downtime} and will be removed after {limit}"
        ));
    }
    if view.leader_for < limit {
        let (leader_for, limit) = (format_duration(view.leader_for), format_duration(limit));
        return Some(format!(
            "the leader was elected only {leader_for} ago and removes no servers in its first {limit}"
        ));
    }
    None
}

/// Chooses a server to remove, and explains why the other offline servers remain.
pub fn plan_removal(view: &AutopilotView) -> AutopilotPlan {
    let mut plan = AutopilotPlan::default();
    let is_offline = |s: &&ObservedServer| {
        !s.is_self && (s.offline_for.is_some() || s.since_contact >= ONLINE_THRESHOLD)
    };
    for server in view.servers.iter().filter(is_offline) {
        match reason_to_retain(view, server) {
            None if plan.retire.is_none() => plan.retire = Some(server.id),
            None => {
                let why = "another server will be removed first".to_owned();
                plan.retained.insert(server.id, why);
            }
            Some(why) => {
                plan.retained.insert(server.id, why);
            }
        }
    }
    plan
}
