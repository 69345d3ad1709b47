//! Accepts cluster connections. An unauthenticated connection holds a slot for at most ten seconds, and the
//! oldest is evicted when slots run out, so idle connections cannot lock out real nodes.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prism_control::Control;
use prism_pki::{Peer, handshake_kind, is_judged};
use prism_state::DataFormat;
use prism_store::BoxFuture;
use prism_transport::{WireError, versions};
use prism_types::NodeId;
use rustls::server::Acceptor;
use tokio::io::AsyncBufReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::bootstrap::BootstrapStatus;
use crate::cluster_listener::{ClusterListener, StreamHandler};
use crate::exchange::{self, AskByVault, JoinResponse, PATIENCE, WhoLeads};
use crate::rotation::AskRoot;
use crate::tls::TlsPurpose;
use crate::vault::ClusterBackends;

/// Most who are not known yet, usually.
pub const UNKNOWN: usize = 1_024;

/// How long nobody is accepted after the system has refused to.
const BREATH: Duration = Duration::from_millis(50);

/// How long a server that is taken out still gets answers of the API: it may have handed on the very request for that.
const LAST_ANSWER: Duration = Duration::from_secs(1);

/// Those who are not known yet, in the order in which they came.
#[derive(Default)]
struct PendingHandshakes(Mutex<BTreeMap<u64, CancellationToken>>);

/// A place there.
struct HandshakeSlot {
    pending_handshakes: Arc<PendingHandshakes>,
    number: u64,
    /// Cancelled when it is to be left.
    leave: CancellationToken,
}

impl PendingHandshakes {
    fn all(&self) -> MutexGuard<'_, BTreeMap<u64, CancellationToken>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes one in, and sends the first away if there are more than `most`; says whether it did.
    fn enter(self: &Arc<Self>, number: u64, most: usize) -> (HandshakeSlot, bool) {
        let leave = CancellationToken::new();
        let mut all = self.all();
        all.insert(number, leave.clone());
        let full = all.len() > most;
        if full && let Some((_, first)) = all.pop_first() {
            first.cancel();
        }
        let place = HandshakeSlot {
            pending_handshakes: Arc::clone(self),
            number,
            leave,
        };
        (place, full)
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.pending_handshakes.all().remove(&self.number);
    }
}

/// How a connection ended, if not well.
enum ConnectionEnd {
    /// Nobody was refused, or it was counted and told of where it was.
    Over(io::Error),
    /// What came was not taken; a word for why.
    Refused(&'static str, io::Error),
}

impl From<io::Error> for ConnectionEnd {
    fn from(error: io::Error) -> Self {
        Self::Refused(handshake_kind(&error), error)
    }
}

impl From<WireError> for ConnectionEnd {
    fn from(why: WireError) -> Self {
        let reason = match &why {
            WireError::Stranger | WireError::Protocol(_) => "malformed",
            WireError::Version { .. } => "version",
            WireError::Silent(_) => "silent",
            WireError::Closed | WireError::Broken(_) => "broken_off",
            WireError::Over => return Self::Over(io::Error::other(why)),
        };
        Self::Refused(reason, io::Error::other(why))
    }
}

/// Of one that is not to be counted as refused, or was.
fn over(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ConnectionEnd {
    ConnectionEnd::Over(io::Error::other(why))
}

/// Accepts connections, of which at most `unknown` may be unauthenticated at once.
///
/// After `stop`, only Raft is served, so that a leader can still hand over. `close` ends that too and closes the port.
pub fn serve(
    socket: TcpListener,
    listener: Arc<ClusterListener>,
    unknown: usize,
    stop: CancellationToken,
    close: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (pending_handshakes, mut count) = (Arc::new(PendingHandshakes::default()), 0);
        let (stop, close) = (stop.child_token(), close.child_token());
        let _all_leave = (stop.clone().drop_guard(), close.clone().drop_guard());
        loop {
            let accepted = tokio::select! {
                accepted = socket.accept() => accepted,
                () = close.cancelled() => return,
            };
            match accepted {
                Ok((stream, from)) => {
                    count += 1;
                    let (place, full) = pending_handshakes.enter(count, unknown);
                    if full {
                        listener.connections.refuse("too_many");
                    }
                    prism_spawn::task(welcome(
                        stream,
                        from,
                        listener.clone(),
                        place,
                        stop.clone(),
                        close.clone(),
                    ));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a cluster connection");
                    tokio::time::sleep(BREATH).await;
                }
            }
        }
    })
}

