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
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use tokio::io::AsyncReadExt;
use tokio::sync::{mpsc, oneshot};

use crate::exchange::{self, Hello, RaftRequest, RaftResponse, SnapshotChunk, VERSION};
use crate::idle_streams::IdleStreams;
use crate::peers::{Dial, PeerStream};
use crate::raft::{SnapshotMeta, Types, Vote};
use crate::snapshot::SnapshotFile;

/// How long making a stream may take.
const DIAL: Duration = Duration::from_secs(5);
/// How long an answer may take before the stream counts as broken, and a second more for each MiB that is sent. Longer than what
/// heartbeats wait for: an answer that comes late keeps the stream.
const ANSWER: Duration = Duration::from_secs(3);
/// How long installing a snapshot may take at the other end.
const INSTALL: Duration = Duration::from_secs(300);
/// Most bytes of entries in one message.
const MOST_SENT: usize = prism_store::MAX_BATCH_BYTES;
/// Bytes of a snapshot that are sent at once.
const PIECE: u64 = 1 << 20;

/// Makes the ways.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) me: u64,
    /// `None`: this server is alone, and a call is refused.
    pub(crate) dial: Option<Arc<dyn Dial>>,
    pub(crate) idle: IdleStreams,
}

/// A message and who waits for its answer.
struct Call {
    message: Vec<u8>,
    patience: Duration,
    answer: oneshot::Sender<io::Result<RaftResponse>>,
}

/// The way to one server.
#[derive(Debug)]
pub(crate) struct PeerClient {
    me: u64,
    target: u64,
    calls: mpsc::Sender<Call>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        let (calls, inbox) = mpsc::channel(1);
        let (me, address) = (self.me, node.addr.clone());
        if let Some(dial) = self.dial.clone() {
            let hello = Hello {
                version: VERSION,
                from: me,
                to: target,
            };
            prism_spawn::task(carry(dial, self.idle.clone(), address, hello, inbox));
        }
        PeerClient { me, target, calls }
    }
}

fn patience(bytes: usize) -> Duration {
    ANSWER + Duration::from_secs(bytes as u64 >> 20)
}

fn late(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, what.to_owned())
}

async fn within<T>(
    limit: Duration,
    what: &str,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::time::timeout(limit, work)
        .await
        .map_err(|_| late(what))?
}

/// Carries calls one after the other until nobody makes any more.
async fn carry(
    dial: Arc<dyn Dial>,
    idle: IdleStreams,
    address: String,
    hello: Hello,
    mut calls: mpsc::Receiver<Call>,
) {
    let peer = (hello.to, address.clone());
    let mut stream: Option<Box<dyn PeerStream>> = None;
    while let Some(call) = calls.recv().await {
        if call.answer.is_closed() {
            continue;
        }
        stream = stream.or_else(|| idle.take(&peer));
        let asked = ask(&dial, &address, hello, &mut stream, &call).await;
        // A server that refuses may have stopped, and another may have taken its address.
        let asked = match asked {
            Ok(RaftResponse::No(why)) => Err(io::Error::other(why)),
            asked => asked,
        };
        if asked.is_err() {
            stream = None;
        } else if let Some(open) = stream.take_if(|_| matches!(asked, Ok(RaftResponse::Vote(_)))) {
            idle.put(peer.clone(), open);
        }
        // The caller may have timed out.
        let _gone = call.answer.send(asked);
    }
}

async fn ask(
    dial: &Arc<dyn Dial>,
    address: &str,
    hello: Hello,
    stream: &mut Option<Box<dyn PeerStream>>,
    call: &Call,
) -> io::Result<RaftResponse> {
    let open = match stream {
        Some(open) => open,
        None => {
            let made = within(DIAL, "timed out connecting", async {
                let mut made = dial.dial(hello.to, address).await?;
                exchange::send(&mut made, &exchange::encode(&hello)?).await?;
                Ok(made)
            });
            stream.insert(made.await?)
        }
    };
    within(call.patience, "timed out waiting for a response", async {
        exchange::send(open, &call.message).await?;
        exchange::receive(open).await
    })
    .await
}

impl PeerClient {
    async fn call(&self, question: &RaftRequest) -> io::Result<RaftResponse> {
        let gone = || io::Error::other("this server has no transport to other servers");
        let (answer, waits) = oneshot::channel();
        let message = exchange::encode(question)?;
        let patience = match question {
            RaftRequest::Snapshot(piece) if piece.last => INSTALL,
            _ => patience(message.len()),
        };
        let call = Call {
            message,
            patience,
            answer,
        };
        self.calls.send(call).await.map_err(|_| gone())?;
        waits.await.map_err(|_| gone())?
    }

    async fn ask<T>(
        &self,
        question: RaftRequest,
        limit: Duration,
        kind: RPCTypes,
        pick: impl FnOnce(RaftResponse) -> Option<T>,
    ) -> Result<T, RPCError<Types>> {
        match tokio::time::timeout(limit, self.call(&question)).await {
            Ok(Ok(answer)) => pick(answer).ok_or_else(|| {
                RPCError::Network(NetworkError::from_string(
                    "the response does not match the request",
                ))
            }),
            Ok(Err(why)) => Err(Unreachable::from_string(why).into()),
            Err(_) => Err(Timeout {
                action: kind,
                id: self.me,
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
        let unsent = |why: io::Error| StreamingError::Unreachable(Unreachable::from_string(why));
        let mut file = tokio::fs::File::open(&file.0).await.map_err(unsent)?;
        let size = file.metadata().await.map_err(unsent)?.len();
        let mut offset = 0;
        loop {
            let mut bytes = Vec::new();
            let mut part = (&mut file).take(PIECE);
            let count = part.read_to_end(&mut bytes).await.map_err(unsent)? as u64;
            let last = offset + count >= size;
            let piece = SnapshotChunk {
                vote,
                meta: meta.clone(),
                offset,
                bytes,
                last,
            };
            let asked = self.call(&RaftRequest::Snapshot(piece)).await;
            match asked.map_err(unsent)? {
                RaftResponse::More if !last => offset += count,
                RaftResponse::Snapshot(answer) => return Ok(answer),
                _ => {
                    return Err(unsent(io::Error::other(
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
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        // What carries entries takes as long as they do: given up, it would only be sent again.
        let limit = if request.entries.is_empty() {
            option.soft_ttl()
        } else {
            DIAL + patience(MOST_SENT)
        };
        let question = RaftRequest::Append(request);
        self.ask(question, limit, RPCTypes::AppendEntries, |a| match a {
            RaftResponse::Append(answer) => Some(answer),
            _ => None,
        })
        .await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let question = RaftRequest::Vote(request);
        self.ask(question, option.soft_ttl(), RPCTypes::Vote, |a| match a {
            RaftResponse::Vote(answer) => Some(answer),
            _ => None,
        })
        .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let question = RaftRequest::PreVote(request);
        self.ask(question, option.soft_ttl(), RPCTypes::Vote, |a| match a {
            RaftResponse::Vote(answer) => Some(answer),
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
        let question = RaftRequest::Transfer(request);
        self.ask(
            question,
            option.soft_ttl(),
            RPCTypes::TransferLeader,
            |a| match a {
                RaftResponse::Transfer(answer) => Some(answer),
                _ => None,
            },
        )
        .await
    }
}
