//! Describes what the controller would do if a spec were applied now.

use std::collections::BTreeSet;

use prism_spec::{UpdateOrder, WorkloadSpec};
use prism_state::{InstanceRecord, State, WorkloadRecord, replicas_after_apply, wakes_on_request};
use prism_types::{InstanceId, InstanceRole, NodeId};

use super::capacity::PlacementNeed;
use super::dependencies::goal;
use super::strategy::{accepts, meets_constraints, share_image_volume, share_writable_mount};
use super::{UpdateStrategy, VolumeOverlap, revision_of, slot_of, was_interrupted};

/// The expected course of an apply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RolloutPreview {
    /// The number of replicas afterwards.
    pub replicas: u32,
    /// The number of replicas that would be created.
    pub start: u32,
    /// The unfinished replicas that would be replaced or removed.
    pub stop: Vec<InstanceId>,
    /// The steps in words, in order. Empty if no instance would change.
    pub steps: Vec<String>,
    /// Why no instance would be ready for a time.
    pub gap: Option<String>,
    /// Risks, and reasons why the rollout would wait or fail.
    pub warnings: Vec<String>,
}

struct PreviewBuilder<'a> {
    state: &'a State,
    spec: &'a WorkloadSpec,
    workload: Option<&'a WorkloadRecord>,
    strategy: UpdateStrategy<'a>,
    result: RolloutPreview,
}

