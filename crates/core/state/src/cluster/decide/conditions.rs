//! Raises and clears conditions, with an event for each.

use prism_types::{Condition, ConditionKey};

use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, ConditionRecord, DataFormat, Reply, Subject};

pub(crate) fn update(
    d: &mut ChangeBuilder<'_>,
    set: &[Condition],
    clear: &[ConditionKey],
) -> Reply {
    let (state, now) = (d.state, d.now);
    if state.data_format() < DataFormat::Volumes {
        return Reply::Ok;
    }
    for new in set {
        let old = state.conditions.get(&new.key);
        if old.is_none_or(|old| old.condition.severity < new.severity) {
            let message = format!("{}: {}: {}", new.severity, new.key, new.message);
            event(d, "condition.raised", &new.key, message);
        }
        d.push(ClusterChange::Condition(Box::new(ConditionRecord {
            condition: new.clone(),
            since: old.map_or(now, |old| old.since),
        })));
    }
    for key in clear {
        if state.conditions.contains_key(key) {
            event(d, "condition.cleared", key, format!("resolved: {key}"));
            d.push(ClusterChange::ConditionRemoved(key.clone()));
        }
    }
    Reply::Ok
}

fn event(d: &mut ChangeBuilder<'_>, kind: &str, key: &ConditionKey, message: String) {
    match &key.namespace {
        Some(namespace) => d.event_in(namespace, kind, Subject::Cluster, message),
        None => d.event(kind, Subject::Cluster, None, message),
    }
}
