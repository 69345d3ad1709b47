//! Compares a spec with the mounts kept at `stack down`, `workload rm` or the removal of a service.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{StackSpec, WorkloadSpec};
use prism_types::{Name, NodeId};

use super::DataEffect::{Abandon, Keep};
use super::mounts::DataMount;
use super::remount::{Finding, MountChange, shifted_for_all};
use super::update::{FROM_PER_NODE, TO_PER_NODE};
use super::{DataImpact, KeptMount};
use crate::{DataFormat, State, WorkloadRecord, replicas_after_apply, unmet_constraint};

impl KeptMount {
    /// The unmanaged data that `spec` still uses, and the data of the services that it leaves out.
    /// `removed` are the services that this apply deletes.
    pub(crate) fn after_apply(
        state: &State,
        spec: &StackSpec,
        removed: &[&WorkloadRecord],
    ) -> BTreeSet<Self> {
        let earlier = stored(state, &spec.namespace, &spec.name);
        let earlier = BTreeSet::from_iter(earlier.into_iter().cloned());
        let mut all = earlier.clone();
        if state.data_format() >= DataFormat::Volumes {
            for workload in removed {
                all.retain(|it| it.workload != workload.name);
                all.extend(Self::of_workload(state, workload, &earlier));
            }
        }
        let all = Vec::from_iter(&all);
        let next = Redeploy::of_stack(state, spec, &all);
        let is_needed = |kept: &Self| {
            let is_left_out = !next.changes.contains_key(&kept.workload);
            // The apply that brings this service back must still check its mounts.
            if spec.partial && is_left_out {
                return true;
            }
            // A running service is compared with its own spec. Unmanaged data that was kept at
            // `down` also needs its entry to find its node.
            let is_removed_now = removed.iter().any(|it| it.name == kept.workload);
            if (kept.is_managed || is_removed_now)
                && (!is_left_out || !next.exists(kept) || next.takes_over(kept))
            {
                return false;
            }
            next.check(kept)
                .is_none_or(|(effect, _)| effect == Keep && is_left_out)
        };
        all.iter()
            .copied()
            .filter(|it| is_needed(it))
            .cloned()
            .collect()
    }

    fn is_mounted_by(&self, service: &WorkloadSpec) -> bool {
        DataMount::all(&service.instance)
            .iter()
            .any(|it| it.source.identify(&service.name, self.slot).1 == self.source)
    }

    fn entry(&self, namespace: &Name, (effect, detail): Finding) -> DataImpact {
        let (kind, name) = self.mount().source.identify(&self.workload, self.slot);
        DataImpact::new(effect, kind, name, detail)
            .within(namespace)
            .on(Some(self.node))
            .used_by(format!("workload {}", self.workload))
    }
}

/// Whether the service's constraints and managed volumes allow a node.
fn can_run_on(state: &State, service: &WorkloadSpec, id: NodeId) -> bool {
    let attached = &service.instance.attached;
    let mut volume_nodes = attached
        .volumes
        .iter()
        .filter_map(|it| state.volume_node_for(it.managed.as_deref()?, &service.instance));
    volume_nodes.all(|node| node == id)
        && state
            .node(id)
            .is_some_and(|node| unmet_constraint(node.record(), attached).is_none())
}

/// The workloads that take the place of removed ones.
struct Redeploy<'a> {
    state: &'a State,
    namespace: &'a Name,
    services: Vec<&'a WorkloadSpec>,
    changes: BTreeMap<Name, MountChange<'a>>,
}

