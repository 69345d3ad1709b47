//! Runs each benchmark at its smallest scale and checks that it prints one JSON object with the expected numeric metrics.

use std::process::{Command, Output};

use prism_test_kit::{every_test, needs};
use serde_json::Value;

every_test!(long);

fn bench(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_prism-bench"));
    command.args(args).output().expect("the bench starts")
}

/// Runs a benchmark and checks its JSON output. `may_be_null` lists the metrics that need optional software.
#[track_caller]
pub(crate) fn check(name: &str, metrics: &[&str], may_be_null: &[&str]) -> Value {
    let out = bench(&[name, "--quick", "--allow-unoptimised"]);
    let (text, stderr) = (
        String::from_utf8_lossy(&out.stdout),
        String::from_utf8_lossy(&out.stderr),
    );
    assert!(out.status.success(), "{name}: {}\n{stderr}", out.status);
    let object: Value =
        serde_json::from_str(&text).unwrap_or_else(|e| panic!("{name}: {e}: {text}\n{stderr}"));
    assert_eq!(object["name"], name);
    assert!(object["profile"]["prism-bench"].is_string(), "{text}");
    for metric in metrics {
        let value = object["metrics"][metric].as_f64();
        assert!(
            value.is_some_and(|v| v.is_finite() && v >= 0.0),
            "{name}: {metric} in {text}"
        );
    }
    for metric in may_be_null {
        let value = object["metrics"].get(metric);
        assert!(
            value.is_some_and(|v| v.is_null() || v.is_number()),
            "{name}: {metric} in {text}"
        );
    }
    let curves = ["task-overhead", "burst", "sandbox-start", "worker-scale"];
    let curve = object["metrics"]["curve"].as_array();
    assert!(
        curve.is_some_and(|c| c.len() >= 3) || !curves.contains(&name),
        "{text}"
    );
    for curve in curve.into_iter().flatten() {
        let numbers = curve.as_object().expect("a point has fields").values();
        assert!(
            numbers
                .into_iter()
                .all(|v| v.as_f64().is_some_and(f64::is_finite)),
            "{name}: {curve}"
        );
    }
    let host = &object["host"];
    assert!(
        host["cpus"].as_u64() > Some(0) && host["memory_bytes"].as_u64() > Some(0),
        "{host}"
    );
    assert!(
        host["kernel"].is_string() && host["os"].is_string() && host["root"].is_boolean(),
        "{host}"
    );
    object
}

#[test]
#[needs(curl)]
fn agent_step() {
    let metrics = &check("agent-step", &[], &[])["metrics"];
    let many = &metrics["many_agents"];
    assert_eq!(many["prism"]["steps"], 100, "{metrics}");
    assert!(
        many["restate"]["steps"] == 100 || metrics["skipped"]["restate"].is_string(),
        "{metrics}"
    );
    let one = &metrics["one_agent"];
    assert!(
        one["dbos"]["steps"] == 50 || metrics["skipped"]["dbos"].is_string(),
        "{metrics}"
    );
    assert_eq!(one["prism_parking"]["steps"], 50, "{metrics}");
    for (case, steps) in [
        ("large_result", 20),
        ("result_8_kib", 15),
        ("sqlite_row", 10),
    ] {
        assert_eq!(metrics[case]["prism"]["steps"], steps, "{metrics}");
    }
    assert!(
        metrics["replay"]["current"]["p50_ms"].is_number(),
        "{metrics}"
    );
}

#[test]
#[needs(curl, frameworks)]
fn agent_sleep() {
    let metrics = &check("agent-sleep", &[], &[])["metrics"];
    assert!(metrics["wake"]["delivered_p50_ms"].is_number(), "{metrics}");
    let warm = &metrics["warm_wake"];
    assert!(
        warm["speedup"].is_number() || warm["skipped"].is_string(),
        "{metrics}"
    );
    for kind in ["external", "sandboxed"] {
        let memory = &metrics["sleeping"][kind]["kib_per_agent"];
        assert!(memory.is_number(), "{metrics}");
    }
}

#[test]
fn agent_files() {
    let metrics = &check("agent-files", &["samples"], &[])["metrics"];
    for side in ["medium", "large", "workdir"] {
        assert!(metrics[side]["one_file"]["ratio"].is_number(), "{metrics}");
    }
}

#[test]
fn agent_turn() {
    let metrics = &check("agent-turn", &["long_turns"], &[])["metrics"];
    for part in ["cold_wake", "warm_turn", "storage"] {
        assert!(metrics[part]["ratio"].is_number(), "{metrics}");
    }
}

#[test]
fn forks() {
    let metrics = ["total_s", "memory_mib", "disk_mib", "first_turn_s"];
    let result = check("forks", &metrics, &[]);
    let disk_mib = result["metrics"]["disk_mib"].as_f64();
    assert!(
        disk_mib > Some(0.0),
        "the log's growth is missing: {result}"
    );
}

