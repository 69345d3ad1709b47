//! Keeps every node informed of the images and trees that a restart, rollback, schedule, stage or agent may need.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prism_background::CallFailure;
use prism_protocol::{DataCall, NodeRpc, RetainedInputs};
use prism_spec::ImageRef;
use prism_state::State;
use prism_types::{Backoff, ConditionKind, Name, NodeId};

use crate::Control;

/// Changes within this time share one update.
const UPDATE_PAUSE: Duration = Duration::from_secs(1);
/// A repeated call pins trees that the node has fetched since, and removes expired images.
const REPEAT: Duration = Duration::from_secs(600);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), REPEAT);

/// The images and trees of retained revisions, agents, schedules and stages, which nodes must keep.
pub fn collect(state: &State) -> RetainedInputs {
    let mut inputs = RetainedInputs::default();
    for (_, revision) in state.retained_revisions() {
        inputs.add(&revision.spec);
    }
    for spec in state.agent_specs() {
        inputs.add(spec);
    }
    for (_, _, spec) in state.deferred_specs() {
        if let ImageRef::Named(reference) = &spec.image
            && spec.image.digest().is_some()
        {
            inputs.images.insert(reference.clone());
        }
        for tree in &spec.project.trees {
            inputs
                .trees
                .insert((spec.namespace.clone(), tree.sha256.clone()));
        }
    }
    inputs
}

/// Computes the set once for all sessions. Runs for as long as the leader does.
pub(crate) async fn publish(control: Control) {
    let shared = &control.shared;
    let mut runner = control
        .runner(ConditionKind::ClusterMaintenance.of("retained files"))
        .every(UPDATE_PAUSE);
    loop {
        let round = async {
            let inputs = control.read(collect).await;
            let is_new = shared.retained.borrow().as_deref() != Some(&inputs);
            if is_new {
                // Nodes may delete whatever is missing from the set of a deposed leader.
                match control.confirm().await {
                    Ok(()) => _ = shared.retained.send_replace(Some(Arc::new(inputs))),
                    Err(_) => shared.revisions_changed.notify_one(),
                }
            }
        };
        runner.round_infallible(round).await;
        runner.pause().await;
        shared.revisions_changed.notified().await;
    }
}

impl Control {
    /// Sends the set to a node for the rest of its session.
    pub(crate) async fn send_retained(&self, node: NodeId) {
        let session = self
            .sessions()
            .get(&node)
            .map(|s| (Arc::clone(&s.link.service), !s.is_remote));
        let Some((service, is_local)) = session else {
            return;
        };
        let name = self
            .read(|s| s.node(node).map(|it| it.record().name.to_string()))
            .await;
        let key = ConditionKind::FileReplication.of(&name.unwrap_or_else(|| node.to_string()));
        let mut runner = self
            .runner(key)
            .every(REPEAT)
            .with_backoff(BACKOFF)
            .late_after(crate::conditions::TRANSFER_TIME);
        let mut updates = self.shared.retained.subscribe();
        let mut copied = BTreeSet::new();
        loop {
            let inputs = updates.borrow_and_update().clone();
            let round = async {
                let Some(inputs) = inputs else { return Ok(()) };
                let mut result = Ok(());
                if is_local || self.read(|s| s.server(node).is_some()).await {
                    result = copy_trees(&*service, &inputs, &mut copied).await;
                }
                // Copying can take minutes, in which revisions may have been added.
                let latest = updates.borrow().clone().unwrap_or(inputs);
                let retained = service.call(DataCall::Retain((*latest).clone())).await;
                result.and(retained).map(drop).map_err(CallFailure::later)
            };
            runner.round(round).await;
            let _elapsed = tokio::time::timeout(runner.delay(), updates.changed()).await;
        }
    }
}

/// Has a server fetch every tree, so that losing another loses none. Returns the last error.
async fn copy_trees(
    server: &dyn NodeRpc,
    inputs: &RetainedInputs,
    copied: &mut BTreeSet<(Name, String)>,
) -> Result<(), prism_protocol::NodeError> {
    let mut result = Ok(());
    copied.retain(|tree| inputs.trees.contains(tree));
    for (namespace, digest) in &inputs.trees - &*copied {
        let call = DataCall::Hold(namespace.clone(), vec![digest.clone()], None);
        match server.call(call).await {
            Ok(_) => _ = copied.insert((namespace, digest)),
            Err(error) => result = Err(error),
        }
    }
    result
}
