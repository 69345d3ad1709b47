//! Predicts whether a new instance can be scheduled, now or after an old one has stopped.

use std::cell::OnceCell;

use prism_spec::InstanceSpec;
use prism_state::{InstanceRecord, Node, State};
use prism_types::{NodeId, TimeMs};

use super::bound_node;
use super::strategy::accepts;

/// Number of pending sandboxes, or instances of one revision, that are checked as competitors.
const COMPETITORS_PER_GROUP: usize = 16;

/// Whether the scheduler would give the resources of `old` to another parent.
pub(super) fn is_contested(state: &State, old: &InstanceRecord) -> bool {
    let priority = |instance: &InstanceRecord| {
        let workload = instance.parent.workload().and_then(|id| state.workload(id));
        workload.map_or(0, |workload| workload.policy.priority)
    };
    let allowances = prism_state::AllowanceCheck::new(state);
    state
        .pending_groups()
        .flat_map(|group| group.take(COMPETITORS_PER_GROUP))
        .filter(|other| other.parent.workload() != old.parent.workload())
        .filter(|other| priority(other) >= priority(old))
        .filter(|other| allowances.instance_reason(other).is_none())
        .any(|other| {
            let (need, node) = (PlacementNeed::new(state, &other.spec), bound_node(other));
            !need.fits_now(node) && need.fits_without(node, old)
        })
}

/// Answers for one spec. `required` is the only node that the instance may use, if there is one.
pub(super) struct PlacementNeed<'a> {
    state: &'a State,
    spec: &'a InstanceSpec,
    /// Whether some node has enough free capacity.
    fits_anywhere: OnceCell<bool>,
}

impl<'a> PlacementNeed<'a> {
    pub(super) fn new(state: &'a State, spec: &'a InstanceSpec) -> Self {
        Self {
            state,
            spec,
            fits_anywhere: OnceCell::new(),
        }
    }

    pub(super) fn fits_now(&self, required: Option<NodeId>) -> bool {
        self.has_node(required) && self.fits_quota(None)
    }

    pub(super) fn fits_without(&self, required: Option<NodeId>, old: &InstanceRecord) -> bool {
        let node = old
            .node
            .filter(|id| required.is_none_or(|required| required == *id));
        let node = node.and_then(|id| self.state.node(id));
        let fits_in_place = node.is_some_and(|node| self.fits_node(node, Some(old)));
        (fits_in_place || self.has_node(required)) && self.fits_quota(Some(old))
    }

    pub(super) fn has_node(&self, required: Option<NodeId>) -> bool {
        let fits = |node: &Node| self.fits_node(node, None);
        match required {
            Some(id) => self.state.node(id).is_some_and(fits),
            None => *self
                .fits_anywhere
                .get_or_init(|| self.state.nodes().any(fits)),
        }
    }

    /// Whether a pool can supply a machine, and the quota allows the instance once `without` has stopped.
    pub(super) fn can_borrow(&self, without: Option<&InstanceRecord>, now: TimeMs) -> bool {
        self.state.can_borrow_for(self.spec, now) && self.fits_quota(without)
    }

    /// Like [`Self::can_borrow`], once idle machines are replaced and any backoff has passed.
    pub(super) fn can_borrow_eventually(&self) -> bool {
        let state = self.state;
        let has_spare_machine = state.pools_for(self.spec).any(|pool| {
            let machines = state.machines(&pool.spec.name);
            let nodes = machines.filter_map(|machine| state.node(machine.node?));
            let busy = nodes.filter(|node| !node.is_idle()).count();
            pool.pause.is_none() && busy < pool.spec.max as usize
        });
        has_spare_machine && self.fits_quota(None)
    }

    /// The node outside all pools that has the most free memory, if one more instance fits there.
    pub(super) fn own_node(&self) -> Option<NodeId> {
        let own = self
            .state
            .nodes()
            .filter(|node| node.record().pool.is_none());
        let fitting = own.filter(|node| self.fits_node(node, None));
        let best = fitting.max_by_key(|node| node.free().memory)?;
        self.fits_quota(None).then_some(best.record().id)
    }

    pub(super) fn exceeds_disk_quota(&self) -> bool {
        let name = &self.spec.namespace;
        let usage = self.state.usage(name);
        let namespace = self.state.namespace(name);
        namespace
            .is_some_and(|n| self.spec.resources.disk > n.quota.headroom(&usage).resources.disk)
    }

    fn fits_quota(&self, without: Option<&InstanceRecord>) -> bool {
        let name = &self.spec.namespace;
        let mut usage = self.state.usage(name);
        if let Some(old) = without.filter(|old| old.spec.namespace == *name) {
            usage.resources = usage.resources.minus(&old.spec.charged(), 1);
        }
        let namespace = self.state.namespace(name);
        namespace.is_none_or(|n| {
            self.spec
                .charged()
                .fits(&n.quota.headroom(&usage).resources)
        })
    }

    fn fits_node(&self, node: &Node, without: Option<&InstanceRecord>) -> bool {
        let spec = self.spec;
        let released = without.map(|old| old.spec.reserves()).unwrap_or_default();
        spec.reserves().fits(&node.free().plus(&released, 1))
            && spec.charged().fits(&node.record().capacity)
            && accepts(node, spec)
    }
}
