//! Schedules pending instances on the best node with capacity: sandboxes first, then workloads.

use prism_spec::InstanceSpec;
use prism_state::State;
use prism_types::{InstanceId, NodeId};

use crate::Config;
use crate::pool::{PlacementNeeds, Pool};
use crate::quota::Quotas;

/// Maximum number of specs that a round remembers as fitting nowhere.
const NO_ROOM_MAX: usize = 16;

pub(crate) fn plan(
    state: &State,
    pool: &mut Pool<'_>,
    quotas: &Quotas<'_>,
    config: &Config,
) -> Vec<(InstanceId, NodeId)> {
    let mut placed = Vec::new();
    let mut no_room = Vec::new();
    for group in state.pending_groups() {
        for instance in group {
            if placed.len() >= config.instances_max as usize {
                return placed;
            }
            match place(state, pool, quotas, &instance.spec, &mut no_room) {
                Some(node) => placed.push((instance.id, node)),
                // Sandboxes differ, so the next one may fit. The limit keeps the round short.
                None if instance.is_sandbox() && no_room.len() < NO_ROOM_MAX => {}
                // The remaining instances of a revision have the same spec.
                None => break,
            }
        }
    }
    placed
}

fn place<'a>(
    state: &State,
    pool: &mut Pool<'_>,
    quotas: &Quotas<'_>,
    spec: &'a InstanceSpec,
    no_room: &mut Vec<&'a InstanceSpec>,
) -> Option<NodeId> {
    if no_room.iter().any(|failed| needs_at_least(spec, failed)) {
        return None;
    }
    let need = PlacementNeeds::of_instance(spec);
    if !quotas.holds(&spec.namespace, &spec.resources) {
        if !quotas.is_kept_for_instance(&spec.namespace) && pool.could_run(&need) {
            quotas.keep_for_instance(state, &spec.namespace, &spec.resources);
        }
        return None;
    }
    let Some(best) = pool.candidates(&need).first().copied() else {
        if no_room.len() < NO_ROOM_MAX {
            no_room.push(spec);
        }
        return None;
    };
    let slot = &mut pool.slots[best];
    slot.free = slot.free.minus(&spec.reserves(), 1);
    quotas.take_instance(&spec.namespace, &spec.resources);
    Some(slot.node.record().id)
}

/// Whether every node that refuses `other` also refuses `spec`.
fn needs_at_least(spec: &InstanceSpec, other: &InstanceSpec) -> bool {
    let (own, others) = (&spec.attached, &other.attached);
    other.resources.fits(&spec.resources)
        && other.requests.fits(&spec.requests)
        && other.kind.name() == spec.kind.name()
        && other.image() == spec.image()
        && (spec.needs_staging() || !other.needs_staging())
        && (others.paths.is_empty() || !own.paths.is_empty())
        && others.volumes.iter().all(|v| own.volumes.contains(v))
        && others.devices.iter().all(|d| own.devices.contains(d))
}
