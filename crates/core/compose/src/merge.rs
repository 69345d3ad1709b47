//! Merging of normalised trees. Lists are appended here; the schema removes duplicates later.

use crate::budget::LoadState;
use crate::error::Result;
use crate::node::MergeTag;
use crate::schema::ValueShape;
use crate::{ComposeNode, NodeValue, WarningKind};

/// Merges `later` into `base`. Tags stay, so that those in a service with `extends` also apply to
/// earlier files.
pub(crate) fn merge(
    base: &mut ComposeNode,
    mut later: ComposeNode,
    shape: ValueShape,
    state: &mut LoadState,
) -> Result<()> {
    if later.tag.is_some()
        || base.tag == Some(MergeTag::Reset)
        || shape
            .layers()
            .any(|layer| matches!(layer, ValueShape::Replaced(_)))
    {
        *base = later;
        return Ok(());
    }
    let shape = shape.resolve(&later);
    match (&mut base.value, &mut later.value) {
        (_, NodeValue::Null) => {}
        (NodeValue::List(items), NodeValue::List(more)) => items.append(more),
        (NodeValue::Map(map), NodeValue::Map(more)) => {
            for (key, mut value) in std::mem::take(more) {
                let Some(earlier) = map.get_mut(&key) else {
                    map.insert(key, value);
                    continue;
                };
                if matches!(shape, ValueShape::Record(_)) && value.tag.is_none() {
                    apply_special_rule(&key, earlier, &mut value, state)?;
                }
                merge(
                    earlier,
                    value,
                    shape.entry(&key).unwrap_or(ValueShape::Any),
                    state,
                )?;
            }
        }
        _ => *base = later,
    }
    Ok(())
}

fn apply_special_rule(
    key: &str,
    base: &mut ComposeNode,
    later: &mut ComposeNode,
    state: &mut LoadState,
) -> Result<()> {
    match key {
        "logging"
            if base.has("driver")
                && later.has("driver")
                && base.get("driver") != later.get("driver") =>
        {
            base.remove("options");
        }
        "ports"
            if !base.is_zero() && !later.is_zero() && !later.items().starts_with(base.items()) =>
        {
            let message = format!(
                "these ports are added to those at {}; write `ports: !override` to replace them",
                base.location
            );
            state.warn(WarningKind::PortsAppended, &later.location, message);
        }
        // The later `ipam.config` decides which pools exist; each inherits from the same subnet.
        "config" if !later.items().is_empty() => {
            let earlier = std::mem::take(base);
            let pools: std::collections::BTreeMap<_, _> = earlier
                .items()
                .iter()
                .map(|pool| (pool.str_of("subnet"), pool))
                .collect();
            for pool in later.children_mut() {
                if let Some(&same) = pools.get(&pool.str_of("subnet")) {
                    let inherited = state.copy(same, &pool.location)?;
                    let own = std::mem::replace(pool, inherited);
                    merge(pool, own, ValueShape::Any, state)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Removes the entries marked `!reset`, and all tags.
pub(crate) fn clear_tags(node: &mut ComposeNode) {
    node.tag = None;
    node.retain(|_, value| value.tag != Some(MergeTag::Reset));
    node.children_mut().into_iter().for_each(clear_tags);
}
