//! Measures the time to plan, validate and apply the placement of one workload instance.
//!
//! The benchmark runs in memory with no jobs queued. It excludes the store commit and the time that
//! the leader spends updating the scheduler's view of each node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use prism_scheduler::{Config, NodeView};
use prism_state::{Command, JobCommand, NewInstance, Reply, State, WorkloadCommand};
use prism_types::{InstanceRole, NodeId, WorkloadId};

use crate::placement::{START_TIME, cluster, execute};
use crate::stats::{median, round};
use crate::workloads;

/// Returns the median time of one placement for each cluster size, in microseconds. Measurements
/// alternate between the two clusters.
pub fn round_micros(nodes: [u32; 2], rounds: u32) -> Result<[f64; 2]> {
    let mut clusters = [cluster(nodes[0])?, cluster(nodes[1])?];
    let mut samples: [Vec<Duration>; 2] = Default::default();
    for number in 1..=rounds {
        for ((state, views), times) in clusters.iter_mut().zip(&mut samples) {
            add_pending_instance(state, number)?;
            times.push(place(state, views)?);
        }
    }
    Ok(samples.map(|times| round(median(times).as_secs_f64() * 1e6)))
}

fn add_pending_instance(state: &mut State, number: u32) -> Result<()> {
    let body = workloads::spec(&format!("placed-{number}")).to_string();
    let spec = prism_spec::parse_workload_request(body.as_bytes(), &BTreeSet::new())?;
    // The scheduler seeds its sample of nodes with IDs, so they must be scattered like real ones.
    let entropy = u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let id = WorkloadId::new(START_TIME.0, entropy);
    let apply = Command::Workload(WorkloadCommand::Apply {
        id,
        spec: Arc::new(spec),
        expected: None,
        stopped: None,
    });
    execute(state, &apply)?;
    let create = Command::Workload(WorkloadCommand::CreateInstances {
        workload: id,
        instances: vec![NewInstance {
            slot: 0,
            role: InstanceRole::Replica,
            affinity: None,
        }],
    });
    execute(state, &create).map(drop)
}

fn place(state: &mut State, views: &BTreeMap<NodeId, NodeView>) -> Result<Duration> {
    let config = Config::default();
    let started = Instant::now();
    let plan = prism_scheduler::plan(state, views, &config);
    let reply = execute(state, &Command::Job(JobCommand::Assign(plan)))?;
    let elapsed = started.elapsed();
    ensure!(
        matches!(reply, Reply::Assigned { accepted: 1, .. }),
        "expected one placement, but the result was {reply:?}"
    );
    Ok(elapsed)
}
