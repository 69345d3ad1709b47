//! A time series with a fixed interval and a bounded length.

use std::collections::BTreeMap;

use prism_state::Visibility;
use prism_types::{Millis, Name, TimeMs};

use super::{ResourceSamples, TaskActivity};

/// The cluster's activity in one interval.
#[derive(Clone, Debug)]
pub struct ActivityInterval {
    /// Start of the observed part of the interval.
    pub start: TimeMs,
    /// Length of the observed part. The first and last intervals may be incomplete.
    pub length: Millis,
    /// Resources of the whole cluster.
    pub resources: ResourceSamples,
    /// Tasks in the selected namespaces.
    pub tasks: TaskActivity,
}

#[derive(Default)]
pub(super) struct Bucket {
    pub(super) resources: ResourceSamples,
    pub(super) tasks: BTreeMap<Name, TaskActivity>,
}

pub(super) struct TimeSeries {
    step: Millis,
    pub(super) window: Millis,
    /// By start time.
    buckets: BTreeMap<u64, Bucket>,
}

impl TimeSeries {
    pub(super) fn new(step: Millis, window: Millis) -> Self {
        Self {
            step,
            window,
            buckets: BTreeMap::new(),
        }
    }

    /// Returns the current bucket. Creating one drops those that have left the window.
    pub(super) fn bucket(&mut self, now: TimeMs) -> &mut Bucket {
        let start = now.0 - now.0 % self.step.0;
        if !self.buckets.contains_key(&start) {
            self.buckets = self.buckets.split_off(&start.saturating_sub(self.window.0));
        }
        self.buckets.entry(start).or_default()
    }

    pub(super) fn remove_namespace(&mut self, namespace: &Name) {
        for bucket in self.buckets.values_mut() {
            bucket.tasks.remove(namespace);
        }
    }

    /// Returns the intervals, oldest first, given that recording began at `since`.
    pub(super) fn read(
        &self,
        since: TimeMs,
        now: TimeMs,
        visibility: &Visibility,
    ) -> Vec<ActivityInterval> {
        let mut intervals = Vec::with_capacity(self.buckets.len());
        for (&start, bucket) in &self.buckets {
            let mut tasks = TaskActivity::default();
            for (namespace, activity) in &bucket.tasks {
                if visibility.looks_in(namespace) {
                    tasks.merge(activity);
                }
            }
            let end = TimeMs(start).after(self.step).min(now);
            let start = TimeMs(start).max(since);
            intervals.push(ActivityInterval {
                start,
                length: end.since(start),
                resources: bucket.resources,
                tasks,
            });
        }
        intervals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Completes one task in the namespace `team` at each of the times.
    fn series(times: std::ops::Range<u64>) -> TimeSeries {
        let mut series = TimeSeries::new(Millis(10), Millis(30));
        for time in times {
            let tasks = &mut series.bucket(TimeMs(time)).tasks;
            tasks.entry("team".parse().unwrap()).or_default().completed += 1;
        }
        series
    }

    fn rows(series: &TimeSeries, since: u64, now: u64) -> Vec<(u64, u64, u64)> {
        let intervals = series.read(TimeMs(since), TimeMs(now), &Visibility::everything());
        intervals
            .iter()
            .map(|i| (i.start.0, i.length.0, i.tasks.completed))
            .collect()
    }

    #[test]
    fn intervals_outside_the_window_are_dropped() {
        assert_eq!(
            rows(&series(0..95), 0, 95),
            [(60, 10, 10), (70, 10, 10), (80, 10, 10), (90, 5, 5)]
        );
    }

    #[test]
    fn the_first_interval_starts_when_recording_began() {
        assert_eq!(rows(&series(17..30), 17, 30), [(17, 3, 3), (20, 10, 10)]);
    }

    #[test]
    fn a_removed_namespace_leaves_no_activity_for_a_new_one_of_its_name() {
        let mut series = series(0..10);
        series.remove_namespace(&"team".parse().unwrap());
        assert_eq!(rows(&series, 0, 10), [(0, 10, 0)]);
    }
}