#[test]
fn pools() {
    check("pools", &["request_p50_ms", "idle_cpu_percent"], &[]);
}

#[test]
fn task_overhead() {
    check(
        "task-overhead",
        &["tasks_per_s_10k", "tasks_per_s_1m", "cost_ratio"],
        &[],
    );
}

#[test]
fn task_throughput() {
    let metrics = [
        "bare_per_s",
        "plain_per_s",
        "plain_ratio",
        "sandboxed_per_s",
        "sandboxed_ratio",
    ];
    check("task-throughput", &metrics, &["docker_per_s"]);
}

#[test]
fn sandbox_start() {
    let figures = ["p50_ms_1", "p99_ms_1", "p50_ms_50", "p99_ms_50"];
    let metrics = &check("sandbox-start", &figures, &[])["metrics"];
    let is_skipped = metrics["skipped"]["released"].is_string();
    for figure in ["p50_ms", "current_p50_ms", "ratio"] {
        assert_ne!(
            metrics["released"][figure].is_number(),
            is_skipped,
            "{metrics}"
        );
    }
}

#[test]
fn exhaustion() {
    check("exhaustion", &["worst_p99_ratio"], &[]);
}

#[test]
fn burst() {
    check(
        "burst",
        &["count", "up_s", "down_s", "left_over", "kib_per_sandbox"],
        &[],
    );
}

#[test]
fn workload_burst_starts_every_replica() {
    let numbers = [
        "cost_ratio",
        "kib_per_replica",
        "kib_per_idle_sandbox",
        "kib_per_running_sandbox",
        "left_over",
        "placement_ratio",
    ];
    let ratios = ["memory_ratio_idle", "memory_ratio_running"];
    let metrics = &check("workload-burst", &numbers, &ratios)["metrics"];
    assert_eq!(metrics["count"], metrics["asked"], "{metrics}");
}

/// Needs `prismd` and `prismctl`.
#[test]
#[needs(bench_peers, curl, docker)]
fn workload_start_measures_each_peer_or_reports_why_not() {
    let numbers = ["process_ms", "container_ms", "prismctl_ms"];
    let metrics = &check("workload-start", &numbers, &["nomad_ms", "docker_ms"])["metrics"];
    for peer in ["nomad", "docker"] {
        assert_ne!(
            metrics[format!("container_speedup_{peer}")].is_number(),
            metrics["skipped"][peer].is_string(),
            "{metrics}"
        );
    }
}

/// Needs `prismd` and `prismctl`.
#[test]
#[needs(bench_peers, curl, docker, nginx)]
fn proxy_measures_each_comparison_or_reports_why_not() {
    let metrics = &check("proxy", &[], &[])["metrics"];
    for side in ["port", "port_close", "route", "service", "service_bulk"] {
        assert_ne!(
            metrics[format!("{side}_ratio")].is_number(),
            metrics["skipped"].is_string(),
            "{metrics}"
        );
    }
}

#[test]
#[needs(root, bench_peers, iproute2, ssh)]
fn streams_are_compared_with_openssh_or_report_why_not() {
    let metrics = &check("streams", &[], &[])["metrics"];
    for transfer in ["upload", "download", "port"] {
        let ratio = &metrics["rtt_20_ms"]["ratio_to_openssh"][transfer];
        assert_ne!(
            ratio.is_number(),
            metrics["skipped"].is_string(),
            "{metrics}"
        );
    }
}

#[test]
#[needs(build_fixtures, buildah, docker26)]
fn deploys_are_compared_with_compose_or_report_why_not() {
    let metrics = &check("deploy", &[], &[])["metrics"];
    let is_skipped = metrics["skipped"].is_string();
    for figure in [
        &metrics["flask"]["cold"]["speedup"],
        &metrics["flask"]["edited"]["speedup"],
        &metrics["memory"]["ratio_at_ten_times_the_bytes"],
    ] {
        assert_ne!(figure.is_number(), is_skipped, "{metrics}");
    }
}

#[test]
#[needs(root, iproute2, restic, rsync)]
fn volume_backups_are_compared_with_restic_and_rsync_or_report_why_not() {
    let metrics = &check("volume-backup", &[], &[])["metrics"];
    let is_skipped = metrics["skipped"].is_string();
    for data in [&metrics["large_files"], &metrics["small_files"]] {
        for step in ["first_backup", "changed_backup", "restore", "move"] {
            assert_ne!(data[step]["ratio"].is_number(), is_skipped, "{metrics}");
        }
        assert_ne!(
            data["first_backup"]["freeze_ms"].is_number(),
            is_skipped,
            "{metrics}"
        );
    }
}

#[test]
#[needs(root, iproute2, postgres)]
fn postgres_is_measured_with_and_without_backups() {
    check("backup-load", &["ratio", "longest_freeze_ms"], &[]);
}

