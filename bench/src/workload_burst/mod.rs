//! `workload-burst`: how the time per replica grows with their number, a replica's memory compared with a sandbox's, and how the
//! time of one placement grows with the cluster.

mod fleets;
pub mod growth;
mod placement;

use anyhow::{Result, ensure};
use prism_types::{Labels, STDERR_VARIABLE};
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};

use crate::Scale;
use crate::stats::{block_on, median, ratio, round};
use fleets::ReplicaBurst;

pub fn run(scale: Scale) -> Result<Value> {
    let [few_nodes, many_nodes] = [50, scale.pick(5_000, 200)];
    let [few_us, many_us] = placement::round_micros([few_nodes, many_nodes], scale.pick(500, 20))?;

    let (small_size, large_size) = scale.pick((1_000, 10_000), (4, 20));
    let open_files = getrlimit(Resource::Nofile).maximum;
    let env = environment(large_size, open_files);
    let (mut bursts, mut idle, mut running, mut left_over) =
        (Vec::new(), Vec::new(), Vec::new(), 0);
    for _ in 0..scale.pick(3, 1) {
        let burst = block_on(fleets::replicas(small_size, &env, scale))?;
        ensure!(
            burst.count == small_size,
            "only {} of {small_size} replicas started",
            burst.count
        );
        let sandboxes = block_on(fleets::sandboxes(small_size, &env, scale))?;
        eprintln!("{} {sandboxes:?}", burst.to_json());
        left_over += burst.left_over + sandboxes.left_over;
        bursts.push(burst);
        idle.push(sandboxes.idle_bytes);
        running.push(sandboxes.running_bytes);
    }
    let small = ReplicaBurst::median(&bursts);
    // Last, because the kernel frees its namespaces and cgroups long after they are removed.
    let large = block_on(fleets::replicas(large_size, &env, scale))?;
    let cost_ratio = ratio(large.ms_per_replica(), small.ms_per_replica());
    let [replica, idle, running] =
        [small.bytes, median(idle), median(running)].map(|bytes| kib_each(bytes, small_size));
    Ok(json!({
        "asked": large_size,
        "count": large.count,
        "cost_ratio": cost_ratio.filter(|_| large.count == large_size),
        "curve": [small.to_json(), large.to_json()],
        "memory_count": small_size,
        "kib_per_replica": replica,
        "kib_per_idle_sandbox": idle,
        "kib_per_running_sandbox": running,
        "memory_ratio_idle": ratio(replica, idle),
        "memory_ratio_running": ratio(replica, running),
        "left_over": left_over + large.left_over,
        "placement": [{"nodes": few_nodes, "round_us": few_us}, {"nodes": many_nodes, "round_us": many_us}],
        "placement_ratio": ratio(many_us, few_us),
        "open_files_limit": open_files,
        "env": env,
        "quick": scale.quick,
    }))
}

/// The environment of every program in the run. The supervisor holds a descriptor per output stream and reserves a quarter of its
/// limit, so the two streams are merged if the largest burst would not fit otherwise.
fn environment(replicas: u32, open_files: Option<u64>) -> Labels {
    let mut env = Labels::new();
    if open_files.is_some_and(|limit| limit < 3 * u64::from(replicas)) {
        env.insert(STDERR_VARIABLE.into(), "stdout".into());
    }
    env
}

fn kib_each(bytes: u64, count: u32) -> f64 {
    round(bytes as f64 / 1024.0 / f64::from(count.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_merged_only_when_descriptors_are_scarce() {
        assert!(environment(10_000, Some(20_000)).contains_key(STDERR_VARIABLE));
        assert!(environment(10_000, Some(524_288)).is_empty());
        assert!(environment(10_000, None).is_empty());
    }
}
