//! Reconciles the Raft configuration with the member list on the leader, one step at a time: adds learners,
//! promotes them once caught up, removes servers and updates addresses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_control::{Control, LeaderState, LeaderWatch};
use prism_raft::{RaftStore, Server};
use prism_state::ServerRecord;
use prism_state::quorum::{QuorumChange, Replica, next_step};
use tokio_util::sync::CancellationToken;

use crate::lan;
use crate::peer_dialer::PeerDialer;

/// Interval between reconciliation passes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of log entries that a server may lack and still become a voter.
const LAG_ENTRIES_MAX: u64 = 64;

/// A server must have responded within this time to become a voter.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a newly joined server has to become reachable.
const STARTUP_GRACE: Duration = Duration::from_secs(5);

/// The servers in the Raft configuration, as the leader sees them.
pub(crate) fn replicas(store: &RaftStore) -> Vec<Replica> {
    let (servers, progress) = (
        store.raft_status().borrow().servers.clone(),
        store.progress(),
    );
    let replica = |server: Server| {
        let is_me = server.number == store.number();
        let known = progress.iter().find(|p| p.number == server.number);
        Replica {
            number: server.number,
            address: server.address,
            voter: server.voter,
            is_reachable: is_me
                || known
                    .and_then(|p| p.last_contact)
                    .is_some_and(|ago| ago < CONTACT_TIMEOUT),
            is_caught_up: is_me
                || known
                    .and_then(|p| p.behind)
                    .is_some_and(|n| n <= LAG_ENTRIES_MAX),
        }
    };
    servers.into_iter().map(replica).collect()
}

/// Whether a server soon replicates the leader's current log. The few missing entries may be large,
/// and every commit would wait for them.
async fn keeps_up(store: &RaftStore, number: u64) -> bool {
    let progress = || store.progress().into_iter().find(|p| p.number == number);
    let Some(target) = progress().and_then(|p| Some(p.matched_index + p.behind?)) else {
        return false;
    };
    let reached = async {
        while progress().is_none_or(|p| p.matched_index < target) {
            tokio::time::sleep(POLL_INTERVAL / 25).await;
        }
    };
    tokio::time::timeout(CONTACT_TIMEOUT, reached).await.is_ok()
}

async fn reconcile_step(store: &RaftStore, control: &Control, me: u64) {
    let wanted: Vec<ServerRecord> = control.read(|s| s.servers().cloned().collect()).await;
    if wanted.is_empty() {
        // A cluster without member records has no other servers.
        return;
    }
    let Some(step) = next_step(&wanted, &replicas(store), me) else {
        return;
    };
    if let QuorumChange::Promote(number) = step
        && !keeps_up(store, number).await
    {
        return;
    }
    let done = match &step {
        QuorumChange::Readdress(number, address) => store.readdress(*number, address).await,
        QuorumChange::Add(number, address) => store.add(*number, address).await,
        QuorumChange::Promote(number) => store.promote(*number).await,
        QuorumChange::Remove(number) => store.remove(*number).await,
    };
    match done {
        Ok(()) => tracing::info!(?step, "server membership changed"),
        Err(why) => tracing::warn!(?step, %why, "cannot change server membership; will retry"),
    }
}

/// Warns once about each new server that is still unreachable after its startup time. `unreachable`
/// holds when each was first noticed, or `None` after the warning.
fn warn_unreachable(store: &RaftStore, unreachable: &mut BTreeMap<u64, Option<Instant>>) {
    let mut new = replicas(store);
    new.retain(|server| !server.voter && !server.is_reachable);
    unreachable.retain(|number, _| new.iter().any(|server| server.number == *number));
    for server in new {
        let since = unreachable
            .entry(server.number)
            .or_insert(Some(Instant::now()));
        if since
            .take_if(|since| since.elapsed() > STARTUP_GRACE)
            .is_some()
        {
            tracing::warn!(address = %server.address, "a new server is unreachable and cannot vote; check that it is running, that no firewall blocks it and that its address is correct (--advertise)");
        }
    }
}

/// The known addresses of the other servers.
pub(crate) fn other_addresses<'a>(
    store: &RaftStore,
    configured: impl Iterator<Item = &'a String>,
) -> Vec<String> {
    let me = store.number();
    let raft_status = store.raft_status().borrow().clone();
    let known = raft_status.servers.into_iter().filter(|s| s.number != me);
    let mut all: Vec<String> = known
        .map(|s| s.address)
        .chain(configured.cloned())
        .collect();
    all.retain(|address| !address.is_empty() && address != lan::MDNS);
    all.sort();
    all.dedup();
    all
}

/// Reconciles the Raft configuration while this server is the leader, until `stop` is cancelled.
pub(crate) async fn reconcile_loop(
    store: Arc<RaftStore>,
    (mut leader_watch, peer_dialer): (LeaderWatch, PeerDialer),
    me: u64,
    stop: CancellationToken,
) {
    let mut unreachable = BTreeMap::new();
    loop {
        let leader_state = leader_watch.observe();
        let poll = async {
            match &leader_state {
                LeaderState::Local(control) => {
                    let mut admission = control.admission_changed();
                    if let Some(listener) = peer_dialer.listener()
                        && let Err(why) = listener.record_own_address(control).await
                    {
                        tracing::warn!(%why, "cannot record this server's address yet");
                    }
                    reconcile_step(&store, control, me).await;
                    warn_unreachable(&store, &mut unreachable);
                    // Wake immediately when a member joins, and periodically for servers that are catching up.
                    let _ = tokio::time::timeout(POLL_INTERVAL, admission.changed()).await;
                }
                LeaderState::Unknown | LeaderState::Remote(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            () = poll => {}
            () = leader_watch.changed() => {}
            () = stop.cancelled() => return,
        }
    }
}
