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

/// How often it is looked at.
const LOOK: Duration = Duration::from_millis(500);
/// A server that lacks no more entries than this may vote.
const CAUGHT_UP: u64 = 64;

/// A server that was heard of so lately may vote.
const HEARD: Duration = Duration::from_secs(2);

/// A server that has joined is there so much later.
const STARTED: Duration = Duration::from_secs(5);

/// The servers of the configuration, as this one sees them while it leads.
pub(crate) fn replicas(store: &RaftStore) -> Vec<Replica> {
    let (servers, progress) = (store.standing().borrow().servers.clone(), store.progress());
    let replica = |server: Server| {
        let is_me = server.number == store.number();
        let known = progress.iter().find(|p| p.number == server.number);
        Replica {
            number: server.number,
            address: server.address,
            voter: server.voter,
            is_there: is_me || known.and_then(|p| p.heard).is_some_and(|ago| ago < HEARD),
            is_caught_up: is_me || known.and_then(|p| p.behind).is_some_and(|n| n <= CAUGHT_UP),
        }
    };
    servers.into_iter().map(replica).collect()
}

/// Whether a server soon has all that this one has now. The few entries that it lacks may be large, and each commit would wait for them.
async fn keeps_up(store: &RaftStore, number: u64) -> bool {
    let progress = || store.progress().into_iter().find(|p| p.number == number);
    let Some(all) = progress().and_then(|p| Some(p.has + p.behind?)) else {
        return false;
    };
    let reached = async {
        while progress().is_none_or(|p| p.has < all) {
            tokio::time::sleep(LOOK / 25).await;
        }
    };
    tokio::time::timeout(HEARD, reached).await.is_ok()
}

async fn take(store: &RaftStore, control: &Control, me: u64) {
    let wanted: Vec<ServerRecord> = control.read(|s| s.servers().cloned().collect()).await;
    if wanted.is_empty() {
        // A cluster without members: nobody may come.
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

/// Says once of each new server that it is not reached, after it has had time to start. `away` has since when, until that is said.
fn note_unreached(store: &RaftStore, away: &mut BTreeMap<u64, Option<Instant>>) {
    let mut new = replicas(store);
    new.retain(|server| !server.voter && !server.is_there);
    away.retain(|number, _| new.iter().any(|server| server.number == *number));
    for server in new {
        let since = away.entry(server.number).or_insert(Some(Instant::now()));
        if since.take_if(|since| since.elapsed() > STARTED).is_some() {
            tracing::warn!(address = %server.address, "a new server is unreachable and cannot vote; check that it is running, that no firewall blocks it and that its address is correct (--advertise)");
        }
    }
}

/// Where the other servers are, as far as this one knows.
pub(crate) fn others<'a>(store: &RaftStore, told: impl Iterator<Item = &'a String>) -> Vec<String> {
    let me = store.number();
    let standing = store.standing().borrow().clone();
    let known = standing.servers.into_iter().filter(|s| s.number != me);
    let mut all: Vec<String> = known.map(|s| s.address).chain(told.cloned()).collect();
    all.retain(|address| !address.is_empty() && address != lan::MDNS);
    all.sort();
    all.dedup();
    all
}

/// Until it is told to stop.
pub(crate) async fn tend(
    store: Arc<RaftStore>,
    (mut seats, peer_dialer): (LeaderWatch, PeerDialer),
    me: u64,
    stop: CancellationToken,
) {
    let mut away = BTreeMap::new();
    loop {
        let seat = seats.look();
        let look = async {
            match &seat {
                LeaderState::Here(control) => {
                    let mut admission = control.admission_changed();
                    if let Some(listener) = peer_dialer.listener()
                        && let Err(why) = listener.note_address(control).await
                    {
                        tracing::warn!(%why, "cannot record this server's address yet");
                    }
                    take(&store, control, me).await;
                    note_unreached(&store, &mut away);
                    // Woken at once when somebody joins, and now and then for those that catch up.
                    let _either = tokio::time::timeout(LOOK, admission.changed()).await;
                }
                LeaderState::Nowhere | LeaderState::There(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            () = look => {}
            () = seats.changed() => {}
            () = stop.cancelled() => return,
        }
    }
}
