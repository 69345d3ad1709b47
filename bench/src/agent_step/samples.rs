//! Collects the step times that programs report, and the CPU time that processes use meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use serde_json::{Value, json};

use crate::procs;
use crate::stats::{per_s, percentile_ms, round};

/// PIDs by the name under which their CPU time is reported.
pub type ProcessGroups = Vec<(&'static str, Vec<u32>)>;

/// The measurements of one side, over all turns.
#[derive(Default)]
pub struct StepSamples {
    latencies: Vec<Duration>,
    elapsed: Duration,
    turn_rates: Vec<f64>,
    ticks: BTreeMap<&'static str, u64>,
}

impl StepSamples {
    /// Runs one turn. Each call returns the Unix times, in nanoseconds, before its first step and after each step.
    pub async fn measure(
        &mut self,
        groups: &ProcessGroups,
        calls: impl Iterator<Item = impl Future<Output = Result<Vec<u64>>>>,
    ) -> Result<()> {
        let ticks = |pids: &[u32]| pids.iter().copied().map(procs::ticks).sum::<u64>();
        let before: Vec<u64> = groups.iter().map(|(_, pids)| ticks(pids)).collect();
        let times = try_join_all(calls).await?;
        for ((name, pids), before) in groups.iter().zip(before) {
            *self.ticks.entry(*name).or_default() += ticks(pids).saturating_sub(before);
        }
        self.add_turn(&times)
            .context("the step times are missing, or the clock was set back")
    }

    fn add_turn(&mut self, times: &[Vec<u64>]) -> Option<()> {
        let elapsed =
            Duration::from_nanos(times.iter().flatten().max()? - times.iter().flatten().min()?);
        let mut steps = 0;
        for pair in times.iter().flat_map(|agent| agent.windows(2)) {
            self.latencies
                .push(Duration::from_nanos(pair[1].checked_sub(pair[0])?));
            steps += 1;
        }
        self.elapsed += elapsed;
        self.turn_rates.push(per_s(steps, elapsed));
        Some(())
    }

    /// Returns `null` for a side that did not run.
    pub fn summary(mut self) -> Value {
        if self.turn_rates.is_empty() {
            return Value::Null;
        }
        let steps = self.latencies.len() as u64;
        let tick_ms = 1000.0 / rustix::param::clock_ticks_per_second() as f64;
        let cpu: BTreeMap<&str, f64> = self
            .ticks
            .iter()
            .map(|(name, ticks)| (*name, round(*ticks as f64 * tick_ms / steps as f64)))
            .collect();
        json!({
            "steps": steps,
            "p50_ms": percentile_ms(&mut self.latencies, 0.5),
            "p99_ms": percentile_ms(&mut self.latencies, 0.99),
            "steps_per_s": per_s(steps, self.elapsed),
            "steps_per_s_by_turn": self.turn_rates,
            "cpu_ms_per_step": cpu,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throughput_spans_overlapping_agents_and_excludes_gaps_between_turns() {
        let mut samples = StepSamples::default();
        for start in [0_u64, 500] {
            let times = [[0, 2, 4], [1, 3, 8]]
                .map(|agent| agent.map(|ms: u64| (start + ms) * 1_000_000).to_vec());
            samples.add_turn(&times).unwrap();
        }
        let summary = samples.summary();
        assert_eq!(summary["steps_per_s"], 500.0);
        assert_eq!(summary["p50_ms"], 2.0);
        assert_eq!(summary["p99_ms"], 5.0);
    }
}
