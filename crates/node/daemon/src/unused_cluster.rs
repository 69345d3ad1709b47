//! Moves a never-used cluster's state aside so that its server can join another, as is needed after a package
//! install bootstraps one. Nothing is deleted.

use std::fs;
use std::io;
use std::path::Path;

use prism_membership::Membership;
use prism_state::State;

use crate::NodeConfig;
use crate::error::NodeError;
use crate::recover::read_stored_state;

/// The subdirectory of the data directory that receives the old state.
const BACKUP_DIR: &str = "before-joining";
/// The old cluster's files. The store moves last, so that the next start repeats an interrupted move.
const CLUSTER_FILES: [&str; 4] = ["identity.json", "token", "node.json", "store"];
/// The member number of a server that has always been standalone.
const STANDALONE_NUMBER: u64 = 1;

/// Returns the saved membership, unless the join token is for another cluster and this server's own
/// was never used. That happens when a reinstalled first server is started once with its old flags.
pub(crate) async fn membership_unless_switching(
    config: &NodeConfig,
    saved: Option<Membership>,
) -> Result<Option<Membership>, NodeError> {
    let token = config.join.as_ref().and_then(|join| join.token);
    let Some((membership, token)) = saved.as_ref().zip(token) else {
        return Ok(saved);
    };
    let pins =
        prism_pki::certificate_pins(&membership.roots).map_err(|e| NodeError::Member(e.into()))?;
    if pins.contains(&token.pin)
        || membership.number() != STANDALONE_NUMBER
        || config.etcd.is_some()
    {
        return Ok(saved);
    }
    let _lock = crate::joining::lock(&config.data_dir)?;
    // A standalone server has no peers to rejoin, so the token means that it should switch
    // clusters. That fails if its own was used.
    let servers = read_stored_state(&config.data_dir, STANDALONE_NUMBER, |state| {
        state.servers().count()
    });
    if servers.await.is_ok_and(|servers| servers <= 1) {
        return move_state_aside(&config.data_dir).await.map(|()| None);
    }
    tracing::warn!(
        "ignoring the join token, which is for another cluster or an earlier root CA; this server stays in its current cluster; to join another, start with an empty data directory"
    );
    Ok(saved)
}

fn is_used(state: &State) -> bool {
    state.job_count() > 0
        || state.agents().agent_count() > 0
        || state.agents().types().next().is_some()
        || state.sandboxes().next().is_some()
        || state.workloads().next().is_some()
        || state.schedules().next().is_some()
        || state.pipeline_runs().next().is_some()
        || state.tokens().count() > 1
        || state.nodes().count() > 1
        || state.servers().count() > 1
}

/// Moves this cluster's state aside so that the server can join another.
///
/// # Errors
/// Fails if the cluster was used, or its state cannot be read or moved.
pub(crate) async fn move_state_aside(data: &Path) -> Result<(), NodeError> {
    let was_used = read_stored_state(data, STANDALONE_NUMBER, is_used).await?;
    let backup = data.join(BACKUP_DIR);
    if was_used || backup.join("store").exists() {
        return Err(NodeError::OwnCluster(data.display().to_string()));
    }
    let move_files = || -> io::Result<()> {
        fs::create_dir_all(&backup)?;
        for part in CLUSTER_FILES.iter().filter(|part| data.join(part).exists()) {
            fs::rename(data.join(part), backup.join(part))?;
        }
        prism_fs::sync(data)
    };
    move_files().map_err(|e| NodeError::Directory(data.display().to_string(), e))?;
    tracing::info!(
        "this server's own cluster was never used; moved its state to {}",
        backup.display()
    );
    Ok(())
}