/// Previews the apply of a spec whose inputs are resolved.
pub fn preview(state: &State, spec: &WorkloadSpec) -> RolloutPreview {
    let workload = state.workload_named(&spec.instance.namespace, &spec.name);
    let mut builder = PreviewBuilder {
        state,
        spec,
        workload,
        strategy: UpdateStrategy::new(&spec.policy, &spec.instance),
        result: RolloutPreview::default(),
    };
    builder.result.replicas = builder.replicas();
    match workload {
        Some(old) if spec.revision_id.is_some() && spec.revision_id == old.revision_id => {
            builder.result.replicas = state.desired_replicas(old);
            return builder.result;
        }
        Some(old) if old.stopped => {
            builder.warn("The workload is stopped; changes take effect when it starts.")
        }
        _ => builder.describe(),
    }
    builder.result
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl PreviewBuilder<'_> {
    fn replicas(&self) -> u32 {
        let spec = self.spec;
        if spec.policy.per_node {
            return self
                .state
                .nodes()
                .filter(|node| accepts(node, &spec.instance))
                .count() as u32;
        }
        let wakes = wakes_on_request(&spec.policy, &spec.instance)
            && self
                .workload
                .is_some_and(|w| self.reused_revision() != Some(w.revision));
        replicas_after_apply(self.workload.map(|w| w.replicas), spec).max(u32::from(wakes))
    }

    /// The existing revision that the apply would make the target.
    fn reused_revision(&self) -> Option<u64> {
        Some(
            self.state
                .matching_revision(self.workload?, self.spec)?
                .number,
        )
    }

    fn describe(&mut self) {
        let (state, spec, reused) = (self.state, self.spec, self.reused_revision());
        let (mut replaced, mut removed, mut kept) = (Vec::new(), Vec::new(), BTreeSet::new());
        let all = self
            .workload
            .into_iter()
            .flat_map(|w| state.instances_of(w.id));
        for instance in all
            .filter(|i| i.role == InstanceRole::Replica && !i.is_deleted() && !was_interrupted(i))
        {
            let has_slot = match instance.node.and_then(|id| state.node(id)) {
                _ if !spec.policy.per_node => slot_of(instance) < self.result.replicas,
                Some(node) if !meets_constraints(node, &spec.instance) => false,
                Some(node) if !accepts(node, &spec.instance) => continue,
                _ => true,
            };
            if has_slot && Some(revision_of(instance)) == reused {
                kept.insert(slot_of(instance));
            } else if !instance.state.is_final() {
                self.result.stop.push(instance.id);
                if has_slot {
                    replaced.push(instance);
                } else {
                    removed.push(instance);
                }
            }
        }
        self.result.start = self.result.replicas.saturating_sub(kept.len() as u32);
        if !removed.is_empty() {
            self.step(format!("Remove {}.", counted(removed.len(), "instance")));
        }
        self.describe_update(&replaced, reused.is_none());
        if spec.policy.per_node && self.result.replicas == 0 {
            self.warn("No node is eligible, so no instance would start.");
        }
    }

    fn describe_update(&mut self, olds: &[&InstanceRecord], is_new_revision: bool) {
        let (spec, strategy) = (self.spec, self.strategy);
        let stopping = || olds.iter().filter(|old| strategy.stops_first(&old.spec));
        let nodes: BTreeSet<NodeId> = stopping()
            .filter_map(|old| strategy.prefetch_node(self.state, old))
            .collect();
        if !nodes.is_empty() {
            self.step(format!(
                "Download the new revision to {}.",
                counted(nodes.len(), "node")
            ));
        }
        for dependency in spec
            .instance
            .service
            .depends_on
            .iter()
            .filter(|_| is_new_revision)
        {
            self.step(format!(
                "Wait for {} to {}.",
                dependency.workload,
                goal(dependency.condition)
            ));
        }
        let overlaps = |overlap| {
            olds.iter()
                .any(|old| strategy.overlap(&old.spec) == overlap)
        };
        let stops_all = overlaps(VolumeOverlap::AllSlots);
        if stops_all {
            self.step(format!("Stop {}.", counted(olds.len(), "old instance")));
            self.gap(match olds.iter().any(|old| share_writable_mount(&old.spec, &spec.instance)) {
                true => "Both revisions use a writable volume, so all old instances stop before a new one starts.",
                false => "A new volume takes over the old instances' files, so they stop before a new one starts.",
            });
        }
        if let Some(hook) = spec
            .policy
            .update
            .before
            .as_ref()
            .filter(|_| is_new_revision)
        {
            if !stops_all && overlaps(VolumeOverlap::SameSlot) {
                self.step("Stop the old instance whose volumes update.before uses.".to_owned());
            }
            self.step(format!("Run `{}` once.", hook.join(" ")));
        }
        let replaced = if stops_all { 0 } else { olds.len() };
        let added = (self.result.start as usize).saturating_sub(replaced);
        if added > 0 {
            self.step(format!("Start {}.", counted(added, "instance")));
        }
        let stops_first = stopping().next().is_some();
        if replaced > 0 {
            self.describe_order(replaced, stops_first);
        }
        self.check_capacity(olds, stops_first);
        let shares_volume = |old: &&InstanceRecord| {
            share_writable_mount(&old.spec, &spec.instance)
                || share_image_volume(&old.spec, &spec.instance)
        };
        if spec.policy.update.order == Some(UpdateOrder::StartFirst)
            && olds.iter().any(shares_volume)
        {
            self.warn(
                "With order: start-first, two revisions use one writable volume at the same time.",
            );
        }
    }

    fn describe_order(&mut self, count: usize, stops_first: bool) {
        let (batch, order) = if stops_first {
            (
                self.strategy.stop_limit(VolumeOverlap::None),
                "before its replacement starts",
            )
        } else {
            (
                self.spec.policy.update.max_surge as usize,
                "after its replacement is healthy",
            )
        };
        let batch = batch.min(count);
        self.step(format!(
            "Replace {}, {batch} at a time; each stops {order}.",
            counted(count, "instance")
        ));
        if stops_first && batch >= self.result.replicas as usize {
            self.gap("All old instances stop before their replacements start.");
        }
    }

    fn check_capacity(&mut self, olds: &[&InstanceRecord], stops_first: bool) {
        let (state, spec) = (self.state, self.spec);
        let need = PlacementNeed::new(state, &spec.instance);
        let required = |old: &InstanceRecord| {
            let shares_data = share_writable_mount(&old.spec, &spec.instance)
                || share_image_volume(&old.spec, &spec.instance);
            let node = old.node.and_then(|id| state.node(id));
            node.filter(|node| {
                (spec.policy.per_node || shares_data) && meets_constraints(node, &spec.instance)
            })
        };
        let required_id = |old: &InstanceRecord| required(old).map(|node| node.record().id);
        let ready = || olds.iter().copied().filter(|old| old.is_ready());
        let slots = self.result.replicas as usize;
        if let Some(node) = olds
            .iter()
            .copied()
            .filter_map(required)
            .find(|node| !node.is_schedulable())
        {
            self.warn(&format!(
                "The rollout would wait for node {}, which has the data but accepts no work.",
                node.record().name
            ));
        } else if !stops_first
            && ready().all(|old| required_id(old).is_none())
            && need.can_borrow_eventually()
        {
            if ready().next().is_some() && !need.fits_now(None) {
                self.warn("The rollout would wait for a new machine from a pool.");
            }
        } else if ready().any(|old| !need.fits_without(required_id(old), old)) {
            self.warn("The rollout would fail: a new instance does not fit even with the old one stopped.");
        } else if !stops_first && ready().any(|old| !need.fits_now(required_id(old))) {
            let limit = self.strategy.no_surge_limit(slots);
            self.warn(match limit {
                0 => "The rollout would fail: there is no capacity for one more instance. Set update.max_unavailable to 1 to stop an old one first.",
                _ => "There is no capacity for one more instance, so old instances would stop first.",
            });
            if limit >= slots && spec.policy.update.max_surge as usize >= slots {
                self.gap("There is no capacity to run old and new instances together.");
            }
        }
    }

    fn step(&mut self, text: String) {
        self.result.steps.push(text);
    }

    fn gap(&mut self, text: &str) {
        self.result.gap = Some(text.to_owned());
    }

    fn warn(&mut self, text: &str) {
        self.result.warnings.push(text.to_owned());
    }
}
