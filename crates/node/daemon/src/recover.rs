//! Recovers from quorum loss by making a stopped server its cluster's only server. The store lock prevents
//! recovery of a running server's directory.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use prism_control::ControlError;
use prism_membership::Membership;
use prism_raft::{OfflineStore, OpenError};
use prism_state::{ClusterCommand, Command, State, encode_batch};
use prism_state_file::{DroppedServer, RecoverySurvey};
use prism_store::{Batch, BoxFuture, StoreError};
use prism_types::{Name, NodeId, Reason, Rejection, TimeMs};

use crate::error::NodeError;
use crate::{format, identity, members};

/// A stopped server that can become its cluster's only server. Its directory stays locked while this value exists.
#[derive(Debug)]
pub struct SurvivingServer {
    /// A summary of the server's data.
    pub survey: RecoverySurvey,
    node: NodeId,
    state: State,
    offline_store: OfflineStore,
}

fn wrong_state(why: String) -> NodeError {
    NodeError::Rejected(Rejection::new(Reason::WrongState, why))
}

/// Evaluates `read` on the state in the stopped store of server `number`.
pub(crate) async fn read_stored_state<T>(
    data: &Path,
    number: u64,
    read: impl FnOnce(&State) -> T,
) -> Result<T, NodeError> {
    let store = data.join("store");
    let offline_store = prism_raft::open_offline(&store, number).await;
    let offline_store = offline_store.map_err(NodeError::Store)?;
    let has_state = offline_store.check_has_state().map_err(NodeError::Store);
    let state = has_state.and_then(|()| load_state(&store, &offline_store));
    let result = state.and_then(|state| {
        let value = read(&state);
        check_cold_reads(&state).map(|()| value)
    });
    offline_store.close().await;
    result
}

/// An unreadable cold record seems absent, which must not pass for an answer.
fn check_cold_reads(state: &State) -> Result<(), NodeError> {
    let corrupt = |fault| Err(NodeError::Control(ControlError::Corrupt(fault)));
    state.cold_fault().map_or(Ok(()), corrupt)
}

/// The state reads its cold records from `offline_store`, which must stay open for that.
fn load_state(dir: &Path, offline_store: &OfflineStore) -> Result<State, NodeError> {
    let failed = |why: StoreError| {
        NodeError::Store(OpenError::Consensus {
            dir: dir.to_owned(),
            why: why.to_string(),
        })
    };
    let mut entries = Vec::new();
    for prefix in State::LOAD_PREFIXES {
        entries.extend(offline_store.items(prefix).map_err(failed)?);
    }
    let state = State::load(entries.into_iter().map(|item| (item.key, item.value)));
    let mut state = state.map_err(|e| NodeError::Control(ControlError::Corrupt(e)))?;
    state.attach_cold(prism_control::cold_source(offline_store.pin()));
    Ok(state)
}

/// Inspects a stopped server's directory without changing it. Must be called on a Tokio runtime.
///
/// # Errors
/// Fails if the directory is not a server's, the server is running or has no peers, or its data is corrupt or too new.
pub fn survey(data: &Path) -> BoxFuture<'_, Result<SurvivingServer, NodeError>> {
    Box::pin(async move {
        let path = data.display();
        if data.is_dir() {
            format::read(data)?;
        }
        let me = members::stored_membership(data)?.ok_or_else(|| {
        wrong_state(format!(
            "{path} does not belong to a server in a multi-server cluster; there is nothing to recover"
        ))
    })?;
        let directory = |e| NodeError::Directory(path.to_string(), e);
        let own = identity::read_stored(data).map_err(directory)?;
        let own = own.filter(|own| own.id == me.node).ok_or_else(|| {
            NodeError::ForeignDirectory(format!(
                "node.json in {path} does not identify server {}",
                me.node
            ))
        })?;
        let number = me.number();
        let store = data.join("store");
        let offline_store = prism_raft::open_offline(&store, number).await;
        let offline_store = offline_store.map_err(NodeError::Store)?;
        match inspect(data, &me, own.name, &offline_store) {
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

fn inspect(
    data: &Path,
    me: &Membership,
    name: Name,
    offline_store: &OfflineStore,
) -> Result<(RecoverySurvey, State), NodeError> {
    let store = data.join("store");
    let state = load_state(&store, offline_store)?;
    let cluster = me.cluster;
    if state.cluster() != Some(cluster.0) {
        return Err(wrong_state(format!(
            "{} holds no state of cluster {cluster}: this server joined but never replicated it; recover another server",
            store.display()
        )));
    }
    let number = offline_store.server();
    let all = offline_store.servers();
    let Some(own) = all.iter().find(|s| s.number == number) else {
        return Err(wrong_state(format!(
            "server {name} was removed from cluster {cluster}; recover another server"
        )));
    };
    if all.len() < 2 && state.servers().count() < 2 {
        return Err(wrong_state(format!(
            "server {name} is already the only server of cluster {cluster}; start it normally"
        )));
    }
    let name_of = |number| {
        let server = state.servers().find(|s| s.number == number)?;
        state.member(server.id).map(|m| m.name.clone())
    };
    let others = all.iter().filter(|s| s.number != number);
    let others = others.map(|server| DroppedServer {
        name: name_of(server.number),
        number: server.number,
        address: server.address.clone(),
        voter: server.voter,
    });
    let survey = RecoverySurvey {
        data_dir: data.to_owned(),
        cluster: cluster.to_string(),
        name,
        number,
        voter: own.voter,
        last_index: offline_store.last(),
        term: offline_store.last_term(),
        committed: offline_store.committed(),
        written: offline_store.last_modified(),
        jobs: usize::try_from(state.job_count()).unwrap_or(usize::MAX),
        active_jobs: state.active_jobs().count(),
        sandboxes: state.sandboxes().filter(|s| !s.state.is_final()).count(),
        others: others.collect(),
    };
    check_cold_reads(&state)?;
    Ok((survey, state))
}

impl SurvivingServer {
    /// Unlocks the directory without changing it.
    pub fn cancel(self) -> BoxFuture<'static, ()> {
        self.offline_store.close()
    }

    /// Makes this the cluster's only server, with the data it has. The other servers lose their
    /// membership and are rejected if they return.
    ///
    /// # Errors
    /// Fails if the store cannot be written. It is safe to retry.
    pub fn recover(self) -> BoxFuture<'static, Result<(), NodeError>> {
        Box::pin(async move {
            let since = SystemTime::now().duration_since(UNIX_EPOCH);
            let now = since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX));
            let now = TimeMs(now).max(self.state.latest_time());
            let command = Command::Cluster(ClusterCommand::RecoverAlone { id: self.node });
            let decided = match prism_state::decide(&self.state, &command, now) {
                Ok(decided) => decided,
                Err(why) => {
                    self.offline_store.close().await;
                    return Err(NodeError::Rejected(why));
                }
            };
            let mut batch = Batch::new();
            for (key, value) in encode_batch(&decided.changes, self.state.data_format()) {
                match value {
                    Some(value) => batch.puts.push((key.into(), value.into())),
                    None => batch.deletes.push(key.into()),
                }
            }
            // The state's pin would keep the store's database open.
            drop(self.state);
            self.offline_store
                .recover(batch)
                .await
                .map_err(NodeError::Store)
        })
    }
}