impl<'a> Redeploy<'a> {
    fn new(
        state: &'a State,
        namespace: &'a Name,
        services: Vec<&'a WorkloadSpec>,
        kept: &[&'a KeptMount],
    ) -> Self {
        let mut changes = BTreeMap::new();
        for &service in &services {
            let mut old = Vec::new();
            for &it in kept {
                if it.workload == service.name && !it.mount().is_among(&old) {
                    old.push(it.mount());
                }
            }
            changes.insert(
                service.name.clone(),
                MountChange::new(old, &service.instance),
            );
        }
        Self {
            state,
            namespace,
            services,
            changes,
        }
    }

    fn of_stack(state: &'a State, spec: &'a StackSpec, kept: &[&'a KeptMount]) -> Self {
        let services = spec.services.iter().map(|it| &it.workload).collect();
        Self::new(state, &spec.namespace, services, kept)
    }

    fn exists(&self, kept: &KeptMount) -> bool {
        match kept.volume_key(self.namespace) {
            Some(key) => self.state.volume(&key).is_some_and(|it| !it.is_lost()),
            None => self.state.node(kept.node).is_some(),
        }
    }

    fn check(&self, kept: &KeptMount) -> Option<Finding> {
        let mut users = self.services.clone();
        users.retain(|it| kept.is_mounted_by(it));
        if users.iter().any(|it| it.name == kept.workload) {
            users.retain(|it| it.name == kept.workload);
        }
        if !self.exists(kept) {
            return self.unreachable(kept, &users);
        }
        let unmounted = || (Keep, format!("it is no longer mounted as {}", kept.at));
        self.remounted(kept)
            .into_iter()
            .chain(self.shifted_by_new_users(kept))
            .chain(self.unreachable(kept, &users))
            .chain(users.first().and_then(|it| self.renumbered(kept, it)))
            .min_by_key(|(effect, _)| *effect)
            .or_else(|| users.is_empty().then(unmounted))
    }

    fn remounted(&self, kept: &KeptMount) -> Option<Finding> {
        let (change, mount) = (self.changes.get(&kept.workload)?, kept.mount());
        change.shifted(&mount).or_else(|| {
            let (effect, detail) = change.remounted(&mount, kept.was_declared)?;
            // The user may have moved a host directory in the meantime.
            Some((if kept.is_managed { effect } else { Keep }, detail))
        })
    }

    /// The services that write to the data, and did not before.
    fn new_users(&self, kept: &KeptMount) -> Vec<&'a WorkloadSpec> {
        let (mount, mut users) = (kept.mount(), self.services.clone());
        users.retain(|it| {
            let running = self.state.workload_named(self.namespace, &it.name);
            let running = running.and_then(|it| self.state.workload_spec(it.id));
            let change = self.changes.get(&it.name);
            mount.is_written_by(&it.instance)
                && running.is_none_or(|spec| !mount.is_written_by(spec))
                && change.is_none_or(|change| !change.had(mount.source))
        });
        users
    }

    /// Whether another service, such as a renamed one, starts to use the data at its old path.
    fn takes_over(&self, kept: &KeptMount) -> bool {
        let mut users = self.new_users(kept).into_iter();
        users.any(|it| kept.mount().is_among(&DataMount::all(&it.instance)))
    }

    /// Follows data to services that did not have it before, such as a renamed one.
    fn shifted_by_new_users(&self, kept: &KeptMount) -> Option<Finding> {
        let (mount, mut services) = (kept.mount(), self.services.iter());
        if services.any(|it| it.name == kept.workload && mount.is_written_by(&it.instance)) {
            return None;
        }
        shifted_for_all(&mount, &self.new_users(kept))
    }

    fn partly_hidden(&self, kept: &KeptMount) -> Option<Finding> {
        let change = self.changes.get(&kept.workload)?;
        change
            .partly_hidden(&kept.mount())
            .filter(|_| self.exists(kept))
    }

    fn unreachable(&self, kept: &KeptMount, users: &[&WorkloadSpec]) -> Option<Finding> {
        // A managed volume's own record reports its loss.
        if kept.is_managed
            || users.is_empty()
            || users.iter().any(|it| can_run_on(self.state, it, kept.node))
        {
            return None;
        }
        let cause = match self.state.node(kept.node) {
            Some(_) => "its constraints or volumes exclude that node".to_owned(),
            None => format!("node {} was removed", kept.node),
        };
        // The other replicas of a global service still have their own data.
        let stays_global = kept.per_node && users.iter().all(|it| it.policy.per_node);
        let detail = format!("the service starts without that data, because {cause}");
        Some((if stays_global { Keep } else { Abandon }, detail))
    }

    fn renumbered(&self, kept: &KeptMount, new: &WorkloadSpec) -> Option<Finding> {
        let is_per_slot = kept.mount().source.is_per_slot();
        if new.name != kept.workload || (kept.is_managed && !is_per_slot) {
            return None;
        }
        let node = self.state.node(kept.node)?.record();
        let is_dropped = is_per_slot && kept.slot >= replicas_after_apply(None, new);
        let detail = match (kept.per_node, new.policy.per_node) {
            (false, true) if is_per_slot && kept.slot != node.no.0 => TO_PER_NODE,
            (true, false) if is_dropped || self.state.nodes().nth(1).is_some() => FROM_PER_NODE,
            _ => return None,
        };
        Some((Abandon, detail.to_owned()))
    }
}

fn stored<'a>(state: &'a State, namespace: &Name, name: &Name) -> Vec<&'a KeptMount> {
    let stack = state
        .stack(namespace, name)
        .or_else(|| state.removed_stack(namespace, name));
    stack.into_iter().flat_map(|it| &it.volumes.kept).collect()
}

