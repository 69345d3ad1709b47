//! The stored records of the usage ledger.

use std::fmt;
use std::sync::Arc;

use prism_types::metering::MeterReading;
use prism_types::{Name, NodeId, TimeMs, UserId};
use serde::{Deserialize, Serialize};

/// The user or token that work is charged to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UsageAccount {
    /// The work has no recorded owner.
    Unknown,
    /// All tokens with this name.
    Token(Arc<str>),
    /// A user of the identity provider.
    User(UserId),
}

impl fmt::Display for UsageAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("unknown"),
            Self::Token(name) => write!(f, "token:{name}"),
            Self::User(id) => write!(f, "user:{id}"),
        }
    }
}

/// A UTC date as `YYYYMMDD`. Day 0 stands for the whole month.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UsageDate(pub u32);

impl UsageDate {
    /// The day of a timestamp.
    pub fn of(time: TimeMs) -> Self {
        let (year, month, day) = time.utc_calendar_day();
        Self(u32::try_from(year * 10_000 + month * 100 + day).unwrap_or(u32::MAX))
    }

    /// The month of this date.
    #[must_use]
    pub fn month(self) -> Self {
        Self(self.0 / 100 * 100)
    }
}

impl fmt::Display for UsageDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}", self.0 / 10_000, self.0 / 100 % 100)?;
        match self.0 % 100 {
            0 => Ok(()),
            day => write!(f, "-{day:02}"),
        }
    }
}

/// The kind of work in a row of the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkKind {
    /// Tasks of jobs and sweeps.
    Task,
    /// Sandboxes.
    Sandbox,
    /// Workloads other than Docker containers and VMs.
    Workload,
    /// Docker workloads.
    Docker,
    /// VM and microVM workloads.
    Vm,
    /// The processes of agents.
    Agent,
}

impl WorkKind {
    /// The name in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Task => "task",
            Self::Sandbox => "sandbox",
            Self::Workload => "workload",
            Self::Docker => "docker",
            Self::Vm => "vm",
            Self::Agent => "agent",
        }
    }
}

/// Identifies a row of the ledger.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsageKey {
    /// The day, or the month once its days are merged.
    pub date: UsageDate,
    /// The namespace of the work.
    pub namespace: Name,
    /// The account of its owner.
    pub account: UsageAccount,
    /// The supplying node, or `None` once nodes are merged.
    pub node: Option<Name>,
    /// The kind of work.
    pub kind: WorkKind,
}

impl UsageKey {
    /// The row's store key, without a prefix.
    pub(crate) fn path(&self) -> String {
        format!(
            "{}/{}/{}/{}/{}",
            self.date.0,
            self.namespace,
            self.kind.as_str(),
            self.node.as_ref().map_or("", |node| node.as_str()),
            hex::encode(self.account.to_string()),
        )
    }
}

/// Resources multiplied by time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageAmount {
    /// CPU time in microseconds.
    pub cpu_us: u64,
    /// Used memory, in MiB times milliseconds.
    pub memory_mib_ms: u64,
    /// Reserved GPUs, in thousandths times milliseconds.
    pub milli_gpu_ms: u64,
}

impl UsageAmount {
    /// The saturating sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    pub(super) fn combine(self, other: Self, f: fn(u64, u64) -> u64) -> Self {
        Self {
            cpu_us: f(self.cpu_us, other.cpu_us),
            memory_mib_ms: f(self.memory_mib_ms, other.memory_mib_ms),
            milli_gpu_ms: f(self.milli_gpu_ms, other.milli_gpu_ms),
        }
    }

    pub(super) fn widen(self) -> [u128; 3] {
        [self.cpu_us, self.memory_mib_ms, self.milli_gpu_ms].map(u128::from)
    }

    pub(super) fn saturating(wide: [u128; 3]) -> Self {
        let [cpu_us, memory_mib_ms, milli_gpu_ms] =
            wide.map(|it| u64::try_from(it).unwrap_or(u64::MAX));
        Self {
            cpu_us,
            memory_mib_ms,
            milli_gpu_ms,
        }
    }
}

/// A run's high-water mark: the counters that are already in the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunMark {
    pub(super) reading: MeterReading,
    pub(super) at: TimeMs,
}

/// The properties of a run that determine its rows and its GPU time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunAttribution {
    pub namespace: Name,
    pub account: UsageAccount,
    pub kind: WorkKind,
    pub milli_gpu: u32,
    pub node: Option<NodeId>,
}

/// Attributes the readings that arrive after an instance or its owner was removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedInstance {
    pub(super) attribution: RunAttribution,
    pub(super) at: TimeMs,
}