#[test]
fn failover_loses_nothing() {
    let metrics = &check("failover", &["median_ms"], &[])["metrics"];
    assert_eq!(metrics["lost"], 0, "{metrics}");
}

#[test]
#[needs(bench_peers)]
fn copied_agents_answer_from_their_saved_files() {
    let metrics = &check("large-state", &["total_s"], &[])["metrics"];
    assert_eq!(metrics["wake"]["answered"], 20, "{metrics}");
    assert_eq!(metrics["failover"]["killed_agents"], 0, "{metrics}");
}

#[test]
#[needs(etcd)]
fn store_commit() {
    check(
        "store-commit",
        &[
            "per_s_1",
            "per_s_64",
            "per_s_1024",
            "ratio",
            "per_s_1024_3_servers",
        ],
        &["etcd_per_s_1024"],
    );
}

#[test]
fn placement() {
    check("placement", &["decisions_per_s", "nodes"], &[]);
}

#[test]
fn dashboard() {
    let result = check(
        "dashboard",
        &["page_ms", "page_kib", "baseline_cpu_percent"],
        &[],
    );
    assert!(result["metrics"]["streams_cpu_percent"].is_number());
    assert!(
        result["metrics"]["page_kib"].as_f64() < Some(150.0),
        "{result}"
    );
}

#[test]
fn worker_scale() {
    let metrics = [
        "tasks_per_s_1",
        "tasks_per_s_8",
        "tasks_per_s_64",
        "join_100_s",
        "workers",
        "heartbeat_cpu_percent",
        "node_ls_ms",
        "kib_per_worker",
    ];
    check("worker-scale", &metrics, &[]);
}

/// Needs `prismd`.
#[test]
fn slow_members() {
    let metrics = [
        "named_s",
        "asked",
        "max_ms",
        "before_p99_ms",
        "node_ls_p99_ms",
        "image_ls_p99_ms",
    ];
    let object = check("slow-members", &metrics, &[]);
    let metrics = &object["metrics"];
    assert_eq!(metrics["missing"], 5, "{metrics}");
    assert!(
        metrics["p99_ms"].as_f64().is_some_and(|ms| ms < 1_000.0),
        "{metrics}"
    );
}

/// The results are deterministic: the searches are seeded and do not depend on timing.
#[test]
fn searches() {
    let metrics = &check("searches", &[], &[])["metrics"];
    for function in ["branin", "hartmann3", "rosenbrock4"] {
        let error = |search: &str| {
            metrics[function][search]["error"]
                .as_f64()
                .expect("a number")
        };
        assert!(error("bayes") < error("random"), "{metrics}");
    }
    assert!(
        metrics["digits"]["population"]["error"].is_number(),
        "{metrics}"
    );
}

#[test]
fn beside_xargs() {
    let metrics = ["python_ratio", "openmp_ratio", "compile_ratio"];
    check("beside-xargs", &metrics, &[]);
}

/// Needs `prismd`, in `PRISM_BIN_DIR` or next to the benchmark binary.
#[test]
fn idle_footprint() {
    let metrics = ["rss_mib", "pss_mib", "anonymous_mib", "cpu_percent"];
    check("idle-footprint", &metrics, &[]);
}

#[test]
fn python_uploads_are_timed_or_report_why_not() {
    let metrics = &check("python-upload", &[], &[])["metrics"];
    let is_skipped = metrics["skipped"].is_string();
    for name in ["first_s", "second_s", "uploaded_mib"] {
        assert_ne!(metrics[name].is_number(), is_skipped, "{metrics}");
    }
}

#[test]
fn list_prints_the_benchmarks() {
    let out = bench(&["--list"]);
    let text = String::from_utf8_lossy(&out.stdout);
    assert!(out.status.success() && text.lines().count() >= 8, "{text}");
    assert!(
        text.lines().any(|l| l.starts_with("store-commit ")),
        "{text}"
    );
}

#[test]
fn an_unknown_name_is_rejected_with_a_suggestion() {
    let out = bench(&["store-comit"]);
    assert_eq!(out.status.code(), Some(2));
    assert!(out.stdout.is_empty());
    let stderr = String::from_utf8_lossy(&out.stderr);
    assert!(
        stderr.contains("did you mean \"store-commit\"?"),
        "{stderr}"
    );
    assert_eq!(bench(&[]).status.code(), Some(2));
}

#[test]
#[needs(root, iproute2, tun)]
fn model_calls() {
    let metrics = ["direct_p50_ms", "kib_per_stream"];
    check("model-calls", &metrics, &["added_ms", "litellm_added_ms"]);
}

#[test]
#[needs(root, iproute2)]
fn pipeline() {
    let metrics = ["cold_prism_s", "rerun_prism_s"];
    check("pipeline", &metrics, &["cold_speedup", "rerun_speedup"]);
}
