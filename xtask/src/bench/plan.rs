//! The benchmarks that `--all` runs.

/// In running order. Those that create 10,000 sandboxes come last, because the kernel frees their
/// namespaces and cgroups long afterwards, and keeps larger tables until a reboot.
pub const BENCHES: &[&str] = &[
    "idle-footprint",
    "task-throughput",
    "task-overhead",
    "store-commit",
    "proxy",
    "python-upload",
    "python-start",
    "microvm-start",
    "agent-step",
    "agent-files",
    "agent-sleep",
    "agent-turn",
    "forks",
    "model-calls",
    "workload-start",
    "workload-wake",
    "image-start",
    "image-layers",
    "e2b-start",
    "beside-xargs",
    "beside-parallel",
    "pipeline",
    "streams",
    "deploy",
    "volume-backup",
    "backup-load",
    "slow-members",
    "worker-scale",
    "dashboard",
    "pools",
    "exhaustion",
    "failover",
    "large-state",
    "sandbox-start",
    "burst",
    // Its results do not depend on timing, and the kernel can finish its cleanup meanwhile.
    "searches",
    "workload-growth",
    "workload-burst",
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::BENCHES;
    use crate::bench::pages;
    use crate::repo::Repo;

    #[test]
    fn the_plan_has_exactly_the_benchmarks_of_the_tables_and_plots() {
        let mut needed: BTreeSet<&str> = pages::all_lines().map(|(bench, _)| bench).collect();
        needed.remove("");
        needed.extend(crate::plots::benches());
        assert_eq!(needed, BENCHES.iter().copied().collect::<BTreeSet<&str>>());
    }

    #[test]
    fn every_planned_benchmark_exists() {
        let source = Repo::find().unwrap().read("bench/src/main.rs").unwrap();
        for name in BENCHES {
            assert!(source.contains(&format!("name: \"{name}\"")), "{name}");
        }
    }
}