async fn welcome(
    stream: TcpStream,
    from: SocketAddr,
    listener: Arc<ClusterListener>,
    place: HandshakeSlot,
    stop: CancellationToken,
    close: CancellationToken,
) {
    // Small messages that are waited for.
    let _best_effort = stream.set_nodelay(true);
    // What is large and soon over is on the heap by itself here and below, so that what stays for days is small.
    let shaking = Box::pin(tokio::time::timeout(
        PATIENCE,
        shake(stream, &listener, &stop),
    ));
    let shaken = tokio::select! {
        shaken = shaking => shaken,
        () = place.leave.cancelled() => return,
    };
    let (purpose, format, mut stream) = match shaken {
        Ok(Ok(shaken)) => shaken,
        Ok(Err(error)) => {
            // A verdict on a certificate was counted and told of where it was given.
            if !is_judged(&error) && !stop.is_cancelled() {
                let reason = handshake_kind(&error);
                listener.connections.refuse(reason);
                tracing::info!(%from, reason, %error, "refused a cluster connection");
            }
            return;
        }
        Err(_) => return listener.connections.refuse("silent"),
    };
    let leave = place.leave.clone();
    let done = match purpose {
        TlsPurpose::Join | TlsPurpose::JoinEtcd | TlsPurpose::JoinVault => tokio::select! {
            done = Box::pin(join(&mut stream, from.ip(), &listener, purpose, format)) => done,
            () = leave.cancelled() => return,
        },
        TlsPurpose::Renew | TlsPurpose::Return => Box::pin(renew(&mut stream, &listener)).await,
        TlsPurpose::Where => Box::pin(directions(&mut stream, &listener)).await,
        TlsPurpose::Root => Box::pin(root(&mut stream, &listener)).await,
        TlsPurpose::Cohort => Box::pin(cohort(&mut stream, &listener)).await,
        TlsPurpose::Raft | TlsPurpose::Api => {
            drop(place);
            let (hook, end) = match purpose {
                TlsPurpose::Raft => ((listener.links.raft.clone(), Duration::ZERO), &close),
                _ => ((listener.links.api.clone(), LAST_ANSWER), &stop),
            };
            Box::pin(linked(stream, &listener, hook, end)).await
        }
        TlsPurpose::Session => {
            drop(place);
            Box::pin(session(stream, &listener, &stop)).await
        }
    };
    match done {
        Ok(()) => {}
        Err(ConnectionEnd::Over(error)) => {
            tracing::info!(%from, ?purpose, %error, "cluster connection closed");
        }
        Err(ConnectionEnd::Refused(reason, error)) => {
            listener.connections.refuse(reason);
            tracing::info!(%from, ?purpose, reason, %error, "refused a cluster connection");
        }
    }
}

/// Learns what a connection is for, and who is at its other end as far as that asks for it.
async fn shake(
    stream: TcpStream,
    listener: &ClusterListener,
    stop: &CancellationToken,
) -> io::Result<(TlsPurpose, DataFormat, TlsStream<TcpStream>)> {
    let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let asked = start.client_hello().alpn();
    let asked: Vec<&[u8]> = asked.into_iter().flatten().collect();
    let strange = |why: String| io::Error::new(io::ErrorKind::Unsupported, why);
    let Some(purpose) = asked.iter().find_map(|name| TlsPurpose::of(name)) else {
        let why = other_version(&asked);
        // Refused in TLS's own words, so that it learns why.
        if let Some(face) = listener.face(TlsPurpose::Join) {
            let _refused = start.into_stream(face).await;
        }
        return Err(strange(why));
    };
    // Failing the handshake shows the peer that its request was never sent and is safe to repeat.
    if stop.is_cancelled() && purpose != TlsPurpose::Raft {
        return Err(io::Error::other("this server is shutting down"));
    }
    let format = crate::alpn::DATA_FORMATS
        .iter()
        .rfind(|(name, _)| asked.contains(name))
        .map_or(DataFormat::Legacy, |(_, format)| *format);
    let face = listener.face(purpose);
    let face = face.ok_or_else(|| strange("this server has no bootstrap token".to_owned()))?;
    let stream = start.into_stream(face).await?;
    Ok((purpose, format, stream))
}

