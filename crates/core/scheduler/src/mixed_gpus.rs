//! Counts the free GPUs of each kind on a node whose GPUs differ, for work with GPU constraints.
//!
//! The node chooses the devices. Work that accepts only one kind is counted from the state. For
//! other work, the node reports the devices that it chose, in [`GpuDevice::held`].

use prism_spec::PlacementRules;
use prism_state::{Node, State};
use prism_types::{GpuDevice, MilliGpu};

/// The work on one node that holds GPUs.
pub(crate) struct MixedGpus<'a> {
    devices: &'a [GpuDevice],
    holders: Vec<(&'a PlacementRules, MilliGpu)>,
    /// The GPUs that waiting work has claimed.
    pub claimed: Vec<&'a GpuDevice>,
}

impl<'a> MixedGpus<'a> {
    /// Returns `None` if the node's GPUs are alike, so that their number is all that matters.
    pub fn of(state: &'a State, node: &'a Node) -> Option<Box<Self>> {
        let record = node.record();
        if record.capacity.gpu.is_none() || !GpuDevice::are_mixed(&record.offers.gpu_devices) {
            return None;
        }
        let mut gpus = Self {
            devices: &record.offers.gpu_devices,
            holders: Vec::new(),
            claimed: Vec::new(),
        };
        for job in node.slots().keys().filter_map(|id| state.job(*id)) {
            gpus.take(
                &job.spec().attached.placement,
                job.granted_on(record.no).gpu,
            );
        }
        for instance in node.instances().iter().filter_map(|id| state.instance(*id)) {
            let spec = &instance.spec;
            gpus.take(&spec.attached.placement, spec.reserves().gpu);
        }
        Some(Box::new(gpus))
    }

    pub fn take(&mut self, rules: &'a PlacementRules, amount: MilliGpu) {
        if !amount.is_none() {
            self.holders.push((rules, amount));
        }
    }

    /// Whether the rules exclude some of the node's GPUs.
    pub fn restricts(&self, rules: &PlacementRules) -> bool {
        !self.devices.iter().all(|it| rules.accepts_gpu(it))
    }

    /// Whether all GPUs that `inner` accepts are also accepted by `outer`.
    pub fn is_within(&self, inner: &PlacementRules, outer: &PlacementRules) -> bool {
        let mut accepted = self.devices.iter().filter(|it| inner.accepts_gpu(it));
        accepted.all(|it| outer.accepts_gpu(it))
    }

    pub fn accepted_by(&self, rules: &PlacementRules) -> Vec<&'a GpuDevice> {
        let devices = self.devices.iter();
        devices.filter(|it| rules.accepts_gpu(it)).collect()
    }

    /// The most of `amount` that work with the rules `holder` can hold on GPUs that meet `rules`.
    pub fn held_of(
        &self,
        holder: &PlacementRules,
        rules: &PlacementRules,
        amount: MilliGpu,
    ) -> MilliGpu {
        if self.is_within(holder, rules) {
            return amount;
        }
        let devices = self.devices.iter();
        let shared = devices.filter(|it| holder.accepts_gpu(it) && rules.accepts_gpu(it));
        MilliGpu(shared.fold(0, |sum, it| it.held.0.saturating_add(sum))).min(amount)
    }

    /// The GPUs that meet the rules, free or not.
    pub fn total(&self, rules: &PlacementRules) -> MilliGpu {
        let accepted = self.devices.iter().filter(|it| rules.accepts_gpu(it));
        MilliGpu(accepted.map(|_| MilliGpu::ONE.0).sum())
    }

    /// The free GPUs that meet the rules.
    pub fn free(&self, rules: &PlacementRules) -> MilliGpu {
        let accepted = self.devices.iter().filter(|it| rules.accepts_gpu(it));
        let reported = accepted.fold(0_u32, |sum, it| sum.saturating_add(it.held.0));
        let (mut of_one_kind, mut of_several) = (0_u32, 0_u32);
        for (other, amount) in &self.holders {
            if self.is_within(other, rules) {
                let sum = match other.spans_gpu_kinds(self.devices) {
                    true => &mut of_several,
                    false => &mut of_one_kind,
                };
                *sum = sum.saturating_add(amount.0);
            }
        }
        // The node's report includes `of_several`, but only after a delay.
        let used = of_one_kind.saturating_add(reported.max(of_several));
        MilliGpu(self.total(rules).0.saturating_sub(used))
    }
}
