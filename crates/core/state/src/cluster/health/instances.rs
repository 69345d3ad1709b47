//! Each instance that is held between two states gives its reason.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Condition, ConditionKind, InstanceId, InstanceState, Millis, Name, NodeId};

use crate::{InstanceRecord, State};

const STALL_LIMIT: Millis = Millis(15 * 60_000);
/// A download or copy that takes longer than this is stalled too.
const LOADING_LIMIT: Millis = Millis(6 * 3_600_000);

/// An instance's time in one state without a reason.
#[derive(Clone, Copy, Debug)]
struct UnexplainedWait {
    state: InstanceState,
    since: Millis,
    /// When its node last reported that it was loading data.
    last_loading: Option<Millis>,
}

impl UnexplainedWait {
    fn is_overdue(&self, instance: &InstanceRecord, elapsed: Millis) -> bool {
        let grace = instance
            .spec
            .grace
            .filter(|_| self.state == InstanceState::Stopping);
        let start = self.last_loading.unwrap_or(self.since).0 + grace.map_or(0, |it| it.0);
        elapsed.0 >= start + STALL_LIMIT.0
    }
}

/// Finds the instances that have been starting or stopping for long without a reason. A pending
/// instance always has one, which the scheduler derives. `elapsed` is the time since this leader took over.
#[derive(Debug, Default)]
pub struct InstanceTracker {
    waits: BTreeMap<InstanceId, UnexplainedWait>,
}

impl InstanceTracker {
    /// The nodes to ask which of their instances are loading data, before the next check.
    pub fn nodes_to_ask(&self, state: &State, elapsed: Millis) -> BTreeSet<NodeId> {
        let overdue = self.waits.iter().filter_map(|(id, wait)| {
            let instance = state
                .instance(*id)
                .filter(|it| it.state == InstanceState::Starting)?;
            instance.node.filter(|_| wait.is_overdue(instance, elapsed))
        });
        overdue.collect()
    }

    /// Records that a node is downloading or copying an instance's data.
    pub fn record_loading(&mut self, id: InstanceId, elapsed: Millis) {
        if let Some(wait) = self.waits.get_mut(&id)
            && elapsed.0 < wait.since.0 + LOADING_LIMIT.0
        {
            wait.last_loading = Some(elapsed);
        }
    }

    /// Returns at most one condition for each namespace.
    pub fn check(&mut self, state: &State, elapsed: Millis) -> Vec<Condition> {
        let earlier = std::mem::take(&mut self.waits);
        let mut stalled = BTreeMap::<&Name, Vec<&InstanceRecord>>::new();
        for instance in state.instances().filter(|it| is_unexplained(it)) {
            let known = earlier
                .get(&instance.id)
                .filter(|it| it.state == instance.state);
            let wait = known.copied().unwrap_or(UnexplainedWait {
                state: instance.state,
                since: elapsed,
                last_loading: None,
            });
            self.waits.insert(instance.id, wait);
            if wait.is_overdue(instance, elapsed) {
                stalled
                    .entry(&instance.spec.namespace)
                    .or_default()
                    .push(instance);
            }
        }
        let condition = |(namespace, all): (&Name, Vec<&InstanceRecord>)| {
            let (id, state) = (all[0].id, all[0].state);
            let others = match all.len() - 1 {
                0 => String::new(),
                count => format!(" ({count} more are stalled too)"),
            };
            ConditionKind::InstanceStalled.of("instances").in_namespace(namespace).warning(format!(
                "instance {id} has been {state} for too long, and its node has given no reason{others}; run `prismctl explain {id}`"
            ))
        };
        stalled.into_iter().map(condition).collect()
    }
}

fn is_unexplained(instance: &InstanceRecord) -> bool {
    let is_held = match instance.state {
        InstanceState::Starting => instance.reason.is_none() && instance.message.is_empty(),
        // Its reason says why it stops, not why that takes long.
        InstanceState::Stopping => true,
        _ => false,
    };
    is_held && !instance.disconnected
}