/// Why none of these protocols is spoken here.
fn other_version(asked: &[&[u8]]) -> String {
    let ours = |name: &&&[u8]| name.starts_with(b"prism/");
    let Some(name) = asked.iter().find(ours) else {
        return "the peer offered no Prism protocol".to_owned();
    };
    let name: String = String::from_utf8_lossy(name).chars().take(40).collect();
    let of = name.rsplit_once('/').map_or(&*name, |(of, _)| of);
    format!(
        "the peer speaks {name:?}, but this server needs {of}/1; upgrade the older node to within one version of the newer"
    )
}

/// A session that did not begin; one of another version is told by its name.
async fn not_begun(control: &Control, member: NodeId, why: WireError) -> ConnectionEnd {
    let WireError::Version {
        theirs_min,
        theirs_max,
        ours_min,
        ours_max,
    } = why
    else {
        return why.into();
    };
    let name = control.read(|s| s.member(member).map(|m| m.name.to_string()));
    let name = name.await.unwrap_or_else(|| member.to_string());
    let why = format!(
        "{name} speaks {}, cluster needs {}",
        versions(theirs_min, theirs_max),
        versions(ours_min, ours_max)
    );
    tracing::warn!(%member, %why, "rejected a node with an incompatible version");
    ConnectionEnd::Refused("version", io::Error::other(why))
}

/// Whether the peer closed TLS cleanly without a request, as [`crate::probe`] does before each join.
async fn is_probe(stream: &mut TlsStream<TcpStream>) -> io::Result<bool> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for a message");
    let received = tokio::time::timeout(PATIENCE, stream.fill_buf()).await;
    Ok(received.map_err(late)??.is_empty())
}

async fn join(
    stream: &mut TlsStream<TcpStream>,
    from: IpAddr,
    listener: &ClusterListener,
    purpose: TlsPurpose,
    data_format: DataFormat,
) -> Result<(), ConnectionEnd> {
    if is_probe(stream).await? {
        return Ok(());
    }
    let by_vault = purpose == TlsPurpose::JoinVault;
    let AskByVault { ask, on_etcd } = match by_vault {
        true => exchange::receive(stream).await?,
        false => AskByVault {
            ask: exchange::receive(stream).await?,
            on_etcd: purpose == TlsPurpose::JoinEtcd,
        },
    };
    let (node, name) = (ask.node, ask.name.clone());
    let beneath = ClusterBackends {
        on_etcd,
        by_vault,
        data_format,
    };
    let answer = listener.admit(ask, from, beneath).await;
    match &answer {
        JoinResponse::Given(_) | JoinResponse::ByVault(_) => {
            tracing::info!(%node, %name, %from, "a node has joined");
        }
        JoinResponse::Elsewhere(leader) => {
            tracing::debug!(%node, %leader, "redirected a node to the leader")
        }
        JoinResponse::No(why) => {
            listener.connections.refuse("join");
            tracing::warn!(%node, %name, %from, %why, "rejected a join request");
        }
    }
    Ok(tell(stream, &answer).await?)
}

async fn renew(
    stream: &mut TlsStream<TcpStream>,
    listener: &ClusterListener,
) -> Result<(), ConnectionEnd> {
    let peer = peer(stream)?;
    let request: Vec<u8> = exchange::receive(stream).await?;
    let answer = listener.renew(&peer, &request).await;
    if let JoinResponse::No(why) = &answer {
        listener.connections.refuse("renew");
        tracing::warn!(member = %peer.holder, %why, "rejected a certificate renewal");
    }
    Ok(tell(stream, &answer).await?)
}

async fn root(
    stream: &mut TlsStream<TcpStream>,
    listener: &ClusterListener,
) -> Result<(), ConnectionEnd> {
    let peer = peer(stream)?;
    let question: AskRoot = exchange::receive(stream).await?;
    let answer = listener.give_root(&question);
    tracing::info!(server = %peer.holder.id, given = answer.is_some(), "a server requested a root CA key");
    Ok(tell(stream, &answer).await?)
}

async fn directions(
    stream: &mut TlsStream<TcpStream>,
    listener: &ClusterListener,
) -> Result<(), ConnectionEnd> {
    let peer = peer(stream)?;
    note_root(stream, &peer, listener);
    let question: WhoLeads = exchange::receive(stream).await?;
    Ok(tell(stream, &listener.directions(&peer, question).await).await?)
}

/// Says to one that waits for others that there is a cluster.
async fn cohort(
    stream: &mut TlsStream<TcpStream>,
    listener: &ClusterListener,
) -> Result<(), ConnectionEnd> {
    let belongs = listener.belongs();
    let belongs = belongs.ok_or_else(|| io::Error::other("this server has no root certificate"))?;
    let said = BootstrapStatus::Belongs(belongs);
    let told = crate::bootstrap::answer(stream, &said);
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out sending the response");
    tokio::time::timeout(PATIENCE, told).await.map_err(late)??;
    Ok(())
}

