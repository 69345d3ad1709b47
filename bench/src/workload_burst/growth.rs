//! `workload-growth`: only the times of `workload-burst`, and the smaller burst compared with the last release.

use anyhow::{Result, ensure};
use prism_client::Client;
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};

use super::environment;
use super::fleets::{self, ReplicaBurst};
use crate::node::{BenchNode, ample_capacity};
use crate::stats::{block_on, ratio};
use crate::{Scale, release_pair};

pub fn run(scale: Scale) -> Result<Value> {
    let (small_size, large_size) = scale.pick((1_000, 10_000), (4, 20));
    let env = environment(large_size, getrlimit(Resource::Nofile).maximum);
    let spec = fleets::replica_spec(&env);
    let burst = |size: u32| {
        block_on(async {
            let node = BenchNode::start(Some(ample_capacity())).await?;
            let burst = fleets::timed_burst(&node.client, &spec, size).await;
            node.stop().await;
            burst
        })
    };
    let small = (0..scale.pick(3, 1)).map(|_| burst(small_size));
    let small = ReplicaBurst::median(&small.collect::<Result<Vec<_>>>()?);
    ensure!(
        small.count == small_size,
        "only {} of {small_size} replicas started",
        small.count
    );
    let mut metrics =
        json!({"quick": scale.quick, "small_count": small_size, "large_count": large_size});
    metrics["small_ms_per_replica"] = json!(small.ms_per_replica());

    // A separate server offers only the host's resources, so these replicas reserve less.
    let mut modest = spec.clone();
    modest["resources"] = json!({"memory": "4Mi"});
    for (side, programs) in release_pair::sides(&mut metrics)? {
        let work = async |client: &Client| fleets::timed_burst(client, &modest, small_size).await;
        let burst = block_on(release_pair::with_server(&programs, work))?;
        ensure!(
            burst.count == small_size,
            "only {} replicas started on the {side} build",
            burst.count
        );
        metrics[format!("{side}_ms_per_replica")] = json!(burst.ms_per_replica());
    }
    let [current, released] =
        ["current_ms_per_replica", "released_ms_per_replica"].map(|key| metrics[key].as_f64());
    metrics["released_ratio"] = json!(current.zip(released).and_then(|(new, old)| ratio(new, old)));

    // Last, because the kernel frees its namespaces and cgroups long after they are removed.
    let large = burst(large_size)?;
    let cost_ratio = ratio(large.ms_per_replica(), small.ms_per_replica());
    metrics["large_started"] = json!(large.count);
    metrics["large_ms_per_replica"] = json!(large.ms_per_replica());
    metrics["cost_ratio"] = json!(cost_ratio.filter(|_| large.count == large_size));
    Ok(metrics)
}
