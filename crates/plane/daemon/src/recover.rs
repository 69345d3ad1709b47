//! Recovers from quorum loss by making a stopped server its cluster's only server. The store lock prevents
//! recovery of a running server's directory.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use prism_cluster::Membership;
use prism_control::ControlError;
use prism_pki::ClusterId;
use prism_raft::{OfflineStore, OpenError};
use prism_state::{Command, State, encode_batch};
use prism_store::{Batch, BoxFuture, StoreError};
use prism_types::{Name, NodeId, Reason, Rejection, TimeMs};

use crate::error::NodeError;
use crate::{format, identity, members};

/// A server that is to be left behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftBehind {
    /// Its number in the configuration of the store.
    pub number: u64,
    /// Its name, if the state knows it.
    pub name: Option<Name>,
    /// Where it was.
    pub address: String,
    /// Whether it votes.
    pub voter: bool,
}

/// What is left of a cluster on one of its servers.
#[derive(Clone, Debug)]
pub struct RecoverySurvey {
    /// The data directory.
    pub data_dir: PathBuf,
    /// The cluster.
    pub cluster: ClusterId,
    /// The server.
    pub name: Name,
    /// Its number in the configuration of the store.
    pub number: u64,
    /// Whether it votes: one that does not may lack much.
    pub voter: bool,
    /// The last entry of its log.
    pub last: u64,
    /// The latest term that it knows.
    pub term: u64,
    /// The last entry that it knew to be committed.
    pub committed: u64,
    /// When its log was written to last, by the clock of its machine.
    pub written: Option<SystemTime>,
    /// Jobs.
    pub jobs: usize,
    /// Those of them that are not over.
    pub open: usize,
    /// Sandboxes that are not over.
    pub sandboxes: usize,
    /// The other servers.
    pub others: Vec<LeftBehind>,
}

/// A stopped server that is to be the only one. Its directory is kept from others until this is gone.
#[derive(Debug)]
pub struct SurvivingServer {
    /// What it has.
    pub survey: RecoverySurvey,
    node: NodeId,
    state: State,
    offline_store: OfflineStore,
}

fn refused(why: String) -> NodeError {
    NodeError::Refused(Rejection::new(Reason::WrongState, why))
}

pub(crate) fn store_failed(dir: &Path) -> impl Fn(StoreError) -> NodeError {
    let dir = dir.to_owned();
    move |why| {
        NodeError::Store(OpenError::Consensus {
            dir: dir.clone(),
            why: why.to_string(),
        })
    }
}

/// Looks at what is left in the directory of a stopped server. Changes nothing. Must be called on a Tokio runtime.
///
/// # Errors
/// When it is no server's directory, the server runs, it has no others to leave behind, or what it holds is damaged or newer.
pub fn survey(data: &Path) -> BoxFuture<'_, Result<SurvivingServer, NodeError>> {
    Box::pin(async move {
        let shown = data.display();
        if data.is_dir() {
            format::read(data)?;
        }
        let me = members::kept(data)?.ok_or_else(|| {
        refused(format!(
            "{shown} does not belong to a server in a multi-server cluster; there is nothing to recover"
        ))
    })?;
        let directory = |e| NodeError::Directory(shown.to_string(), e);
        let own = identity::kept(data).map_err(directory)?;
        let own = own.filter(|own| own.id == me.node).ok_or_else(|| {
            NodeError::Foreign(format!(
                "node.json in {shown} does not identify server {}",
                me.node
            ))
        })?;
        let number = me.number();
        let store = data.join("store");
        let offline_store = prism_raft::open_offline(&store, number).await;
        let offline_store = offline_store.map_err(NodeError::Store)?;
        match look(data, &me, own.name, &offline_store) {
            Ok((survey, state)) => Ok(SurvivingServer {
                survey,
                node: me.node,
                state,
                offline_store,
            }),
            Err(why) => {
                offline_store.close().await;
                Err(why)
            }
        }
    })
}

fn look(
    data: &Path,
    me: &Membership,
    name: Name,
    offline_store: &OfflineStore,
) -> Result<(RecoverySurvey, State), NodeError> {
    let store = data.join("store");
    let mut entries = Vec::new();
    for prefix in State::LOAD_PREFIXES {
        entries.extend(offline_store.items(prefix).map_err(store_failed(&store))?);
    }
    let state = State::load(entries.into_iter().map(|item| (item.key, item.value)));
    let state = state.map_err(|e| NodeError::Control(ControlError::Corrupt(e)))?;
    let cluster = me.cluster;
    if state.cluster() != Some(cluster.0) {
        return Err(refused(format!(
            "{} holds no state of cluster {cluster}: this server joined but never replicated it; recover another server",
            store.display()
        )));
    }
    let number = offline_store.server();
    let all = offline_store.servers();
    let Some(own) = all.iter().find(|s| s.number == number) else {
        return Err(refused(format!(
            "server {name} was removed from cluster {cluster}; recover another server"
        )));
    };
    if all.len() < 2 && state.servers().count() < 2 {
        return Err(refused(format!(
            "server {name} is already the only server of cluster {cluster}; start it normally"
        )));
    }
    let named = |number| {
        let server = state.servers().find(|s| s.number == number)?;
        state.member(server.id).map(|m| m.name.clone())
    };
    let others = all.iter().filter(|s| s.number != number);
    let others = others.map(|server| LeftBehind {
        name: named(server.number),
        number: server.number,
        address: server.address.clone(),
        voter: server.voter,
    });
    let survey = RecoverySurvey {
        data_dir: data.to_owned(),
        cluster,
        name,
        number,
        voter: own.voter,
        last: offline_store.last(),
        term: offline_store.term(),
        committed: offline_store.committed(),
        written: offline_store.written(),
        jobs: state.jobs().count(),
        open: state
            .jobs()
            .filter(|j| !j.record().state.is_final())
            .count(),
        sandboxes: state.sandboxes().filter(|s| !s.state.is_final()).count(),
        others: others.collect(),
    };
    Ok((survey, state))
}

impl SurvivingServer {
    /// Leaves it as it is, and gives the directory back.
    pub fn leave(self) -> BoxFuture<'static, ()> {
        self.offline_store.close()
    }

    /// Makes it the only server of its cluster, with what it has. The others are no members any more: whoever of them comes back is
    /// refused.
    ///
    /// # Errors
    /// When the store cannot be written; it can be done again.
    pub fn recover(self) -> BoxFuture<'static, Result<(), NodeError>> {
        Box::pin(async move {
            let since = SystemTime::now().duration_since(UNIX_EPOCH);
            let now = since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX));
            let now = TimeMs(now).max(self.state.latest_time());
            let command = Command::RecoverAlone { id: self.node };
            let decided = match prism_state::decide(&self.state, &command, now) {
                Ok(decided) => decided,
                Err(why) => {
                    self.offline_store.close().await;
                    return Err(NodeError::Refused(why));
                }
            };
            let mut batch = Batch::new();
            for (key, value) in encode_batch(&decided.changes, self.state.data_format()) {
                match value {
                    Some(value) => batch.puts.push((key.into(), value.into())),
                    None => batch.deletes.push(key.into()),
                }
            }
            self.offline_store
                .recover(batch)
                .await
                .map_err(NodeError::Store)
        })
    }
}
