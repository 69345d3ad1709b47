//! Each instance that is held between two states gives its reason.

use std::collections::BTreeMap;

use prism_types::{Condition, ConditionKind, InstanceId, InstanceState, Millis, Name};

use crate::{InstanceRecord, State};

/// Long enough to download a large image.
const STALL_MINUTES: u64 = 15;

/// Finds the instances that have been starting or stopping for long without a reason. A pending
/// instance always has one, which the scheduler derives.
#[derive(Debug, Default)]
pub struct InstanceTracker {
    /// The state of each instance without a reason, and since when this leader has seen it.
    unexplained: BTreeMap<InstanceId, (InstanceState, Millis)>,
}

impl InstanceTracker {
    /// Returns at most one condition for each namespace. `elapsed` is the time since this leader took over.
    pub fn check(&mut self, state: &State, elapsed: Millis) -> Vec<Condition> {
        let earlier = std::mem::take(&mut self.unexplained);
        let mut stalled = BTreeMap::<&Name, Vec<&InstanceRecord>>::new();
        for instance in state.instances().filter(|it| is_unexplained(it)) {
            let since = match earlier.get(&instance.id) {
                Some((before, since)) if *before == instance.state => *since,
                _ => elapsed,
            };
            self.unexplained
                .insert(instance.id, (instance.state, since));
            if elapsed.0 >= since.0 + STALL_MINUTES * 60_000 {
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
                "instance {id} has been {state} for over {STALL_MINUTES} minutes, and its node has given no reason{others}; run `prismctl explain {id}`"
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
