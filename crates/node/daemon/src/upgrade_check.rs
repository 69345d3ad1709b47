//! Refuses the first start of a new version while the node could not talk to the rest of its cluster.
//! The checks run before the directory is converted, so that the earlier version can start again.

use std::time::Duration;

use prism_membership::{Membership, check_leader_version};
use prism_state::State;

use crate::error::NodeError;
use crate::joining::resolve;
use crate::saved_addresses::SavedAddresses;
use crate::{NodeConfig, format, recover};

/// Time limit for each server, because a dead address must not delay the start beyond the node's lease.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks that no other member of a server's cluster runs data format 1 or 2. Offline members count,
/// because workers cannot be dialled: the state cannot show whether a node will return unchanged.
pub async fn check_members(config: &NodeConfig, me: &Membership) -> Result<(), NodeError> {
    let data = &config.data_dir;
    if config.ignore_outdated_nodes || format::is_current(data)? {
        return Ok(());
    }
    // A wrong etcd prefix is reported when the store opens.
    let outdated = |state: &State| {
        (state.cluster() == Some(me.cluster.0)).then(|| state.outdated_members(me.node))
    };
    let names = match &config.etcd {
        Some(etcd) => {
            let store = prism_etcd::open(etcd.clone())
                .await
                .map_err(NodeError::Etcd)?;
            let control = prism_control::open_read_only(store.clone()).await;
            store.close().await;
            control.map_err(NodeError::Control)?.read(outdated).await
        }
        None if data.join("store/format").exists() => {
            recover::read_stored_state(data, me.number(), outdated).await?
        }
        None => None,
    };
    match names {
        Some(names) if !names.is_empty() => Err(NodeError::OutdatedNodes(names)),
        _ => Ok(()),
    }
}

/// Checks that a worker could open a session with its leader, if the leader is reachable.
pub(crate) async fn check_leader(config: &NodeConfig, me: &Membership) -> Result<(), NodeError> {
    if config.ignore_outdated_nodes || format::is_current(&config.data_dir)? {
        return Ok(());
    }
    let mut servers = SavedAddresses::load(&config.data_dir).servers;
    servers.extend(config.join.iter().flat_map(|join| join.servers.clone()));
    servers.sort();
    servers.dedup();
    for server in &servers {
        let check = async {
            for address in resolve(server).await.unwrap_or_default() {
                check_leader_version(address, me).await?;
            }
            Ok(())
        };
        let checked = tokio::time::timeout(GREETING_TIMEOUT, check).await;
        checked.unwrap_or(Ok(())).map_err(NodeError::Member)?;
    }
    Ok(())
}
