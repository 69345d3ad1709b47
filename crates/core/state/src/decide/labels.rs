//! Labels that administrators give a member. They are kept with the member, and count above those that its node says of itself.

use prism_types::{Labels, NodeId, Reason, Rejection};

use super::draft::Draft;
use super::join::LABELS_MAX;
use crate::{Change, Reply, Subject};

/// Longest key or value, in bytes.
const TEXT_MAX: usize = 256;

pub(super) fn change(
    d: &mut Draft<'_>,
    id: NodeId,
    set: &Labels,
    remove: &[String],
) -> Result<Reply, Rejection> {
    let mut node = (*d.known_node(id)?.record).clone();
    let name = node.name.clone();
    let invalid = |why: String| Err(Rejection::new(Reason::Invalid, why));
    if set.is_empty() && remove.is_empty() {
        return Ok(Reply::Ok);
    }
    let Some(mut member) = d.state.members.get(&id).cloned() else {
        let why = format!(
            "node {name} is a server that others cannot join; start it with other --labels"
        );
        return Err(Rejection::new(Reason::WrongState, why));
    };
    let fits =
        |text: &str| text.len() <= TEXT_MAX && !text.contains(|c: char| c.is_control() || c == ',');
    if !set
        .iter()
        .all(|(key, value)| !key.is_empty() && !key.contains('=') && fits(key) && fits(value))
    {
        return invalid(format!(
            "a label is KEY=VALUE, each of at most {TEXT_MAX} bytes and without a comma"
        ));
    }
    if let Some(key) = set
        .keys()
        .find(|key| key.starts_with(prism_types::offer::PREFIX))
    {
        return invalid(format!("{key} is set by the node itself"));
    }
    for key in remove {
        let (was_given, had) = (member.labels.remove(key), node.labels.remove(key));
        if was_given.is_none() && had.is_some() {
            return invalid(format!(
                "node {name} has the label {key} from its own --labels; start it without that"
            ));
        }
    }
    member.labels.extend(set.clone());
    node.labels.extend(set.clone());
    if member.labels.len() > LABELS_MAX {
        return invalid(format!("a node is given at most {LABELS_MAX} labels"));
    }
    d.event(
        "node.labelled",
        Subject::Node(id),
        None,
        format!("node {name} has other labels"),
    );
    d.changes.push(Change::Member(member));
    d.put_node(node);
    Ok(Reply::Ok)
}
