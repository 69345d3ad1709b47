//! Tracks server addresses, shares them with other nodes and records the details that servers report.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use prism_control::{Control, LeaderState};
use prism_pki::{Peer, Role};
use prism_state::{Command, ServerRecord, State};
use prism_store::BoxFuture;
use prism_types::{NodeId, Outcome, Rejection};
use tokio::task::JoinSet;

use crate::exchange::{LeaderHint, ServerDirectory, ServerToken, WhoLeads};
use crate::{ClusterListener, MemberError, alpn};

/// So long it is tried who answers at a new address.
const ASKING: Duration = Duration::from_secs(1);

/// What a server knows of where it and the others are.
#[derive(Debug)]
pub(crate) struct ServerAddresses(Mutex<KnownAddresses>);

#[derive(Debug, Default)]
struct KnownAddresses {
    /// Of all servers, by the state.
    addresses: Vec<String>,
    /// When one was among them that was not before.
    grown: Option<Instant>,
    by_number: BTreeMap<u64, NodeId>,
    /// Where servers were met since this one started. No commit can say so while a majority is looked for where it was.
    met: BTreeMap<NodeId, String>,
    /// How often this server was asked by one with its own id.
    asked_by_itself: u64,
}

impl ServerAddresses {
    /// Of a server at this address that knows no other yet.
    pub(crate) fn new(address: &str) -> Self {
        Self(Mutex::new(KnownAddresses {
            addresses: vec![address.to_owned()],
            ..KnownAddresses::default()
        }))
    }

    fn known(&self) -> MutexGuard<'_, KnownAddresses> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Notes what a server says of itself.
async fn introduced(control: &Control, id: NodeId, asked: WhoLeads) -> Result<(), Rejection> {
    if let Some(address) = asked.address {
        let moved = Command::MoveServer { id, address };
        control.propose(moved, None).await?;
    }
    match asked.token {
        Some(token) => note_token(control, token).await,
        None => Ok(()),
    }
}

/// Takes an administrator's token for those who use a server, in place of its last one.
///
/// # Errors
/// The leader's.
pub fn note_token(control: &Control, token: ServerToken) -> BoxFuture<'_, Result<(), Rejection>> {
    Box::pin(async move {
        let named = |s: &State| -> Vec<prism_types::TokenId> {
            let same = s
                .tokens()
                .filter(|t| t.name == token.name && s.is_root_token(t));
            same.map(|t| t.id).collect()
        };
        let old = control.read(named).await;
        if old.contains(&token.id) {
            return Ok(());
        }
        for id in old {
            control.propose(Command::RevokeToken { id }, None).await?;
        }
        let create = Command::CreateToken {
            id: token.id,
            name: token.name,
            role: prism_state::Role::Admin,
            scope: Box::default(),
            by: None,
            hash: token.hash,
            expires: None,
            plain: false,
        };
        control.propose(create, None).await?;
        Ok(())
    })
}

impl ClusterListener {
    /// Notes where this server is, when it leads: the others find it there from then on.
    ///
    /// # Errors
    /// The leader's.
    pub fn note_address<'a>(&'a self, leader: &'a Control) -> BoxFuture<'a, Result<(), Rejection>> {
        Box::pin(async move {
            let (id, address) = (self.me().node, self.links.address.clone());
            let same = |s: &State| s.server(id).is_none_or(|r| r.gone || r.address == address);
            if leader.read(same).await {
                return Ok(());
            }
            self.is_free_for(id, &address).await?;
            let moved = Command::MoveServer { id, address };
            leader.propose(moved, None).await.map(drop)
        })
    }

    /// Refuses a new address at which another server answers, as after settings were copied. Two that have swapped theirs pass.
    async fn is_free_for(&self, id: NodeId, address: &str) -> Result<(), Rejection> {
        let dialled = tokio::time::timeout(ASKING, self.dial(address, alpn::WHERE)).await;
        match dialled.map(|dialled| dialled.map(|dialled| dialled.peer.holder.id)) {
            Ok(Ok(other)) if other != id => Err(Rejection::new(
                prism_types::Reason::Conflict,
                format!("{address} belongs to server {other}; check --advertise on server {id}"),
            )),
            _ => Ok(()),
        }
    }

