//! Keeps every node informed of the images and trees that a restart, rollback, schedule or agent may need.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prism_protocol::{DataCall, NodeRpc, RetainedInputs};
use prism_spec::ImageRef;
use prism_state::State;
use prism_types::{ConditionKind, Name, NodeId};

use crate::Control;

/// Changes within this time share one update.
const UPDATE_PAUSE: Duration = Duration::from_secs(1);
/// A repeated call pins trees that the node has fetched since, and removes expired images.
const REPEAT: Duration = Duration::from_secs(600);
const FIRST_RETRY: Duration = Duration::from_secs(2);

pub(crate) fn collect(state: &State) -> RetainedInputs {
    let mut inputs = RetainedInputs::default();
    for (_, revision) in state.retained_revisions() {
        inputs.add(&revision.spec);
    }
    for spec in state.agent_specs() {
        inputs.add(spec);
    }
    for spec in state.scheduled_specs() {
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
    loop {
        let inputs = control.read(collect).await;
        let is_new = shared.retained.borrow().as_deref() != Some(&inputs);
        if is_new {
            // Nodes may delete whatever is missing from the set of a deposed leader.
            match control.confirm().await {
                Ok(()) => _ = shared.retained.send_replace(Some(Arc::new(inputs))),
                Err(_) => shared.revisions_changed.notify_one(),
            }
        }
        tokio::time::sleep(UPDATE_PAUSE).await;
        shared.revisions_changed.notified().await;
    }
}

impl Control {
    /// Sends the set to a node for the rest of its session. Returns at once for an older node.
    pub(crate) async fn send_retained(&self, node: NodeId) {
        let session = self
            .sessions()
            .get(&node)
            .filter(|s| s.is_current())
            .map(|s| (Arc::clone(&s.link.service), !s.is_remote));
        let Some((service, is_local)) = session else {
            return;
        };
        let name = self
            .read(|s| s.node(node).map(|it| it.record().name.to_string()))
            .await;
        let condition = crate::conditions::ConditionGuard {
            set: self.conditions(),
            key: ConditionKind::FileReplication.of(&name.unwrap_or_else(|| node.to_string())),
        };
        let mut updates = self.shared.retained.subscribe();
        let (mut copied, mut retry) = (BTreeSet::new(), FIRST_RETRY);
        loop {
            let inputs = updates.borrow_and_update().clone();
            let mut is_complete = true;
            if let Some(inputs) = inputs {
                if is_local || self.read(|s| s.server(node).is_some()).await {
                    let result = copy_trees(node, &*service, &inputs, &mut copied).await;
                    condition.set.report(condition.key.clone(), &result);
                    is_complete = result.is_ok();
                }
                // Copying can take minutes, in which revisions may have been added.
                let latest = updates.borrow().clone().unwrap_or(inputs);
                if let Err(error) = service.call(DataCall::Retain((*latest).clone())).await {
                    tracing::debug!(%node, %error, "could not update a node's retained images and files");
                    is_complete = false;
                }
            }
            let pause = if is_complete { REPEAT } else { retry };
            retry = if is_complete {
                FIRST_RETRY
            } else {
                REPEAT.min(retry * 2)
            };
            let _elapsed = tokio::time::timeout(pause, updates.changed()).await;
        }
    }
}

/// Has a server fetch every tree, so that losing another loses none. Returns the last error.
async fn copy_trees(
    node: NodeId,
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
            Err(error) => {
                tracing::warn!(%node, %digest, %error, "a server could not copy a workload's files; retrying");
                result = Err(error);
            }
        }
    }
    result
}
