//! Handlers for `/cluster/peers`: the servers that replicate the cluster state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::Response;
use prism_api::{GossipState, Op, PeerView};
use prism_state::quorum::{Replica, lacks_majority};
use prism_state::{Command, State};
use prism_types::{Reason, Rejection};

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::gossip_keys::{GossipHint, HintState};
use crate::{answer, list};

/// A server that answers within this time counts as there.
const THERE: Duration = Duration::from_secs(3);
/// How long a removal is waited for, and how often it is looked at.
const LEAVING: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(10);

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// What gossip says of a server.
fn hint(hint: &GossipHint) -> GossipState {
    match hint.state {
        HintState::Alive => GossipState::Alive,
        HintState::Suspect => GossipState::Suspect,
        HintState::Failed => GossipState::Failed,
        HintState::Left => GossipState::Left,
    }
}

async fn all(app: &App) -> Vec<PeerView> {
    let peers = app.config.peers.as_ref().map(|p| p.all());
    let hints = match &app.config.gossip {
        Some(gossip) => gossip.hints().await,
        None => Vec::new(),
    };
    let known = app.control.read(|s| {
        let of = |peer: crate::Peer| {
            let server = s.servers().find(|r| r.number == peer.number);
            let said = server.and_then(|r| hints.iter().find(|h| h.id == r.id));
            let trip = said.and_then(|h| h.round_trip);
            PeerView {
                number: peer.number,
                id: server.map(|r| r.id),
                name: server.and_then(|r| Some(s.member(r.id)?.name.clone())),
                address: peer.address,
                leader: peer.leader,
                voter: peer.voter,
                behind: peer.behind,
                heard_ms: peer.heard.map(ms),
                gossip: said.map(hint),
                round_trip_us: trip.map(|t| u64::try_from(t.as_micros()).unwrap_or(u64::MAX)),
                stays: said.and_then(|h| h.stays.clone()),
            }
        };
        peers.unwrap_or_default().into_iter().map(of).collect()
    });
    known.await
}

/// Lists them, or takes one out.
pub(crate) async fn serve(
    app: &Arc<App>,
    op: Op,
    request: ApiRequest,
) -> ApiResult<Response<Body>> {
    match op {
        Op::PeerRemove => remove(app, request).await,
        _ => list(app, &request).await,
    }
}

async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let key = |p: &PeerView| format!("{:020}", p.number);
    answer::json(&list::slice(request, all(app).await, "p", key)?)
}

async fn remove(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let text = request.param("id")?;
    let peers = all(app).await;
    let found = peers.iter().find(|peer| is_named(peer, text));
    let Some((peer, id)) = found.and_then(|p| Some((p, p.id?))) else {
        if crate::nodes::was_done(app, request.key.as_ref()).await? {
            return Ok(answer::nothing());
        }
        return Err(ApiError::not_found(format!("there is no server {text}")));
    };
    let work = |s: &State| {
        s.node(id)
            .map_or(0, |n| n.tasks() as usize + n.instances().len())
    };
    let (servers, work) = app.control.read(|s| (s.servers().count(), work(s))).await;
    // The last one is kept by the state.
    if servers > 1 {
        // Only answers count that come from now on: a server may have been stopped a moment ago.
        let asked = Instant::now();
        loop {
            let within = asked.elapsed();
            match enough_stay(&all(app).await, peer, within) {
                Err(_) if within < THERE => tokio::time::sleep(LOOK * 5).await,
                enough => break enough?,
            }
        }
        if work > 0 && app.control.node(id).is_some() {
            let name = peer.name.as_ref().map_or(text, |name| name.as_str());
            return Err(ApiError::new(
                Reason::WrongState,
                format!(
                    "server {name} has {work} tasks and sandboxes that would be stopped; drain it first: prismctl node drain {name}"
                ),
            ));
        }
        keep_agent_data(app, &request, id, text).await?;
    }
    app.propose(&request, Command::RemoveMember { id }).await?;
    until_out(app, peer.number).await?;
    Ok(answer::nothing())
}

