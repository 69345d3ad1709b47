//! Moves a never-used cluster's state aside so that its server can join another, as is needed after a package
//! install bootstraps one. Nothing is deleted.

use std::fs;
use std::io;
use std::path::Path;

use prism_cluster::Membership;
use prism_control::ControlError;
use prism_state::State;

use crate::NodeConfig;
use crate::error::NodeError;

/// Where it goes, in the data directory.
const ASIDE: &str = "before-joining";
/// What is that cluster's. The store is last: as long as it is there, the next start does this again.
const PARTS: [&str; 4] = ["identity.json", "token", "node.json", "store"];
/// The number of a server that has always been alone.
const ALONE: u64 = 1;

/// Who this server is, unless it has the join token of another cluster and its own was never used: as when a first server was installed
/// anew, and started once as it always had been.
pub(crate) async fn kept_unless_joining_another(
    config: &NodeConfig,
    kept: Option<Membership>,
) -> Result<Option<Membership>, NodeError> {
    let token = config.join.as_ref().and_then(|join| join.token);
    let Some((me, token)) = kept.as_ref().zip(token) else {
        return Ok(kept);
    };
    let pins = prism_pki::certificate_pins(&me.roots).map_err(|e| NodeError::Member(e.into()))?;
    if pins.contains(&token.pin) || me.number() != ALONE || config.etcd.is_some() {
        return Ok(kept);
    }
    let _lock = crate::joining::lock(&config.data_dir)?;
    // One that is alone has no cluster of its own to join, so it is meant to leave that, and is refused if it was used.
    if state(&config.data_dir)
        .await
        .is_ok_and(|state| state.servers().count() <= 1)
    {
        return put_aside(&config.data_dir).await.map(|()| None);
    }
    tracing::warn!(
        "ignoring the join token, which is for another cluster or an earlier root CA; this server stays in its current cluster; to join another, start with an empty data directory"
    );
    Ok(kept)
}

fn is_used(state: &State) -> bool {
    state.jobs().next().is_some()
        || state.sandboxes().next().is_some()
        || state.workloads().next().is_some()
        || state.schedules().next().is_some()
        || state.tokens().count() > 1
        || state.nodes().count() > 1
        || state.servers().count() > 1
}

/// Makes room for the state of another cluster.
///
/// # Errors
/// When it was used, or cannot be read or moved.
pub(crate) async fn put_aside(data: &Path) -> Result<(), NodeError> {
    let state = state(data).await?;
    let aside = data.join(ASIDE);
    if is_used(&state) || aside.join("store").exists() {
        return Err(NodeError::OwnCluster(data.display().to_string()));
    }
    let moved = || -> io::Result<()> {
        fs::create_dir_all(&aside)?;
        for part in PARTS.iter().filter(|part| data.join(part).exists()) {
            fs::rename(data.join(part), aside.join(part))?;
        }
        prism_fs::sync(data)
    };
    moved().map_err(|e| NodeError::Directory(data.display().to_string(), e))?;
    tracing::info!(
        "this server's own cluster was never used; moved its state to {}",
        aside.display()
    );
    Ok(())
}

async fn state(data: &Path) -> Result<State, NodeError> {
    let offline_store = prism_raft::open_offline(&data.join("store"), ALONE).await;
    let offline_store = offline_store.map_err(NodeError::Store)?;
    let items = State::LOAD_PREFIXES
        .iter()
        .map(|of| offline_store.items(of));
    let items: Result<Vec<_>, _> = items.collect();
    offline_store.close().await;
    let items = items.map_err(crate::recover::store_failed(&data.join("store")))?;
    let items = items.into_iter().flatten();
    State::load(items.map(|item| (item.key, item.value)))
        .map_err(|e| NodeError::Control(ControlError::Corrupt(e)))
}
