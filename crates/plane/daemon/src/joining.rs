//! Joins a new server or worker to a cluster.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use prism_cluster::{JoiningNode, MemberError, Membership, join, replace_private, unix_now};
use prism_pki::{JoinToken, Key};
use prism_types::NodeId;

use crate::error::NodeError;
use crate::identity::Identity;
use crate::lan;

/// How a node comes to its cluster.
#[derive(Clone, Debug)]
pub struct JoinConfig {
    /// Servers, `HOST:PORT`; any of them will do.
    pub servers: Vec<String>,
    /// What it joins with; needed once.
    pub token: Option<JoinToken>,
}

/// Keeps a second node out of a directory.
pub(crate) fn lock(data: &Path) -> Result<File, NodeError> {
    let path = data.join("node.lock");
    let file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(|e| NodeError::Directory(path.display().to_string(), e))?;
    match file.try_lock() {
        Ok(()) => {
            let pid = format!("{:<10}", std::process::id());
            let _only_for_a_message = io::Write::write_all(&mut &file, pid.as_bytes());
            Ok(file)
        }
        Err(fs::TryLockError::WouldBlock) => {
            let holder = fs::read_to_string(&path).unwrap_or_default();
            Err(NodeError::InUse(
                data.display().to_string(),
                holder.trim().parse().ok(),
            ))
        }
        Err(fs::TryLockError::Error(e)) => Err(NodeError::Directory(path.display().to_string(), e)),
    }
}

pub(crate) fn fresh_id() -> NodeId {
    let mut entropy = [0; 16];
    let n = rustix::rand::getrandom(&mut entropy, rustix::rand::GetRandomFlags::empty());
    assert_eq!(n, Ok(entropy.len()), "the kernel gives random bytes");
    let ms = u64::try_from(unix_now()).unwrap_or_default() * 1000;
    NodeId::new(ms, u128::from_le_bytes(entropy))
}

/// The key that this node joins with: kept before it is used, so that it is the same when the answer to a join was lost.
pub(crate) fn joining_key(data: &Path) -> Result<Key, NodeError> {
    let path = data.join("joining.key");
    let failed = |e| NodeError::Directory(path.display().to_string(), e);
    match fs::read_to_string(&path) {
        Ok(pem) => return Key::from_pem(&pem).map_err(|e| NodeError::Member(e.into())),
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(failed(e)),
    }
    let key = Key::generate().map_err(|e| NodeError::Member(e.into()))?;
    replace_private(&path, key.to_pem().as_bytes()).map_err(failed)?;
    Ok(key)
}

/// What a server says of itself when it joins.
pub(crate) struct JoiningServer {
    /// Where the others reach it, `HOST:PORT`.
    pub(crate) address: String,
    /// Whether an etcd keeps its state.
    pub(crate) on_etcd: bool,
    /// Whether it asks Vault for certificates.
    pub(crate) by_vault: bool,
}

/// Joins: tries each server in turn, and says of the last why not.
pub(crate) async fn enter(
    data: &Path,
    joining: &JoinConfig,
    own: &Identity,
    key: &Key,
    server: Option<JoiningServer>,
) -> Result<Membership, NodeError> {
    let token = joining.token.ok_or(NodeError::NoToken)?;
    let who = JoiningNode {
        node: own.id,
        name: own.name.clone(),
        on_etcd: server.as_ref().is_some_and(|s| s.on_etcd),
        by_vault: server.as_ref().is_some_and(|s| s.by_vault),
        server: server.map(|s| s.address),
    };
    let mut last = None;
    for server in &joining.servers {
        let found = resolve(server).await.map_err(|e| {
            last.get_or_insert(e);
        });
        for address in found.unwrap_or_default() {
            let key = Key::from_pem(&key.to_pem()).map_err(|e| NodeError::Member(e.into()))?;
            match join(address, &token, &who, key).await {
                Ok(me) => {
                    me.save(data).map_err(NodeError::Member)?;
                    return Ok(me);
                }
                Err(e @ MemberError::Refused(_)) => return Err(NodeError::Member(e)),
                Err(e) => last = Some(NodeError::Member(e)),
            }
        }
    }
    Err(last.unwrap_or(NodeError::NoServer))
}

pub(crate) async fn resolve(server: &str) -> Result<Vec<SocketAddr>, NodeError> {
    if server == lan::MDNS {
        return Ok(lan::search().await);
    }
    let found = tokio::net::lookup_host(server).await;
    let found = found.map_err(|e| NodeError::Unknown(server.to_owned(), e))?;
    Ok(found.collect())
}
