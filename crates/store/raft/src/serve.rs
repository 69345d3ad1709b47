//! Handles incoming Raft requests from other servers.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::alias::SnapshotOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteResponse;

use crate::cluster::LeaderContact;
use crate::exchange::{
    self, Hello, RaftRequest, RaftResponse, SnapshotChunk, VERSION, VERSION_MIN,
};
use crate::messages::AppendReply;
use crate::network::Network;
use crate::peers::PeerStream;
use crate::raft::{Raft, Types};
use crate::snapshot::SnapshotFile;

/// A snapshot being received. Its temporary file is removed on drop.
pub(crate) struct IncomingSnapshot {
    file: File,
    path: PathBuf,
    size: u64,
}

impl Drop for IncomingSnapshot {
    fn drop(&mut self) {
        // Leftover files are removed at the next startup.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// The local state needed to handle Raft requests.
#[derive(Clone, Copy)]
pub(crate) struct RaftHandler<'a> {
    pub(crate) raft: &'a Raft,
    pub(crate) server_id: u64,
    pub(crate) dir: &'a Path,
    pub(crate) leader_contact: &'a LeaderContact,
    pub(crate) network: &'a Network,
}

/// Handles requests until the peer closes the stream.
///
/// # Errors
/// Fails on an I/O error, a malformed message or a rejected handshake.
pub(crate) async fn serve(handler: RaftHandler<'_>, mut stream: impl PeerStream) -> io::Result<()> {
    let server_id = handler.server_id;
    let hello: Hello = exchange::receive(&mut stream).await?;
    let rejection = if hello.to != server_id {
        Some(format!(
            "this is server {server_id}, but the request is for server {}",
            hello.to
        ))
    } else if !(VERSION_MIN..=VERSION).contains(&hello.version) {
        let needs = match VERSION_MIN {
            VERSION => format!("v{VERSION}"),
            oldest => format!("v{oldest}–v{VERSION}"),
        };
        Some(format!(
            "server {} uses protocol v{}, but the cluster needs {needs}; upgrade the older server to within one version of the newer one",
            hello.from, hello.version
        ))
    } else {
        None
    };
    if let Some(reason) = rejection {
        // Send the rejection as the response to the first request, without decoding that request.
        exchange::discard(&mut stream).await?;
        let response = exchange::encode(&RaftResponse::No(reason.clone()))?;
        exchange::send(&mut stream, &response).await?;
        return Err(io::Error::other(reason));
    }
    let mut incoming = None;
    loop {
        let rpc: RaftRequest = match exchange::receive(&mut stream).await {
            Ok(rpc) => rpc,
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(e) => return Err(e),
        };
        let response = answer(handler, &mut incoming, rpc).await;
        exchange::send(&mut stream, &exchange::encode(&response)?).await?;
    }
}

pub(crate) async fn answer(
    handler: RaftHandler<'_>,
    incoming: &mut Option<IncomingSnapshot>,
    rpc: RaftRequest,
) -> RaftResponse {
    let raft = handler.raft;
    let reject = |reason: &dyn ToString| RaftResponse::No(reason.to_string());
    let own_vote = || raft.server_metrics().borrow_watched().vote;
    if let Some(refusal) = check_for_lost_entries(handler, &rpc).await {
        return refusal;
    }
    match rpc {
        RaftRequest::Append(request) => {
            let last = request.last_log_id();
            let reply = match raft.append_entries(request).await {
                Ok(result) => AppendReply::new(result, last),
                Err(reason) => return reject(&reason),
            };
            if !matches!(reply, AppendReply::HigherVote(_)) {
                handler.leader_contact.touch();
            }
            RaftResponse::Append(reply)
        }
        RaftRequest::Vote(request) => match raft.vote(request.for_voter(own_vote())).await {
            Ok(answer) => RaftResponse::Vote(answer),
            Err(reason) => reject(&reason),
        },
        RaftRequest::PreVote(request) => match raft.pre_vote(request.for_voter(own_vote())).await {
            Ok(answer) => RaftResponse::Vote(answer),
            Err(reason) => reject(&reason),
        },
        RaftRequest::Transfer(request) => match raft.handle_transfer_leader(request).await {
            Ok(answer) => RaftResponse::Transfer(answer),
            Err(reason) => reject(&reason),
        },
        RaftRequest::Snapshot(chunk) => {
            let result = receive_chunk(raft, handler.dir, incoming, chunk).await;
            if !matches!(result, Ok(RaftResponse::More)) {
                *incoming = None;
            }
            result.unwrap_or_else(|reason| reject(&reason))
        }
    }
}

/// The response, if [`crate::revert_guard`] refuses the request.
async fn check_for_lost_entries(
    handler: RaftHandler<'_>,
    rpc: &RaftRequest,
) -> Option<RaftResponse> {
    let guard = &handler.network.guard;
    match rpc {
        RaftRequest::Vote(candidate) | RaftRequest::PreVote(candidate) => {
            guard.missing_entry(candidate, handler.network).await?;
            let vote = handler.raft.server_metrics().borrow_watched().vote;
            let refusal = VoteResponse::new(vote, guard.newest_entry(), false);
            return Some(RaftResponse::Vote(refusal));
        }
        RaftRequest::Append(append) => {
            guard.observe(append);
            guard.check_history(append);
        }
        RaftRequest::Transfer(_) | RaftRequest::Snapshot(_) => {}
    }
    guard
        .divergence()
        .map(|why| RaftResponse::No(why.to_owned()))
}

async fn receive_chunk(
    raft: &Raft,
    dir: &Path,
    incoming: &mut Option<IncomingSnapshot>,
    chunk: SnapshotChunk,
) -> io::Result<RaftResponse> {
    if chunk.offset == 0 {
        *incoming = Some(create_incoming(dir)?);
    }
    let Some(partial) = incoming
        .as_mut()
        .filter(|partial| partial.size == chunk.offset)
    else {
        return Err(io::Error::other("received a snapshot chunk out of order"));
    };
    // This is a small write to the page cache. The complete snapshot is verified and synced when it is installed.
    partial.file.write_all(&chunk.bytes)?;
    partial.size += chunk.bytes.len() as u64;
    if !chunk.last {
        return Ok(RaftResponse::More);
    }
    let snapshot = SnapshotOf::<Types, SnapshotFile> {
        meta: chunk.meta,
        snapshot: SnapshotFile {
            path: partial.path.clone(),
            state: None,
        },
    };
    let installed = raft.install_full_snapshot(chunk.vote, snapshot).await;
    installed
        .map(RaftResponse::Snapshot)
        .map_err(io::Error::other)
}

fn create_incoming(dir: &Path) -> io::Result<IncomingSnapshot> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let path = dir.join(format!("incoming-{number}.tmp"));
    let mut options = OpenOptions::new();
    let file = options
        .write(true)
        .create(true)
        .truncate(true)
        .open(&path)?;
    Ok(IncomingSnapshot {
        file,
        path,
        size: 0,
    })
}
