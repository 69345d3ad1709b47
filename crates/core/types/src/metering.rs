//! The resource counters that nodes report for the usage ledger.

use serde::{Deserialize, Serialize};

use crate::{InstanceId, Millis, RunReport, StopCause, TaskRef, TimeMs};

/// Identifies a run, whose counters start at zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MeteredRun {
    /// An attempt of a task.
    Task(TaskRef),
    /// A run of an instance.
    Instance {
        /// The instance.
        id: InstanceId,
        /// The start time, by the node's clock.
        started: TimeMs,
    },
    /// A run that the leader samples, because its worker is too old to report readings.
    Sampled {
        /// The instance.
        id: InstanceId,
        /// The start time in the instance's record, which may differ from the node's.
        started: TimeMs,
    },
}

/// A run's counters. They are cumulative, so a reading may be lost or repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeterReading {
    /// The run.
    pub run: MeteredRun,
    /// Time since the start.
    pub wall: Millis,
    /// CPU time in microseconds.
    pub cpu_us: u64,
    /// Memory in bytes: the current use, or the peak in a final reading.
    pub memory: u64,
    /// Whether the run has finished.
    pub is_final: bool,
}

impl MeterReading {
    /// The final reading of a run.
    pub fn at_exit(run: MeteredRun, report: &RunReport) -> Self {
        // The duration of a lost run may include the time that its node was down.
        let wall = if report.cause == StopCause::Lost {
            Millis(0)
        } else {
            report.wall
        };
        Self {
            run,
            wall,
            cpu_us: report.cpu_us,
            memory: report.memory_peak,
            is_final: true,
        }
    }
}
