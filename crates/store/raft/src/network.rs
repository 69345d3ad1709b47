//! Outgoing Raft connections. A separate task owns each stream and reconnects on demand, so a
//! cancelled call such as a heartbeat does not close it.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use prism_background::ConditionSet;
use prism_types::ConditionKind;
use tokio::sync::{mpsc, oneshot};

use crate::exchange::{self, Hello, RaftRequest, RaftResponse, SnapshotChunk, VERSION};
use crate::idle_streams::IdleStreams;
use crate::peers::{Dial, PeerStream};
use crate::raft::{SnapshotMeta, Types, Vote};
use crate::revert_guard::RevertGuard;
use crate::snapshot::SnapshotFile;

/// Timeout for connecting to a peer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Base response timeout, extended by one second per MiB sent. When it expires, the stream is
/// closed. It exceeds the heartbeat timeout, so that a late heartbeat response does not close the
/// stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a peer may take to install a snapshot, extended by one second per MiB.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum bytes of entries in one message.
const ENTRY_BYTES_MAX: usize = prism_store::MAX_BATCH_BYTES;

/// Creates the clients for other servers.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) me: u64,
    /// `None` for a single-node store, where all calls fail.
    pub(crate) dial: Option<Arc<dyn Dial>>,
    pub(crate) idle: IdleStreams,
    pub(crate) guard: Arc<RevertGuard>,
    /// The last error of each address. openraft's own report of every attempt is not logged.
    pub(crate) errors: Arc<ConditionSet>,
}

/// An encoded request and its response channel.
struct Call {
    message: Vec<u8>,
    timeout: Duration,
    responder: oneshot::Sender<io::Result<RaftResponse>>,
}

/// The client for one other server.
#[derive(Debug)]
pub(crate) struct PeerClient {
    network: Network,
    target: u64,
    calls: mpsc::Sender<Call>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        self.client(target, node.addr.clone())
    }
}

impl Network {
    pub(crate) fn client(&self, target: u64, address: String) -> PeerClient {
        let (calls, inbox) = mpsc::channel(1);
        if let Some(dial) = self.dial.clone() {
            let hello = Hello {
                version: VERSION,
                from: self.me,
                to: target,
            };
            prism_spawn::task(run_connection(dial, self.clone(), address, hello, inbox));
        }
        PeerClient {
            network: self.clone(),
            target,
            calls,
        }
    }
}

fn response_timeout(bytes: usize) -> Duration {
    RESPONSE_TIMEOUT + Duration::from_secs(bytes as u64 >> 20)
}

fn timed_out(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, message.to_owned())
}

async fn with_timeout<T>(
    limit: Duration,
    message: &str,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::time::timeout(limit, work)
        .await
        .map_err(|_| timed_out(message))?
}

/// Sends calls to one peer sequentially until its client is dropped.
async fn run_connection(
    dial: Arc<dyn Dial>,
    Network { idle, errors, .. }: Network,
    address: String,
    hello: Hello,
    mut calls: mpsc::Receiver<Call>,
) {
    let peer = (hello.to, address.clone());
    let mut stream: Option<Box<dyn PeerStream>> = None;
    while let Some(call) = calls.recv().await {
        if call.responder.is_closed() {
            continue;
        }
        stream = stream.or_else(|| idle.take(&peer));
        let result = round_trip(&dial, &address, hello, &mut stream, &call).await;
        // Reconnect after a rejection: the server may have stopped, and another may now have its address.
        let result = match result {
            Ok(RaftResponse::No(why)) => Err(io::Error::other(why)),
            result => result,
        };
        errors.report(ConditionKind::ServerReplication.of(&address), &result);
        if result.is_err() {
            stream = None;
        } else if let Some(open) = stream.take_if(|_| matches!(result, Ok(RaftResponse::Vote(_)))) {
            idle.put(peer.clone(), open);
        }
        // The caller may have timed out.
        let _ = call.responder.send(result);
    }
}

async fn round_trip(
    dial: &Arc<dyn Dial>,
    address: &str,
    hello: Hello,
    stream: &mut Option<Box<dyn PeerStream>>,
    call: &Call,
) -> io::Result<RaftResponse> {
    let open = match stream {
        Some(open) => open,
        None => {
            let connection = with_timeout(CONNECT_TIMEOUT, "timed out connecting", async {
                let mut connection = dial.dial(hello.to, address).await?;
                exchange::send(&mut connection, &exchange::encode(&hello)?).await?;
                Ok(connection)
            });
            stream.insert(connection.await?)
        }
    };
    with_timeout(call.timeout, "timed out waiting for a response", async {
        exchange::send(open, &call.message).await?;
        exchange::receive(open).await
    })
    .await
}

