//! Schedules pending sandboxes, oldest first, on the best node with capacity.

use prism_spec::IsolationSpec;
use prism_state::State;
use prism_types::{InstanceId, NodeId, Resources};

use crate::Config;
use crate::pool::{Need, Pool, Slot};
use crate::quota::Quotas;

/// Things that found no room are remembered, so that a thousand alike cost one look.
const NO_ROOM_MAX: usize = 16;

pub(crate) fn plan(
    state: &State,
    pool: &mut Pool<'_>,
    quotas: &Quotas<'_>,
    config: &Config,
) -> Vec<(InstanceId, NodeId)> {
    let mut placed = Vec::new();
    let mut no_room: Vec<(Resources, &prism_spec::ImageRef)> = Vec::new();
    for sandbox in state.sandboxes_pending() {
        if placed.len() >= config.sandboxes_max as usize || no_room.len() >= NO_ROOM_MAX {
            break;
        }
        let spec = &sandbox.spec;
        let hopeless = |(r, image): &(Resources, &prism_spec::ImageRef)| {
            **image == spec.image && r.fits(&spec.resources)
        };
        if no_room.iter().any(hopeless) {
            continue;
        }
        let need = Need {
            resources: &spec.reserves(),
            limit: &spec.resources,
            image: &spec.image,
            isolation: IsolationSpec::Sandbox,
            single: false,
            attached: &spec.attached,
            is_staged: spec.needs_staging(),
            job: None,
            avoids_failing_nodes: None,
        };
        if !quotas.holds(&spec.namespace, &spec.resources) {
            let could_run = |slot: &Slot<'_>| need.fits_empty(slot.node, Some(&slot.view));
            if !quotas.is_kept_for_sandbox(&spec.namespace) && pool.slots.iter().any(could_run) {
                quotas.keep_for_sandbox(state, &spec.namespace, &spec.resources);
            }
            continue;
        }
        match pool.candidates(&need).first() {
            Some(best) => {
                let slot = &mut pool.slots[*best];
                slot.free = slot.free.minus(&spec.reserves(), 1);
                quotas.take_sandbox(&spec.namespace, &spec.resources);
                placed.push((sandbox.id, slot.node.record().id));
            }
            None => no_room.push((spec.resources, &spec.image)),
        }
    }
    placed
}
