//! Checks that every problem of the cluster either heals or is named by a condition.

mod problems;

use anyhow::{Result, ensure};
use prism_api::{ConditionView, routes};
use prism_types::ConditionKind;

use crate::cluster_client::ClusterClient;
use crate::operator::eventually;
use crate::site::{StoreBackend, TestCluster};
pub use problems::{ClusterView, UnhealedProblem};

fn conditions(client: &ClusterClient) -> Result<Vec<ConditionView>> {
    let info = client.call(routes::ClusterGet)?;
    Ok(info.conditions.unwrap_or_default())
}

/// The servers' logs. With etcd, servers have none.
fn observe_servers(site: &TestCluster, client: &ClusterClient) -> Result<ClusterView> {
    let servers = match site.backend() {
        StoreBackend::Raft => client.peers()?,
        StoreBackend::Etcd => Vec::new(),
    };
    Ok(ClusterView {
        servers,
        ..ClusterView::default()
    })
}

/// Fails unless every server is a voter with the whole log.
pub(crate) fn require_healed_servers(site: &TestCluster) -> Result<()> {
    let client = ClusterClient::new(&site.access)?;
    let problems = observe_servers(site, &client)?.problems();
    ensure!(problems.is_empty(), "{problems:?}");
    Ok(())
}

/// Waits until a condition names every problem that remains.
pub(crate) fn wait_until_explained(site: &TestCluster) -> Result<()> {
    let client = ClusterClient::new(&site.access)?;
    eventually("each problem to heal or to raise a condition", || {
        let nodes = client.nodes()?;
        let view = ClusterView {
            unresponsive_nodes: nodes.offline + nodes.suspect,
            volumes: client.list(routes::VolumeList)?,
            backups: client.list(routes::BackupList)?,
            repositories: client.list(routes::RepositoryList)?,
            ..observe_servers(site, &client)?
        };
        let (mut problems, raised) = (view.problems(), conditions(&client)?);
        problems.retain(|problem| !problem.is_named_by(&raised));
        ensure!(problems.is_empty(), "{problems:?}; conditions: {raised:?}");
        Ok(())
    })
}

/// Waits for a condition of one of these kinds about `subject`.
pub(crate) fn wait_for_condition(
    site: &TestCluster,
    kinds: &[ConditionKind],
    subject: &str,
) -> Result<()> {
    let client = ClusterClient::new(&site.access)?;
    eventually(&format!("one of {kinds:?} about {subject}"), || {
        let raised = conditions(&client)?;
        let is_named =
            |kind: &ConditionKind| UnhealedProblem::new(*kind, subject).is_named_by(&raised);
        ensure!(kinds.iter().any(is_named), "conditions: {raised:?}");
        Ok(())
    })
}

/// Waits until there is no condition.
pub(crate) fn wait_until_clear(site: &TestCluster) -> Result<()> {
    let client = ClusterClient::new(&site.access)?;
    eventually("all conditions to clear", || {
        let raised = conditions(&client)?;
        ensure!(raised.is_empty(), "{raised:?}");
        Ok(())
    })
}
