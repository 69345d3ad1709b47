//! Estimates a workload's CPU use from two successive readings of a sample of its replicas.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use prism_protocol::InstanceUsage;
use prism_state::State;
use prism_types::{InstanceId, InstanceRole, MilliCpu, NodeId, TimeMs, WorkloadId};

/// Maximum number of replicas read for one workload.
const SAMPLE_SIZE: usize = 32;

#[derive(Clone, Copy, Debug)]
pub(crate) struct SampledRun {
    pub(crate) id: InstanceId,
    pub(crate) node: NodeId,
    started: TimeMs,
    limit: MilliCpu,
}

/// Chooses ready replicas by hash, so that the sample is stable and favours no node or age.
pub(crate) fn choose_sample(state: &State, id: WorkloadId) -> Vec<SampledRun> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let mut runs: Vec<SampledRun> = state
        .instances_of(id)
        .filter(|i| i.role == InstanceRole::Replica && i.is_ready())
        .filter_map(|i| {
            Some(SampledRun {
                id: i.id,
                node: i.node?,
                started: i.started?,
                limit: i.spec.resources.cpu,
            })
        })
        .collect();
    runs.sort_by_cached_key(|run| hasher.hash_one(run.id.0.0));
    runs.truncate(SAMPLE_SIZE);
    runs
}

/// The previous reading of each sampled run.
#[derive(Debug, Default)]
pub(crate) struct CpuMeter(BTreeMap<(InstanceId, TimeMs), InstanceUsage>);

impl CpuMeter {
    /// Returns the mean use in percent of the CPU limit, if at least half the sample was measured.
    pub(crate) fn update(
        &mut self,
        sample: &[SampledRun],
        usage: &BTreeMap<InstanceId, InstanceUsage>,
    ) -> Option<f64> {
        let previous = std::mem::take(&mut self.0);
        let mut percents: Vec<f64> = Vec::new();
        for run in sample {
            let key = (run.id, run.started);
            let (before, after) = (previous.get(&key), usage.get(&run.id));
            percents.extend(
                before
                    .zip(after)
                    .and_then(|(before, after)| percent(before, after, run.limit)),
            );
            self.0
                .extend(after.or(before).map(|reading| (key, *reading)));
        }
        (!percents.is_empty() && percents.len() * 2 >= sample.len())
            .then(|| percents.iter().sum::<f64>() / percents.len() as f64)
    }
}

/// `None` if a restart or reboot has reset a counter. Without a limit, one CPU is 100%.
fn percent(before: &InstanceUsage, after: &InstanceUsage, limit: MilliCpu) -> Option<f64> {
    let used_us = after.cpu_us.checked_sub(before.cpu_us)?;
    let elapsed_ms = after
        .sampled_ms
        .checked_sub(before.sampled_ms)
        .filter(|ms| *ms > 0)?;
    let millicores = if limit.0 == 0 { 1_000 } else { limit.0 };
    Some(100.0 * used_us as f64 / elapsed_ms as f64 / f64::from(millicores))
}

#[cfg(test)]
mod tests {
    use prism_types::Id;

    use super::*;

    fn sample(count: u128, started: u64) -> Vec<SampledRun> {
        (0..count)
            .map(|n| SampledRun {
                id: InstanceId(Id(n)),
                node: NodeId(Id(1)),
                started: TimeMs(started),
                limit: MilliCpu(500),
            })
            .collect()
    }

    fn readings(sampled_ms: u64, cpu_ms: &[u64]) -> BTreeMap<InstanceId, InstanceUsage> {
        let ids = (0..).map(|n| InstanceId(Id(n)));
        ids.zip(cpu_ms)
            .map(|(id, ms)| {
                (
                    id,
                    InstanceUsage {
                        id,
                        sampled_ms,
                        cpu_us: ms * 1_000,
                        memory: 0,
                        pids: 1,
                    },
                )
            })
            .collect()
    }

    #[test]
    fn use_is_the_mean_share_of_the_limit_between_two_readings() {
        let (mut meter, runs) = (CpuMeter::default(), sample(2, 0));
        assert_eq!(meter.update(&runs, &readings(0, &[100, 0])), None);
        assert_eq!(
            meter.update(&runs, &readings(1_000, &[600, 250])),
            Some(75.0)
        );
    }

    #[test]
    fn a_restart_is_not_mistaken_for_idleness() {
        let mut meter = CpuMeter::default();
        meter.update(&sample(1, 0), &readings(0, &[500]));
        assert_eq!(meter.update(&sample(1, 0), &readings(1_000, &[400])), None);
        assert_eq!(meter.update(&sample(1, 9), &readings(2_000, &[401])), None);
    }

    #[test]
    fn use_is_unknown_while_most_replicas_are_silent() {
        let (mut meter, runs) = (CpuMeter::default(), sample(3, 0));
        meter.update(&runs, &readings(0, &[0; 3]));
        assert_eq!(meter.update(&runs, &readings(1_000, &[500])), None);
        assert_eq!(
            meter.update(&runs, &readings(2_000, &[1_000; 3])),
            Some(100.0)
        );
    }
}