impl State {
    /// For each slot of a service, the node that had its host paths or offered volumes at `down`.
    pub fn kept_data_nodes(&self, service: &WorkloadSpec) -> BTreeMap<u32, NodeId> {
        let spec = &service.instance;
        let is_bound = spec.has_node_data() && !service.policy.per_node;
        let Some(member) = spec.service.stack.as_ref().filter(|_| is_bound) else {
            return BTreeMap::new();
        };
        let mut kept = stored(self, &spec.namespace, &member.stack);
        kept.retain(|it| {
            !it.is_managed
                && !it.per_node
                && it.is_mounted_by(service)
                && self.workload_named(&spec.namespace, &it.workload).is_none()
        });
        // A service without entries of its own may have been renamed.
        if kept.iter().any(|it| it.workload == service.name) {
            kept.retain(|it| it.workload == service.name);
        }
        kept.retain(|it| can_run_on(self, service, it.node));
        kept.iter().map(|it| (it.slot, it.node)).collect()
    }
}

/// The effects of applying a stack on the data that it kept at `down`, or of services that it removed.
pub(super) fn apply(state: &State, spec: &StackSpec) -> Vec<DataImpact> {
    let is_down = state.stack(&spec.namespace, &spec.name).is_none();
    let mut all = stored(state, &spec.namespace, &spec.name);
    all.retain(|it| {
        state
            .workload_named(&spec.namespace, &it.workload)
            .is_none()
    });
    let next = Redeploy::of_stack(state, spec, &all);
    let entry = |kept: &KeptMount| {
        let finding = next.check(kept).or_else(|| next.partly_hidden(kept))?;
        ((is_down && !spec.partial) || finding.0.is_loss())
            .then(|| kept.entry(&spec.namespace, finding))
    };
    all.iter().copied().filter_map(entry).collect()
}

/// The effects of reusing a removed workload's name. None needs consent, because the new workload
/// may be unrelated.
pub(super) fn recreate(state: &State, spec: &WorkloadSpec) -> Vec<DataImpact> {
    let namespace = &spec.instance.namespace;
    let Some(record) = state
        .kept_mounts
        .get(&(namespace.clone(), spec.name.clone()))
    else {
        return Vec::new();
    };
    let all = Vec::from_iter(&record.mounts);
    let next = Redeploy::new(state, namespace, vec![spec], &all);
    let mut nodes = state
        .nodes()
        .filter(|it| can_run_on(state, spec, it.record().id));
    let can_move = !spec.policy.per_node && nodes.nth(1).is_some();
    let entry = |kept: &KeptMount| {
        let detail = match next.check(kept).or_else(|| next.partly_hidden(kept)) {
            Some((_, detail)) => detail,
            None if can_move && !kept.is_managed && next.exists(kept) => {
                "the workload may start on another node without it; constrain it to that node"
                    .to_owned()
            }
            None => return None,
        };
        Some(kept.entry(namespace, (Keep, detail)))
    };
    record.mounts.iter().filter_map(entry).collect()
}
