//! Chooses the resource limits that a build request leaves open.

use prism_types::{Bytes, MilliCpu, Name, Resources};

use crate::{Node, Parent, State};

const GIB: u64 = 1 << 30;
const MEMORY_MAX: u64 = 8 * GIB;
/// With less than these, a step waits for capacity.
const MEMORY_MIN: u64 = 128 << 20;
const DISK_MIN: u64 = 1 << 20;
const CPU_MIN: u32 = 100;

impl State {
    /// The limits of a `RUN` step. Each zero in `requested` becomes a share of the capacity and
    /// quota that other work leaves. Other builds delay a step, but do not shrink it.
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
            let share = (free.memory.0 / 2)
                .clamp(GIB, MEMORY_MAX)
                .min(free.memory.0);
            limits.memory = whole_mib(share.min(allowed.memory.0).max(MEMORY_MIN));
        }
        // Without a size, the quota would not count the step's files.
        if limits.disk.0 == 0 && quota.disk.is_some() {
            limits.disk = whole_mib((free.disk.0.min(allowed.disk.0) / 2).max(DISK_MIN));
        }
        limits
    }
}

fn whole_mib(bytes: u64) -> Bytes {
    Bytes::mib(bytes >> 20)
}
