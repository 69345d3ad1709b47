//! Node labels set by administrators. They are stored with the member and override the node's own labels.

use prism_types::{Labels, NodeId, Reason, Rejection};

use super::join::LABELS_MAX;
use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, Reply, Subject};

/// Longest key or value, in bytes.
const TEXT_MAX: usize = 256;

pub(crate) fn change(
    d: &mut ChangeBuilder<'_>,
    id: NodeId,
    set: &Labels,
    remove: &[String],
) -> Result<Reply, Rejection> {
    let mut node = (*d.require_node(id)?.record).clone();
    let name = node.name.clone();
    let invalid = |why: String| Err(Rejection::new(Reason::Invalid, why));
    if set.is_empty() && remove.is_empty() {
        return Ok(Reply::Ok);
    }
    let Some(mut member) = d.state.members.get(&id).cloned() else {
        let why = format!(
            "node {name} is a standalone server; restart it with --labels to change its labels"
        );
        return Err(Rejection::new(Reason::WrongState, why));
    };
    let is_valid =
        |text: &str| text.len() <= TEXT_MAX && !text.contains(|c: char| c.is_control() || c == ',');
    if !set.iter().all(|(key, value)| {
        !key.is_empty() && !key.contains('=') && is_valid(key) && is_valid(value)
    }) {
        return invalid(format!(
            "a label must be KEY=VALUE, where each part has at most {TEXT_MAX} bytes and no comma"
        ));
    }
    if let Some(key) = set
        .keys()
        .find(|key| key.starts_with(prism_types::offer::legacy::PREFIX))
    {
        return invalid(format!("{key} is set by the node itself"));
    }
    let offered = node.offers.all_labels(&Labels::new());
    for key in remove {
        let (assigned, previous) = (member.labels.remove(key), node.labels.remove(key));
        if assigned.is_none() && (previous.is_some() || offered.contains_key(key)) {
            return invalid(format!(
                "node {name} sets the label {key} with its own --labels; restart it without that label"
            ));
        }
    }
    member.labels.extend(set.clone());
    node.labels.extend(set.clone());
    if member.labels.len() > LABELS_MAX {
        return invalid(format!(
            "a node can be assigned at most {LABELS_MAX} labels"
        ));
    }
    d.event(
        "node.labelled",
        Subject::Node(id),
        None,
        format!("labels of node {name} changed"),
    );
    d.push(ClusterChange::Member(member));
    d.put_node(node);
    Ok(Reply::Ok)
}
