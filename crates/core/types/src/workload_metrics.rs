//! The history of a workload's resource use and requests.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Histogram, Millis, TimeMs, WorkloadId};

/// The resolution of the history.
pub const METRICS_STEP: Millis = Millis(60_000);

/// Readings of a level, such as memory use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GaugeStats {
    count: u64,
    sum: u64,
    max: u64,
}

impl GaugeStats {
    /// One reading, or none.
    pub fn of(reading: Option<u64>) -> Self {
        reading.map_or_else(Self::default, |value| Self {
            count: 1,
            sum: value,
            max: value,
        })
    }

    /// The mean reading.
    pub fn mean(self) -> Option<u64> {
        self.sum.checked_div(self.count)
    }

    /// The highest reading.
    pub fn peak(self) -> Option<u64> {
        (self.count > 0).then_some(self.max)
    }

    fn merge(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.sum = self.sum.saturating_add(other.sum);
        self.max = self.max.max(other.max);
    }
}

/// The requests of a period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficStats {
    /// All requests, including failed ones.
    pub requests: u64,
    /// Requests that failed because of the service.
    pub errors: u64,
    /// Microseconds until the response's headers.
    pub latency_us: Histogram,
}

/// Requests that one proxy has counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficReport {
    /// Their destination.
    pub workload: WorkloadId,
    /// Time since the first of them. Unlike a timestamp, it does not depend on the node's clock.
    pub age: Millis,
    /// The counts.
    pub stats: TrafficStats,
}

/// The measurements of a period, summed over a workload's instances.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MetricSample {
    /// Start of the period.
    pub at: TimeMs,
    /// Microseconds of CPU time per second.
    pub cpu: GaugeStats,
    /// Bytes of memory.
    pub memory: GaugeStats,
    /// `None` if requests were not measured.
    pub traffic: Option<TrafficStats>,
}

impl MetricSample {
    /// Adds other measurements, and keeps the start time.
    pub fn merge(&mut self, other: &Self) {
        self.cpu.merge(other.cpu);
        self.memory.merge(other.memory);
        if let Some(added) = &other.traffic {
            let traffic = self.traffic.get_or_insert_default();
            traffic.requests = traffic.requests.saturating_add(added.requests);
            traffic.errors = traffic.errors.saturating_add(added.errors);
            traffic.latency_us.merge(&added.latency_us);
        }
    }

    fn completeness(&self) -> (Option<u64>, u64) {
        (
            self.traffic.as_ref().map(|it| it.requests),
            self.memory.count,
        )
    }
}

/// One sample for each minute that has measurements.
#[derive(Clone, Debug, Default)]
pub struct MetricSeries(BTreeMap<TimeMs, MetricSample>);

impl MetricSeries {
    /// Adds new measurements to their minute.
    pub fn add(&mut self, sample: &MetricSample) {
        let at = TimeMs(sample.at.0 - sample.at.0 % METRICS_STEP.0);
        let minute = self.0.entry(at).or_default();
        minute.at = at;
        minute.merge(sample);
    }

    /// Takes the minutes that are more complete in another server's copy of the same series.
    pub fn fill_from(&mut self, copy: &[MetricSample]) {
        for sample in copy {
            let own = self.0.get(&sample.at);
            if own.is_none_or(|own| own.completeness() < sample.completeness()) {
                self.0.insert(sample.at, sample.clone());
            }
        }
    }

    /// The samples, oldest first.
    pub fn into_samples(self) -> Vec<MetricSample> {
        self.0.into_values().collect()
    }
}
