//! The rule that raises a job's memory limit after an out-of-memory kill.

use prism_types::Bytes;
use serde::{Deserialize, Serialize};

use crate::JobSpec;

/// The `retry_memory` field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemoryStep {
    /// The next limit, in percent of the current one.
    pub percent: u32,
    /// The highest limit.
    pub max: Bytes,
}

impl JobSpec {
    /// The `retry_memory` rule, while it can still raise the limit.
    pub fn memory_step(&self) -> Option<MemoryStep> {
        let step = self.attached.retry_memory;
        step.filter(|step| self.retries > 0 && step.max > self.resources.memory)
    }

    /// The memory limit after one step, in whole mebibytes unless it is the maximum.
    pub fn raised_memory(&self) -> Option<Bytes> {
        let step = self.memory_step()?;
        let bytes = u128::from(self.resources.memory.0) * u128::from(step.percent) / 100;
        let bytes = u64::try_from(bytes.next_multiple_of(1 << 20)).unwrap_or(u64::MAX);
        Some(Bytes(bytes).min(step.max))
    }
}