    /// Where another process answers as this server, from a copy of its directory, if these servers have it elsewhere.
    /// To be asked before this one says where it is.
    pub fn copy_at(self: &Arc<Self>, servers: Vec<String>) -> BoxFuture<'_, Option<String>> {
        Box::pin(async move {
            let me = self.me().node;
            let mut asked = self.ask_each(servers);
            let mut known = Vec::new();
            while let Some(answer) = asked.join_next().await {
                if let Ok(Some((_, id, said))) = answer
                    && id != me
                {
                    known = said.servers;
                    // The others may be behind.
                    if said.leads == LeaderHint::Me {
                        break;
                    }
                }
            }
            // Whoever is cut off in a handshake counts that as a refusal.
            asked.detach_all();
            if known.contains(&self.links.address) {
                return None;
            }
            let before = self.server_addresses.known().asked_by_itself;
            let answers = self.ask_each(known).join_all().await.into_iter();
            let (address, ..) = answers.flatten().find(|(_, id, _)| *id == me)?;
            // Its former address may lead here too.
            (self.server_addresses.known().asked_by_itself == before).then_some(address)
        })
    }

    /// Asks them all at once, and tells nothing: of each that answers, its address, who it is and what it says.
    fn ask_each(
        self: &Arc<Self>,
        servers: Vec<String>,
    ) -> JoinSet<Option<(String, NodeId, ServerDirectory)>> {
        let ask = |address: String| {
            let this = self.clone();
            let answer = async move {
                let mut dialled = this.dial(&address, alpn::WHERE).await.ok()?;
                let question = WhoLeads {
                    address: None,
                    token: None,
                };
                let said = crate::dial::ask_directions(&mut dialled, question).await;
                Some((address, dialled.peer.holder.id, said.ok()?))
            };
            async { tokio::time::timeout(ASKING, answer).await.ok()? }
        };
        servers.into_iter().map(ask).collect()
    }

    /// Asks another server who leads. If it does itself, it learns where this one is, and takes a token for those who use it.
    ///
    /// # Errors
    /// As of [`ClusterListener::dial_raft`].
    pub fn introduce<'a>(
        &'a self,
        address: &'a str,
        token: Option<ServerToken>,
    ) -> BoxFuture<'a, Result<ServerDirectory, MemberError>> {
        Box::pin(async move {
            let mut dialled = self.dial(address, alpn::WHERE).await?;
            self.server_addresses
                .known()
                .met
                .insert(dialled.peer.holder.id, address.to_owned());
            let question = WhoLeads {
                address: Some(self.links.address.clone()),
                token,
            };
            crate::dial::ask_directions(&mut dialled, question).await
        })
    }

    /// Takes over which servers there are. Workers hear of them when they come, so those that came before one was added or has moved are to
    /// come again, a few at a time; says whether any were.
    pub(crate) fn set_servers(&self, servers: &[ServerRecord], leaving: &[&ServerRecord]) -> bool {
        let mut known = self.server_addresses.known();
        if servers
            .iter()
            .any(|s| !known.addresses.contains(&s.address))
        {
            known.grown = Some(Instant::now());
        }
        known.addresses = servers.iter().map(|s| s.address.clone()).collect();
        let all = servers.iter().chain(leaving.iter().copied());
        known.by_number = all.map(|s| (s.number, s.id)).collect();
        let Some(grown) = known.grown else {
            return false;
        };
        let is_behind = |peer: &Peer, entered| peer.holder.role == Role::Worker && entered < grown;
        let any = self
            .connections
            .recall(crate::rotation::RECALLED, is_behind)
            > 0;
        known.grown = any.then_some(grown);
        any
    }

    /// The node of a server.
    pub fn server(&self, number: u64) -> Option<NodeId> {
        self.server_addresses
            .known()
            .by_number
            .get(&number)
            .copied()
    }

    /// Where this server has met another last.
    pub fn moved(&self, number: u64) -> Option<String> {
        let id = self.server(number)?;
        self.server_addresses.known().met.get(&id).cloned()
    }

    /// Who leads; a server that says where it is now is found there from now on.
    pub(crate) async fn directions(&self, peer: &Peer, mut asked: WhoLeads) -> ServerDirectory {
        let seat = self.links.seats.now();
        let mut again = false;
        if peer.holder.id == self.me().node {
            self.server_addresses.known().asked_by_itself += 1;
        }
        if let (Some(address), Role::Server) = (&asked.address, peer.holder.role) {
            self.server_addresses
                .known()
                .met
                .insert(peer.holder.id, address.clone());
        }
        if let (LeaderState::Here(control), Role::Server) = (&seat, peer.holder.role) {
            let id = peer.holder.id;

            let is_new = |s: &State| {
                s.server(id)
                    .is_some_and(|r| Some(&r.address) != asked.address.as_ref())
            };
            if control.read(is_new).await
                && let Some(address) = &asked.address
                && let Err(why) = self.is_free_for(id, address).await
            {
                tracing::error!(%why, "rejected a server's new address; keeping the previous one");
                asked.address = None;
            }
            if let Err(why) = introduced(control, id, asked).await {
                tracing::warn!(server = %id, %why, "cannot record the details reported by a server");
                again = why.retryable || why.outcome == Outcome::Unknown;
            }
        }
        let leads = match seat {
            // Whoever leads next is to be told, and would not be if this one said that it leads.
            LeaderState::Here(_) if again => LeaderHint::Nobody,
            LeaderState::Here(_) => LeaderHint::Me,
            LeaderState::There(address) => LeaderHint::Other(address),
            LeaderState::Nowhere => LeaderHint::Nobody,
        };
        let servers = self.server_addresses.known().addresses.clone();
        ServerDirectory { leads, servers }
    }

    /// Servers, as far as this one knows, but for itself.
    pub(crate) fn other_servers(&self) -> Vec<String> {
        let known = self.server_addresses.known();
        let others = known.addresses.iter().filter(|s| **s != self.links.address);
        others.cloned().collect()
    }
}