impl PeerClient {
    /// Like [`Self::send`], but asks for no vote that this server would refuse itself.
    async fn call(&self, request: &RaftRequest) -> io::Result<RaftResponse> {
        let guard = &self.network.guard;
        match request {
            RaftRequest::Append(append) => guard.observe(append),
            RaftRequest::Vote(own) | RaftRequest::PreVote(own) => {
                if guard.missing_entry(own, &self.network).await.is_some() {
                    return Err(io::Error::other(
                        "this server lacks entries that others have",
                    ));
                }
            }
            RaftRequest::Transfer(_) | RaftRequest::Snapshot(_) => {}
        }
        self.send(request).await
    }

    pub(crate) async fn send(&self, request: &RaftRequest) -> io::Result<RaftResponse> {
        let no_transport = || io::Error::other("this server has no transport to other servers");
        let (responder, receiver) = oneshot::channel();
        let message = exchange::encode(request)?;
        let timeout = match request {
            RaftRequest::Snapshot(chunk) if chunk.last => {
                INSTALL_TIMEOUT + Duration::from_secs(chunk.offset >> 20)
            }
            _ => response_timeout(message.len()),
        };
        let call = Call {
            message,
            timeout,
            responder,
        };
        self.calls.send(call).await.map_err(|_| no_transport())?;
        receiver.await.map_err(|_| no_transport())?
    }

    async fn rpc<T>(
        &self,
        request: RaftRequest,
        limit: Duration,
        kind: RPCTypes,
        extract: impl FnOnce(RaftResponse) -> Option<T>,
    ) -> Result<T, RPCError<Types>> {
        match tokio::time::timeout(limit, self.call(&request)).await {
            Ok(Ok(response)) => extract(response).ok_or_else(|| {
                RPCError::Network(NetworkError::from_string(
                    "the response does not match the request",
                ))
            }),
            Ok(Err(why)) => Err(Unreachable::from_string(why).into()),
            Err(_) => Err(Timeout {
                action: kind,
                id: self.network.me,
                target: self.target,
                timeout: limit,
            }
            .into()),
        }
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        file: SnapshotFile,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let send_error =
            |why: io::Error| StreamingError::Unreachable(Unreachable::from_string(why));
        // A leader that was deposed may have applied its successor's entries since.
        let is_own = meta
            .last_log_id
            .is_none_or(|it| it.leader_id <= vote.leader_id);
        let Some(state) = file.state.filter(|_| is_own) else {
            return Err(send_error(io::Error::other(
                "this server is not the leader",
            )));
        };
        for probe in self.network.guard.history_probes(vote) {
            let request = RaftRequest::Append(probe);
            self.send(&request).await.map_err(send_error)?;
        }
        let (mut chunks, mut writer) = state.into_chunks();
        let mut offset = 0;
        loop {
            let bytes = chunks.recv().await;
            let last = bytes.is_none();
            if last {
                let written = (&mut writer).await.map_err(io::Error::other);
                written.flatten().map_err(send_error)?;
            }
            let bytes = bytes.unwrap_or_default();
            let count = bytes.len() as u64;
            let chunk = SnapshotChunk {
                vote,
                meta: meta.clone(),
                offset,
                bytes,
                last,
            };
            let result = self.call(&RaftRequest::Snapshot(chunk)).await;
            match result.map_err(send_error)? {
                RaftResponse::More if !last => offset += count,
                RaftResponse::Snapshot(response) => return Ok(response),
                _ => {
                    return Err(send_error(io::Error::other(
                        "the response does not match the request",
                    )));
                }
            }
        }
    }
}

impl RaftNetworkV2<Types> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        // Give requests with entries enough time to transfer. Timing out would only resend them.
        let limit = if request.entries.is_empty() {
            option.soft_ttl()
        } else {
            CONNECT_TIMEOUT + response_timeout(ENTRY_BYTES_MAX)
        };
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        let message = RaftRequest::Append(request);
        self.rpc(message, limit, RPCTypes::AppendEntries, |a| match a {
            RaftResponse::Append(reply) => reply.into_result(previous, last),
            _ => None,
        })
        .await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let message = RaftRequest::Vote(request.into());
        self.rpc(message, option.soft_ttl(), RPCTypes::Vote, |a| match a {
            RaftResponse::Vote(response) => Some(response),
            _ => None,
        })
        .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let message = RaftRequest::PreVote(request.into());
        self.rpc(message, option.soft_ttl(), RPCTypes::PreVote, |a| match a {
            RaftResponse::Vote(response) => Some(response),
            _ => None,
        })
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<Types, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let send = self.send_snapshot(vote, snapshot.meta, snapshot.snapshot);
        tokio::select! {
            sent = send => sent,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let message = RaftRequest::Transfer(request);
        self.rpc(
            message,
            option.soft_ttl(),
            RPCTypes::TransferLeader,
            |a| match a {
                RaftResponse::Transfer(response) => Some(response),
                _ => None,
            },
        )
        .await
    }
}