/// The remaining servers may have joined recently, or been offline during a save.
async fn keep_agent_data(
    app: &App,
    request: &ApiRequest,
    id: prism_types::NodeId,
    name: &str,
) -> ApiResult<()> {
    let asked = Instant::now();
    loop {
        match app.control.hand_over_agent_data(id).await {
            Ok(()) => return Ok(()),
            // After a change of leader, the servers take a moment to connect.
            Err(_) if asked.elapsed() < THERE => tokio::time::sleep(LOOK * 50).await,
            Err(_) if crate::impact::is_accepted(request) => return Ok(()),
            Err(why) => {
                let message = format!(
                    "server {name} may have the only copy of agents' data ({}). To remove it anyway, pass --accept-data-loss (in the API, accept_data_loss)",
                    why.message
                );
                return Err(ApiError::new(Reason::Conflict, message));
            }
        }
    }
}

/// Refuses to keep out a server without whose vote, which goes on counting, nobody would lead.
pub(crate) async fn can_do_without(app: &Arc<App>, id: prism_types::NodeId) -> ApiResult<()> {
    let asked = Instant::now();
    loop {
        let (within, peers) = (asked.elapsed(), all(app).await);
        let voters: Vec<&PeerView> = peers.iter().filter(|p| p.voter).collect();
        let stay = voters.iter().filter(|p| p.id != Some(id));
        let there = stay
            .clone()
            .filter(|p| p.heard_ms.is_some_and(|heard| heard < ms(within)));
        let (there, all) = (there.count(), voters.len());
        if stay.count() == all || there > all / 2 {
            return Ok(());
        }
        if within >= THERE {
            let why = format!(
                "without this server only {there} of {all} would be online, which is not a majority; start the others first, or remove this server (prismctl peer rm) and then deny {id}"
            );
            return Err(ApiError::new(Reason::WrongState, why));
        }
        tokio::time::sleep(LOOK * 5).await;
    }
}

/// Waits until nobody needs the server's vote: whoever is answered may switch it off.
async fn until_out(app: &App, number: u64) -> ApiResult<()> {
    let is_in = || {
        app.config
            .peers
            .as_ref()
            .is_some_and(|peers| peers.all().iter().any(|p| p.number == number))
    };
    let out = async {
        while is_in() {
            tokio::time::sleep(LOOK).await;
        }
    };
    tokio::time::timeout(LEAVING, out).await.map_err(|_| {
let why = "the server is being removed, but its vote may still be needed: leave it running until prismctl peer ls no longer lists it";
Rejection::unknown(Reason::NotLeader, why).into()
})
}

/// Whether those that stay are enough to go on.
fn enough_stay(peers: &[PeerView], gone: &PeerView, within: Duration) -> ApiResult<()> {
    // Those without an id are on their way out.
    let replicas = peers.iter().filter(|p| p.id.is_some()).map(|p| Replica {
        number: p.number,
        address: p.address.clone(),
        voter: p.voter,
        is_there: p.heard_ms.is_some_and(|heard| heard < ms(within)),
        is_caught_up: true,
    });
    let replicas: Vec<Replica> = replicas.collect();
    // Beneath an etcd nobody votes, and one is enough.
    let one_will_do = peers.iter().all(|p| !p.voter)
        && replicas
            .iter()
            .any(|r| r.is_there && r.number != gone.number);
    let why = match lacks_majority(&replicas, gone.number).filter(|_| !one_will_do) {
        None => return Ok(()),
        Some((_, 0)) => {
            "no other server is ready to take over; check their progress with prismctl peer ls"
                .to_owned()
        }
        Some((there, voters)) => format!(
            "without this server only {there} of {voters} would be online, which is not a majority; start or remove the offline servers first"
        ),
    };
    Err(ApiError::new(Reason::WrongState, why))
}

fn is_named(peer: &PeerView, text: &str) -> bool {
    peer.id.is_some_and(|id| id.to_string() == text)
        || peer.name.as_ref().is_some_and(|name| name.as_str() == text)
        || peer.number.to_string() == text
}

/// Finds a server by ID, name or peer number.
pub(crate) async fn id_of(app: &App, text: &str) -> Option<prism_types::NodeId> {
    all(app).await.iter().find(|peer| is_named(peer, text))?.id
}
