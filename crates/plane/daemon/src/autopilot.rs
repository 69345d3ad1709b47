//! Decides when to remove a dead server. Gossip and Raft must both report it long offline, and the rest must
//! still tolerate one more failure. Servers are removed one at a time, and never by a recently elected
//! leader.

use std::collections::BTreeMap;
use std::time::Duration;

use prism_types::NodeId;

/// A server that consensus has heard of within this time is there.
pub const THERE: Duration = Duration::from_secs(3);

/// A server, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedServer {
    /// Which.
    pub id: NodeId,
    /// Whether it is the leader itself.
    pub me: bool,
    /// Whether it votes.
    pub voter: bool,
    /// For how long consensus has not heard of it; since this leader leads, if it never has.
    pub silent: Duration,
    /// For how long gossip has had it as gone; `None`: it is there, or nothing is known of it.
    pub gone: Option<Duration>,
    /// Whether gossip says that it answers.
    pub alive: bool,
    /// Whether its machine has the files of a stopped sandbox.
    pub has_files: bool,
}

/// What the leader sees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutopilotView {
    /// Every server of the configuration.
    pub servers: Vec<ObservedServer>,
    /// For how long this server has led.
    pub leads: Duration,
    /// Whether the configuration is what the members say: nobody is coming, going or moving.
    pub settled: bool,
    /// A server that is gone for so long is taken out; `None`: never.
    pub limit: Option<Duration>,
}

/// What follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AutopilotPlan {
    /// Whom to take out now.
    pub retire: Option<NodeId>,
    /// Why the others that are gone stay.
    pub stays: BTreeMap<NodeId, String>,
}

fn text(time: Duration) -> String {
    match time.as_secs() {
        s if s >= 2 * 3600 => format!("{} h", s / 3600),
        s if s >= 120 => format!("{} min", s / 60),
        s => format!("{s} s"),
    }
}

/// Why a server that is gone stays; `None`: it goes.
fn kept(sight: &AutopilotView, one: &ObservedServer) -> Option<String> {
    let Some(limit) = sight.limit else {
        return Some("automatic removal is disabled (--remove-gone-after=never)".to_owned());
    };
    let Some(gone) = one.gone else {
        return Some("gossip does not report it as offline".to_owned());
    };
    if one.has_files {
        return Some(
            "it holds the files of a stopped sandbox, which prismctl peer rm would abandon"
                .to_owned(),
        );
    }
    if !sight.settled {
        return Some("a server membership change is in progress".to_owned());
    }
    let stay = |s: &&ObservedServer| s.voter && s.id != one.id;
    let there = |s: &&ObservedServer| s.me || (s.alive && s.silent < THERE);
    let voters = sight.servers.iter().filter(stay).count();
    let up = sight.servers.iter().filter(stay).filter(there).count();
    // One more than a majority: the next loss must not be the last.
    let needed = voters / 2 + 2;
    if one.voter && up < needed {
        return Some(format!(
            "removing it would leave {up} of {voters} servers online, and {needed} are needed to tolerate another failure; let another server join first"
        ));
    }
    // One that does not vote counts for nothing, but its end is decided as everything is.
    if up < voters / 2 + 1 {
        return Some(format!("only {up} of {voters} servers are online"));
    }
    let both = gone.min(one.silent);
    if both < limit {
        let (both, limit) = (text(both), text(limit));
        return Some(format!(
            "it has been offline for {both} and will be removed after {limit}"
        ));
    }
    if sight.leads < limit {
        let (leads, limit) = (text(sight.leads), text(limit));
        return Some(format!(
            "the leader was elected only {leads} ago and removes no servers in its first {limit}"
        ));
    }
    None
}

/// Whom to take out, and why not the others that are gone.
pub fn judge(sight: &AutopilotView) -> AutopilotPlan {
    let mut verdict = AutopilotPlan::default();
    let away = |s: &&ObservedServer| !s.me && (s.gone.is_some() || s.silent >= THERE);
    for one in sight.servers.iter().filter(away) {
        match kept(sight, one) {
            None if verdict.retire.is_none() => verdict.retire = Some(one.id),
            None => {
                let why = "another server will be removed first".to_owned();
                verdict.stays.insert(one.id, why);
            }
            Some(why) => {
                verdict.stays.insert(one.id, why);
            }
        }
    }
    verdict
}
