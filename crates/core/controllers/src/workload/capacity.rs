//! Finds the old instance whose node capacity or quota a pending instance needs.

use prism_spec::InstanceSpec;
use prism_state::{InstanceRecord, Node, State, instance_misfit};

/// Number of pending sandboxes, or instances of one revision, that are checked as competitors.
const COMPETITORS_PER_GROUP: usize = 16;

/// The first of `candidates` whose removal lets `pending` be placed. Returns `None` if `pending`
/// already fits, or if the scheduler would give the released resources to another parent.
pub(super) fn find_blocker<'a>(
    state: &State,
    pending: &InstanceRecord,
    candidates: &[&'a InstanceRecord],
) -> Option<&'a InstanceRecord> {
    let need = PlacementNeed::new(state, &pending.spec);
    if need.fits_now() {
        return None;
    }
    let old = candidates
        .iter()
        .copied()
        .find(|old| need.fits_without(old))?;
    let is_contested = state
        .pending_groups()
        .flat_map(|group| group.take(COMPETITORS_PER_GROUP))
        .take_while(|other| other.parent.workload() != pending.parent.workload())
        .map(|other| PlacementNeed::new(state, &other.spec))
        .any(|other| !other.fits_now() && other.fits_without(old));
    (!is_contested).then_some(old)
}

struct PlacementNeed<'a> {
    state: &'a State,
    spec: &'a InstanceSpec,
    /// Whether some node has enough free capacity.
    has_node: bool,
}

impl<'a> PlacementNeed<'a> {
    fn new(state: &'a State, spec: &'a InstanceSpec) -> Self {
        let has_node = state.nodes().any(|node| fits_node(node, spec, None));
        Self {
            state,
            spec,
            has_node,
        }
    }

    fn fits_now(&self) -> bool {
        self.has_node && self.fits_quota(None)
    }

    fn fits_without(&self, old: &InstanceRecord) -> bool {
        let node = old.node.and_then(|id| self.state.node(id));
        let has_node = self.has_node || node.is_some_and(|n| fits_node(n, self.spec, Some(old)));
        has_node && self.fits_quota(Some(old))
    }

    fn fits_quota(&self, without: Option<&InstanceRecord>) -> bool {
        let name = &self.spec.namespace;
        let mut usage = self.state.usage(name);
        if let Some(old) = without.filter(|old| old.spec.namespace == *name) {
            usage.resources = usage.resources.minus(&old.spec.resources, 1);
        }
        let namespace = self.state.namespace(name);
        namespace.is_none_or(|n| self.spec.resources.fits(&n.quota.room(&usage).resources))
    }
}

fn fits_node(node: &Node, spec: &InstanceSpec, without: Option<&InstanceRecord>) -> bool {
    let released = without.map(|old| old.spec.reserves()).unwrap_or_default();
    node.is_open()
        && spec.reserves().fits(&node.free().plus(&released, 1))
        && spec.resources.fits(&node.record().capacity)
        && instance_misfit(node.record(), spec).is_none()
}
