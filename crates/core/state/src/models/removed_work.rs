//! Keeps the attribution of removed work until each of its nodes has shown that it has no meter of
//! that work. A node can be away for any time, so age alone never ends it.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Id, Millis, NodeId, TimeMs};

use super::record::MeterOwner;
use crate::decide::draft::ChangeBuilder;
use crate::ledger::compact::{ATTRIBUTION_RETENTION, BATCH_MAX};
use crate::{ModelChange, State};

/// How long removed work waits for a node that was removed from the cluster, and may join again.
const FORMER_NODE_WAIT: Millis = Millis(30 * Millis::DAY.0);

impl State {
    /// The removed work whose runs have had the time to stop, with the time since its removal.
    fn long_removed_work(&self, now: TimeMs) -> impl Iterator<Item = (Id, &MeterOwner, Millis)> {
        self.models.owners.iter().filter_map(move |(id, past)| {
            let age = now.since(past.removed.as_ref()?.0);
            (age > ATTRIBUTION_RETENTION).then_some((*id, past, age))
        })
    }

    /// The nodes whose meters [`crate::ModelCommand::ReleaseOwners`] needs.
    pub fn nodes_of_removed_model_work(&self, now: TimeMs) -> BTreeSet<NodeId> {
        let removed = self.long_removed_work(now);
        removed
            .flat_map(|(_, past, _)| past.nodes.iter().copied())
            .collect()
    }
}

pub(super) fn release(d: &mut ChangeBuilder<'_>, metered: &BTreeMap<NodeId, BTreeSet<Id>>) {
    let (state, now) = (d.state, d.now);
    let changes = state.long_removed_work(now).filter_map(|(id, past, age)| {
        let mut rest = past.clone();
        rest.nodes.retain(|node| match metered.get(node) {
            Some(owners) => owners.contains(&id),
            None => state.node(*node).is_some() || age <= FORMER_NODE_WAIT,
        });
        match rest.nodes.len() {
            0 => Some(ModelChange::Owner(id, None)),
            len if len < past.nodes.len() => Some(ModelChange::Owner(id, Some(Box::new(rest)))),
            _ => None,
        }
    });
    for change in changes.take(BATCH_MAX) {
        d.push(change);
    }
}
