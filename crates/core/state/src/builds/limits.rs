//! Chooses the resource limits and the reservation that a build request leaves open.

use prism_spec::InstanceSpec;
use prism_types::{Bytes, MilliCpu, Name, Resources};

use crate::{Node, Parent, State};

const GIB: u64 = 1 << 30;
const MEMORY_MAX: u64 = 8 * GIB;
/// A step is short, and the kernel kills it first, so it reserves far less than it may use.
const MEMORY_RESERVED: Bytes = Bytes::mib(64);
/// The expected use of a step that has not reserved its limit.
const MEMORY_TYPICAL: u64 = GIB;
/// With less than these, a step waits for capacity.
const MEMORY_MIN: u64 = 128 << 20;
const DISK_MIN: u64 = 1 << 20;
const CPU_MIN: u32 = 100;

impl State {
    /// The limits of a `RUN` step. Each zero in `requested` becomes a share of the node and of
    /// the quota that other work leaves. Other builds delay a step, but do not shrink it.
    pub fn build_step_limits(
        &self,
        namespace: &Name,
        node: &Node,
        requested: Resources,
    ) -> Resources {
        let (mut free, mut usage) = (node.free(), self.usage(namespace));
        for step in self
            .instances_on(node)
            .filter(|it| matches!(it.parent, Parent::Build { .. }))
        {
            free = free.plus(&step.spec.reserves(), 1);
            if step.spec.namespace == *namespace {
                usage.resources = usage.resources.minus(&step.spec.charged(), 1);
            }
        }
        let quota = self
            .namespace(namespace)
            .map(|it| it.quota)
            .unwrap_or_default();
        let allowed = quota.headroom(&usage).resources;
        let mut limits = requested;
        if limits.cpu.0 == 0 {
            limits.cpu = MilliCpu(node.record.capacity.cpu.0.min(allowed.cpu.0).max(CPU_MIN));
        }
        if limits.memory.0 == 0 {
            // Reservations do not count, because idle work uses little of them.
            let capacity = node.record.capacity.memory.0;
            let share = (capacity / 4 * 3).clamp(GIB, MEMORY_MAX).min(capacity);
            limits.memory = whole_mib(share.min(allowed.memory.0).max(MEMORY_MIN));
        }
        // Without a size, the quota would not count the step's files.
        if limits.disk.0 == 0 && quota.disk.is_some() {
            limits.disk = whole_mib((free.disk.0.min(allowed.disk.0) / 2).max(DISK_MIN));
        }
        limits
    }

    /// Whether a step would compete with other builds for memory that none of them has reserved.
    pub(super) fn has_too_many_builds(&self, node: &Node, step: &InstanceSpec) -> bool {
        let is_overcommitted = |spec: &InstanceSpec| spec.reserves().memory < spec.resources.memory;
        let expected = |spec: &InstanceSpec| match is_overcommitted(spec) {
            true => spec.resources.memory.0.min(MEMORY_TYPICAL),
            false => spec.resources.memory.0,
        };
        let others: u64 = self
            .instances_on(node)
            .filter(|it| matches!(it.parent, Parent::Build { .. }) && !it.state.is_final())
            .map(|it| expected(&it.spec))
            .sum();
        is_overcommitted(step)
            && others > 0
            && others + expected(step) > node.record.capacity.memory.0
    }
}

impl Node {
    /// The memory that a `RUN` step reserves here if its build states none. It is always available.
    pub fn build_step_reservation(&self) -> Bytes {
        MEMORY_RESERVED.min(self.free().memory)
    }
}

fn whole_mib(bytes: u64) -> Bytes {
    Bytes::mib(bytes >> 20)
}
