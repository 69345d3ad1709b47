//! The CPU, memory, disk and GPU that a task or sandbox requests.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Bytes, MilliCpu, MilliGpu};

/// What one task, sandbox or node has or asks for.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(remote = "Self", default, deny_unknown_fields)]
pub struct Resources {
    /// Processor time.
    pub cpu: MilliCpu,
    /// Memory, without swap.
    pub memory: Bytes,
    /// Disk for its own files; 0 means that its files live in (and count as) memory.
    pub disk: Bytes,
    /// GPUs, or a share of one.
    #[serde(skip_serializing_if = "MilliGpu::is_none")]
    pub gpu: MilliGpu,
}

impl Resources {
    /// Whether `self` fits into `room` in every dimension.
    pub fn fits(&self, room: &Self) -> bool {
        self.cpu <= room.cpu
            && self.memory <= room.memory
            && self.disk <= room.disk
            && self.gpu <= room.gpu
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

    /// How many times `self` fits into `room`, at most `limit`.
    pub fn times_in(&self, room: &Self, limit: u32) -> u32 {
        let each = |need: u64, have: u64| have.checked_div(need).unwrap_or(u64::MAX);
        let n = each(u64::from(self.cpu.0), u64::from(room.cpu.0))
            .min(each(self.memory.0, room.memory.0))
            .min(each(self.disk.0, room.disk.0))
            .min(each(self.gpu.0.into(), room.gpu.0.into()));
        u32::try_from(n).unwrap_or(u32::MAX).min(limit)
    }
}

/// Without names, the GPUs are the high half of the first number: what has none is written as it was before there were any.
impl Serialize for Resources {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            return Self::serialize(self, to);
        }
        (
            u64::from(self.gpu.0) << 32 | u64::from(self.cpu.0),
            self.memory,
            self.disk,
        )
            .serialize(to)
    }
}

impl<'de> Deserialize<'de> for Resources {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            return Self::deserialize(from);
        }
        let (both, memory, disk) = <(u64, Bytes, Bytes)>::deserialize(from)?;
        Ok(Self {
            cpu: MilliCpu(both as u32),
            memory,
            disk,
            gpu: MilliGpu((both >> 32) as u32),
        })
    }
}
