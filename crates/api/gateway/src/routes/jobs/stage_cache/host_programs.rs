//! Rules out earlier jobs that used the image `host` before its programs changed.

use std::collections::{BTreeMap, BTreeSet};

use prism_protocol::rpc;
use prism_spec::ImageRef;
use prism_state::State;
use prism_types::NodeId;

use super::earlier::EarlierJob;
use super::nodes;
use crate::app::App;

/// Returns the jobs whose nodes have installed nothing since the job was submitted. A node that is
/// gone rules out no job, because it cannot run the stage with other programs.
pub(super) async fn unchanged<'a, T>(
    app: &App,
    jobs: Vec<(&'a EarlierJob, T)>,
) -> Vec<(&'a EarlierJob, T)> {
    let hosts_of = |state: &State, job: &EarlierJob| match job.spec.image {
        ImageRef::Host => BTreeSet::from_iter(state.tasks(job.id, 0).filter_map(|it| it.node)),
        ImageRef::Named(_) => BTreeSet::new(),
    };
    let read = |state: &State| Vec::from_iter(jobs.iter().map(|(job, _)| hosts_of(state, job)));
    let hosts = app.control.read(read).await;
    let asked = BTreeSet::from_iter(hosts.iter().flatten().copied());
    let calls = Vec::from_iter(asked.into_iter().map(|id| changed_at(app, id)));
    let answers = futures::future::join_all(calls).await;
    let changed = BTreeMap::from_iter(answers.into_iter().flatten());
    let is_current = |job: &EarlierJob, hosts: &BTreeSet<NodeId>| {
        let mut times = hosts.iter().filter_map(|id| changed.get(id));
        times.all(|time| *time < job.id.0.unix_ms())
    };
    let checked = jobs.into_iter().zip(hosts);
    let current = checked.filter(|((job, _), hosts)| is_current(job, hosts));
    current.map(|(job, _)| job).collect()
}

/// The Unix time of a node's last change, in milliseconds. Without an answer, that is now.
async fn changed_at(app: &App, id: NodeId) -> Option<(NodeId, u64)> {
    app.await_node(id).await;
    let node = nodes::connected(app, id).await?;
    let age = nodes::call(&node, rpc::HostProgramsAge {}).await;
    let age = age.map_or(0, |age| age.0);
    Some((id, app.control.now().0.saturating_sub(age)))
}
