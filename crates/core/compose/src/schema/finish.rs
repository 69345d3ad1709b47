//! The schema's rules for a merged project: required keys, duplicates and omitted zero values.

use std::collections::BTreeMap;

use super::ValueShape::{self, *};
use super::{PROJECT, child_path};
use crate::budget::LoadState;
use crate::error::Result;
use crate::{ComposeNode, NodeValue, WarningKind};

pub(crate) fn finish(
    node: &mut ComposeNode,
    shape: ValueShape,
    path: &str,
    state: &mut LoadState,
) -> Result<()> {
    let resolved = shape.resolve(node);
    match (resolved, &mut node.value) {
        (Any, _) => {}
        (_, NodeValue::Null) if shape.layers().any(|layer| matches!(layer, Nullable(_))) => {}
        (_, NodeValue::Null) => return Err(resolved.mismatch(node, path)),
        (List(inner) | Unique(_, inner), NodeValue::List(items)) => {
            for (index, item) in items.iter_mut().enumerate() {
                finish(item, *inner, &format!("{path}[{index}]"), state)?;
            }
            if let Unique(identity, _) = resolved {
                deduplicate(items, identity, path, state);
            }
        }
        (_, NodeValue::Map(map)) => {
            if let Some((key, _)) = resolved
                .fields()
                .find(|(key, field)| matches!(field, Required(_)) && !map.contains_key(*key))
            {
                return Err(node
                    .location
                    .invalid(format!("{path} needs the key `{key}`")));
            }
            let entry = |key: &str| resolved.entry(key).unwrap_or(Any);
            for (key, value) in map.iter_mut() {
                finish(value, entry(key), &child_path(path, key), state)?;
            }
            if let Record(_) = resolved {
                map.retain(|key, value| !is_omitted(value, entry(key)));
            }
        }
        _ => {}
    }
    Ok(())
}

fn is_omitted(node: &ComposeNode, shape: ValueShape) -> bool {
    match shape.resolve(node) {
        _ if shape.layers().any(|layer| matches!(layer, Kept(_) | Any)) => false,
        Record(_) => node.is_null(),
        Size => node.text() == "0",
        Time => node.text() == "0s",
        _ => node.is_zero(),
    }
}

fn deduplicate(
    items: &mut Vec<ComposeNode>,
    identity: fn(&ComposeNode) -> String,
    path: &str,
    state: &mut LoadState,
) {
    let mut positions = BTreeMap::new();
    for item in std::mem::take(items) {
        let position = *positions.entry(identity(&item)).or_insert(items.len());
        let Some(earlier) = items.get_mut(position) else {
            items.push(item);
            continue;
        };
        if path.ends_with(".volumes") && *earlier != item {
            let message = format!(
                "this mount of {} replaces the one at {}",
                identity(&item),
                earlier.location
            );
            state.warn(WarningKind::MountReplaced, &item.location, message);
        }
        *earlier = item;
    }
}

/// Removes the `x-` keys below the top level, except `x-prism`.
pub(crate) fn remove_extensions(root: &mut ComposeNode) {
    fn remove(node: &mut ComposeNode, shape: ValueShape) {
        match shape.resolve(node) {
            Any => {}
            List(inner) | Unique(_, inner) => node
                .children_mut()
                .into_iter()
                .for_each(|item| remove(item, *inner)),
            shape => node.retain(|key, value| {
                remove(value, shape.entry(key).unwrap_or(Any));
                !matches!(shape, Record(_)) || !key.starts_with("x-") || key == "x-prism"
            }),
        }
    }
    for (key, value) in root.entries_mut() {
        remove(value, PROJECT.entry(key).unwrap_or(Any));
    }
}
