//! The CPU, memory, disk and GPU that a task or sandbox requests.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Bytes, MilliCpu, MilliGpu};

/// The resources that a task or sandbox requests, or that a node offers.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(remote = "Self", default, deny_unknown_fields)]
pub struct Resources {
    /// CPU in millicores.
    pub cpu: MilliCpu,
    /// Memory, without swap.
    pub memory: Bytes,
    /// Disk space for the work's own files. With 0, files are stored in memory and count against `memory`.
    pub disk: Bytes,
    /// GPUs, or a share of one.
    #[serde(skip_serializing_if = "MilliGpu::is_none")]
    pub gpu: MilliGpu,
}

impl Resources {
    /// Whether `self` fits into `capacity` in every dimension.
    pub fn fits(&self, capacity: &Self) -> bool {
        self.cpu <= capacity.cpu
            && self.memory <= capacity.memory
            && self.disk <= capacity.disk
            && self.gpu <= capacity.gpu
    }

    /// `self + other * n`, saturating.
    #[must_use]
    pub fn plus(&self, other: &Self, n: u32) -> Self {
        Self {
            gpu: MilliGpu(self.gpu.0.saturating_add(other.gpu.0.saturating_mul(n))),
            cpu: MilliCpu(self.cpu.0.saturating_add(other.cpu.0.saturating_mul(n))),
            memory: Bytes(
                self.memory
                    .0
                    .saturating_add(other.memory.0.saturating_mul(u64::from(n))),
            ),
            disk: Bytes(
                self.disk
                    .0
                    .saturating_add(other.disk.0.saturating_mul(u64::from(n))),
            ),
        }
    }

    /// `self - other * n`, never below zero.
    #[must_use]
    pub fn minus(&self, other: &Self, n: u32) -> Self {
        Self {
            gpu: MilliGpu(self.gpu.0.saturating_sub(other.gpu.0.saturating_mul(n))),
            cpu: MilliCpu(self.cpu.0.saturating_sub(other.cpu.0.saturating_mul(n))),
            memory: Bytes(
                self.memory
                    .0
                    .saturating_sub(other.memory.0.saturating_mul(u64::from(n))),
            ),
            disk: Bytes(
                self.disk
                    .0
                    .saturating_sub(other.disk.0.saturating_mul(u64::from(n))),
            ),
        }
    }

    /// How many times `self` fits into `capacity`, at most `limit`.
    pub fn times_in(&self, capacity: &Self, limit: u32) -> u32 {
        let quotient = |need: u64, have: u64| have.checked_div(need).unwrap_or(u64::MAX);
        let n = quotient(u64::from(self.cpu.0), u64::from(capacity.cpu.0))
            .min(quotient(self.memory.0, capacity.memory.0))
            .min(quotient(self.disk.0, capacity.disk.0))
            .min(quotient(self.gpu.0.into(), capacity.gpu.0.into()));
        u32::try_from(n).unwrap_or(u32::MAX).min(limit)
    }
}

/// The positional encoding packs GPUs into the high half of the CPU field, so values without GPUs
/// keep their original encoding.
impl Serialize for Resources {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return Self::serialize(self, serializer);
        }
        (
            u64::from(self.gpu.0) << 32 | u64::from(self.cpu.0),
            self.memory,
            self.disk,
        )
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Resources {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Self::deserialize(deserializer);
        }
        let (gpu_and_cpu, memory, disk) = <(u64, Bytes, Bytes)>::deserialize(deserializer)?;
        Ok(Self {
            cpu: MilliCpu(gpu_and_cpu as u32),
            memory,
            disk,
            gpu: MilliGpu((gpu_and_cpu >> 32) as u32),
        })
    }
}
