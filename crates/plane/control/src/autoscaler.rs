//! Measures the workloads that have a scale policy, and proposes their replica counts.

use std::collections::BTreeMap;
use std::time::Duration;

use prism_controllers::{ScaleHistory, autoscale};
use prism_protocol::{DataAnswer, DataCall, InstanceUsage};
use prism_state::State;
use prism_types::{InstanceId, NodeId, WorkloadId};

use crate::Control;
use crate::cpu_meter::{CpuMeter, SampledRun, choose_sample};

/// Pause between two batches.
const INTERVAL: Duration = Duration::from_secs(2);
/// Workloads that are measured together.
const BATCH: usize = 256;
/// Longer than the time after which a node returns partial readings.
const USAGE_WAIT: Duration = Duration::from_secs(5);

#[derive(Default)]
struct ScaledWorkload {
    meter: CpuMeter,
    history: ScaleHistory,
}

type WorkloadSample = (WorkloadId, Vec<SampledRun>);

/// Runs for as long as the leader does.
pub(crate) async fn run(control: Control) {
    let mut tracked: BTreeMap<WorkloadId, ScaledWorkload> = BTreeMap::new();
    let mut remaining: Vec<WorkloadId> = Vec::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if remaining.is_empty() {
            remaining = control.read(scaled_workloads).await;
            tracked.retain(|id, _| remaining.binary_search(id).is_ok());
        }
        let batch = remaining.split_off(remaining.len().saturating_sub(BATCH));
        let samples = control.read(|s| choose_samples(s, &batch)).await;
        let usage = read_usage(&control, &samples).await;
        for (id, sample) in samples {
            let workload = tracked.entry(id).or_default();
            let cpu = workload.meter.update(&sample, &usage);
            let command = control
                .read(|s| autoscale(s, id, cpu, &mut workload.history, control.now()))
                .await;
            if let Some(command) = command
                && let Err(error) = control.propose(command, None).await
            {
                tracing::warn!(workload = %id, %error, "could not autoscale a workload");
            }
        }
    }
}

/// In id order.
fn scaled_workloads(state: &State) -> Vec<WorkloadId> {
    state
        .workloads()
        .filter(|w| w.policy.scale.is_some() && !w.stopped && !w.deleting)
        .map(|w| w.id)
        .collect()
}

fn choose_samples(state: &State, ids: &[WorkloadId]) -> Vec<WorkloadSample> {
    let sample = |id: WorkloadId| {
        let target = state.workload(id)?.policy.scale.as_ref()?.cpu;
        target.map(|_| choose_sample(state, id))
    };
    ids.iter()
        .map(|id| (*id, sample(*id).unwrap_or_default()))
        .collect()
}

async fn read_usage(
    control: &Control,
    samples: &[WorkloadSample],
) -> BTreeMap<InstanceId, InstanceUsage> {
    let mut asked: BTreeMap<NodeId, Vec<InstanceId>> = BTreeMap::new();
    for run in samples.iter().flat_map(|(_, sample)| sample) {
        asked.entry(run.node).or_default().push(run.id);
    }
    let mut calls = Vec::new();
    for (node, ids) in &mut asked {
        ids.sort_unstable();
        calls.push((*node, DataCall::InstanceUsage(ids.clone())));
    }
    let mut usage = BTreeMap::new();
    for (node, answer) in control.call_nodes(calls, USAGE_WAIT).await {
        if let Ok(DataAnswer::InstanceUsage(mut readings)) = answer {
            // A node may only report on its own instances.
            readings.retain(|reading| asked[&node].binary_search(&reading.id).is_ok());
            usage.extend(readings.into_iter().map(|reading| (reading.id, reading)));
        }
    }
    usage
}