/// A connection with another server, until either is told to end it.
async fn linked(
    stream: TlsStream<TcpStream>,
    listener: &ClusterListener,
    (hook, grace): (Option<StreamHandler>, Duration),
    stop: &CancellationToken,
) -> Result<(), ConnectionEnd> {
    let connection = listener.connections.enter(peer(&stream)?, &listener.trust);
    let connection =
        connection.map_err(|why| ConnectionEnd::Refused(why.kind(), io::Error::other(why)))?;
    let hook =
        hook.ok_or_else(|| over("this server does not accept connections from other servers"))?;
    let sent_away = async {
        connection.leave.cancelled().await;
        tokio::time::sleep(grace).await;
    };
    let served = tokio::select! {
        served = hook(stream) => served,
        () = sent_away => Ok(()),
        () = stop.cancelled() => Ok(()),
    };
    served.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => ConnectionEnd::Refused("malformed", error),
        io::ErrorKind::Other => ConnectionEnd::Refused("protocol", error),
        // Servers come and go.
        _ => ConnectionEnd::Over(error),
    })
}

async fn tell<T: serde::Serialize>(
    stream: &mut TlsStream<TcpStream>,
    answer: &T,
) -> io::Result<()> {
    let told = async {
        exchange::send(stream, answer).await?;
        tokio::io::AsyncWriteExt::shutdown(stream).await
    };
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out sending the response");
    tokio::time::timeout(PATIENCE, told).await.map_err(late)?
}

/// Notes whether somebody has a certificate of the new root, while the root is changed.
fn note_root(stream: &TlsStream<TcpStream>, peer: &Peer, listener: &ClusterListener) {
    if let Some(chain) = stream.get_ref().1.peer_certificates() {
        listener.saw(peer.holder.id, chain);
    }
}

fn peer(stream: &TlsStream<TcpStream>) -> io::Result<Peer> {
    let shown = stream.get_ref().1.peer_certificates();
    match shown.and_then(<[_]>::split_first) {
        Some((leaf, rest)) => Peer::of(leaf, rest).map_err(io::Error::other),
        None => Err(io::Error::other("the peer presented no certificate")),
    }
}

async fn session(
    stream: TlsStream<TcpStream>,
    listener: &ClusterListener,
    stop: &CancellationToken,
) -> Result<(), ConnectionEnd> {
    let peer = peer(&stream)?;
    note_root(&stream, &peer, listener);
    let member = peer.holder.id;
    let connection = listener.connections.enter(peer, &listener.trust);
    let connection =
        connection.map_err(|why| ConnectionEnd::Refused(why.kind(), io::Error::other(why)))?;
    let control = listener.links.seats.here();
    let control = control.ok_or_else(|| over("this server is not the leader"))?;
    let (end, far) = prism_protocol::pair();
    let carried = Box::pin(prism_transport::carry_control(stream, far)).await;
    let (link, carried) = match carried {
        // In a task of its own: what a frame wakes looks at the stream and not at all that may end the session, and the other way round.
        Ok((link, carried)) => (link, AbortOnDropHandle::new(prism_spawn::task(carried))),
        Err(why) => return Err(not_begun(&control, member, why).await),
    };
    let name = control.read(|s| s.member(member).map(|m| m.name.clone()));
    let node = Arc::new(match name.await {
        Some(name) => link.node.named(name.as_str()),
        None => link.node,
    });
    let mut serving = std::pin::pin!(control.serve_member(member, end, node));
    // What carries ends first, and with it the session: it is to be closed as every other.
    let gone = async {
        tokio::select! {
            why = carried => {
                let why = why.unwrap_or_else(|panic| WireError::Broken(io::Error::other(panic)));
                if let WireError::Protocol(_) = &why {
                    listener.connections.refuse("malformed");
                }
                tracing::info!(node = %member, %why, "worker disconnected");
            }
            () = connection.leave.cancelled() => {}
            () = stop.cancelled() => {}
            () = listener.links.seats.over(&control) => {}
        }
    };
    let served = tokio::select! {
        served = &mut serving => served,
        () = gone => serving.await,
    };
    served.map_err(|why| {
        listener.connections.refuse("session");
        tracing::warn!(node = %member, %why, "refused a worker session");
        over(why)
    })
}
