//! Tests that a sweep file runs locally without a server and produces its aggregated result.

mod again;
mod analysis;
mod answers;
mod pipelines;

use std::collections::BTreeSet;
use std::time::Duration;

use prism_e2e::{TestEnv, until};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::Value;

every_test!(also_as_user);

/// Timeout for one sweep. The digits example takes about 30 seconds on two cores.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(400);

fn run(place: &TestEnv, file: &str, code: i32) -> Value {
    let args = ["run", file, "-o", "json"];
    place
        .start("prismctl", &args)
        .wait(SWEEP_TIMEOUT)
        .expect(code)
        .json()
}

/// Writes the spec of a sweep `s` and returns its path. Its beams run the shell `script` with their
/// parameter in `$X`; `say NAME VALUE` prints a metric.
fn write_sweep(place: &TestEnv, script: &str, extra: &str) -> String {
    place.write(
        "beam.sh",
        format!("X=$PRISM_PARAM_X\nsay() {{ echo \"{{\\\"$1\\\": $2}}\"; }}\n{script}\n"),
    );
    let small = "resources: {cpu: 100m, memory: 32Mi}";
    place.write(
        "s.yaml",
        format!("sweep: s\nscript: beam.sh\nobjective: {{maximize: acc}}\n{small}\n{extra}\n"),
    )
}

/// Collects the value at a JSON pointer from each beam.
fn beam_fields(sweep: &Value, pointer: &str) -> Value {
    beams(sweep)
        .iter()
        .map(|beam| beam.pointer(pointer).cloned())
        .collect()
}

fn beams(sweep: &Value) -> &Vec<Value> {
    sweep["completed"].as_array().expect("completed is a list")
}

#[test]
#[long]
fn the_digits_sweep_gives_its_aggregated_result_and_leaves_nothing_running() {
    let place = TestEnv::new();
    let sweep = run(&place, &TestEnv::repo("examples/digits/sweep.yaml"), 0);
    assert!(sweep["id"].is_string(), "{sweep}");
    assert!(
        sweep["task"].as_str().is_some_and(|t| t.contains("digits")),
        "{sweep}"
    );
    assert_eq!(sweep["status"], "COMPLETED");
    assert_eq!(sweep["pending"], Value::Array(Vec::new()));
    let indices: Vec<u64> = beams(&sweep)
        .iter()
        .filter_map(|b| b["index"].as_u64())
        .collect();
    assert_eq!(
        indices,
        (0..24).collect::<Vec<_>>(),
        "every beam once, in order"
    );
    for beam in beams(&sweep) {
        assert!(
            beam["point"]["lr"].is_f64() && beam["point"]["hidden"].is_u64(),
            "{beam}"
        );
        assert!(
            matches!(beam["status"].as_str(), Some("done" | "early_stopped")),
            "{beam}"
        );
    }
    let best = &sweep["best"];
    assert!(
        best["result"]["accuracy"]
            .as_f64()
            .is_some_and(|a| a >= 0.93),
        "{best}"
    );
    assert!(best["point"]["lr"].is_f64(), "{best}");
    until("prismctl run to leave nothing running", || {
        place.processes().is_empty().then_some(())
    });
    place.assert_no_panic();
}

#[test]
fn several_runners_work_on_one_task_and_the_aggregate_ranks_them() {
    let place = TestEnv::new();
    let sweep = run(&place, &TestEnv::repo("examples/runners/sweep.yaml"), 0);
    let runners: BTreeSet<&str> = beams(&sweep)
        .iter()
        .filter_map(|b| b["runner"].as_str())
        .collect();
    assert_eq!(runners, BTreeSet::from(["grid", "random-search", "sgd"]));
    assert_eq!(
        sweep["aggregate"]["status"], "done",
        "{}",
        sweep["aggregate"]
    );
    assert_eq!(sweep["aggregate"]["result"]["winner"], "sgd");
    assert_eq!(sweep["best"]["runner"], "sgd");
    let results = sweep["results"]
        .as_array()
        .expect("one line for each runner");
    assert!(
        results
            .iter()
            .all(|r| r["status"] == "done" && r["output"]["best"].is_number()),
        "{results:?}"
    );
}

#[test]
fn a_failed_beam_is_reported_and_the_sweep_continues() {
    let place = TestEnv::new();
    let file = place.write(
        "partial.yaml",
        "sweep: partial\n\
         command: [sh, -c, 'echo \"{\\\"v\\\": {x}}\"; exit {x}']\n\
         space:\n  x: {choice: [0, 3]}\n\
         search: grid\n\
         objective: {maximize: v}\n\
         resources: {cpu: 100m, memory: 16Mi}\n",
    );
    let sweep = run(&place, &file, 3);
    assert_eq!(sweep["status"], "PARTIALLY_COMPLETED");
    assert_eq!(beams(&sweep).len(), 2);
    assert_eq!(beams(&sweep)[0]["status"], "done");
    assert_eq!(beams(&sweep)[1]["status"], "failed");
    assert_eq!(beams(&sweep)[1]["reason"], "exit_code");
    assert_eq!(sweep["best"]["result"]["v"], 0);
}

#[test]
fn a_sweep_fails_if_every_beam_fails() {
    let place = TestEnv::new();
    let file = place.write(
        "bad.yaml",
        "sweep: bad\ncommand: [sh, -c, 'exit 9']\nspace:\n  x: {range: [1, 2]}\nsearch: grid\n\
         resources: {cpu: 100m, memory: 16Mi}\n",
    );
    let sweep = run(&place, &file, 1);
    assert_eq!(sweep["status"], "FAILED");
    assert!(sweep["best"].is_null());
}

#[test]
fn points_reach_the_script_as_variables_file_and_placeholders() {
    let place = TestEnv::new();
    place.write(
        "show.sh",
        "printf '{\"variable\": \"%s\", \"placeholder\": \"%s\", \"file\": %s}\\n' \"$PRISM_PARAM_SIZE\" \"$1\" \"$(cat params.json)\"\n",
    );
    let file = place.write(
        "points.yaml",
        "sweep: points\ncommand: [sh, show.sh, 'size-{size}']\nfiles: [show.sh]\n\
         space:\n  size: {choice: [7, 8]}\nsearch: grid\nresources: {cpu: 100m, memory: 16Mi}\n",
    );
    let sweep = run(&place, &file, 0);
    for (beam, size) in beams(&sweep).iter().zip([7, 8]) {
        assert_eq!(beam["result"]["variable"], size.to_string());
        assert_eq!(beam["result"]["placeholder"], format!("size-{size}"));
        assert_eq!(beam["result"]["file"]["size"], size);
    }
}

#[test]
#[long]
fn parameter_values_and_metrics_are_preserved_verbatim() {
    let place = TestEnv::new();
    let seed = "243799254704924441050048792905230269161";
    let script = format!(
        "echo '{{\"acc\": \"0.'$PRISM_TASK_INDEX'\", \"seed\": {seed}}}'\necho '{{\"saved\": \"model.pt\"}}'\n"
    );
    place.write("fit.sh", script);
    let text = "sweep: versions\nscript: fit.sh\nobjective: {maximize: acc}\n\
                resources: {cpu: 100m, memory: 32Mi}\nspace: {version: [null, [3, 1], 3.1, 3.10]}\n";
    let file = place.write("versions.yaml", text);
    let printed = place.ctl(&["run", &file, "-o", "json"]).expect(0).stdout;
    let best = printed.split("\"best\"").nth(1).unwrap_or_default();
    assert!(best.contains("\"version\": 3.10"), "{printed}");
    assert_eq!(printed.matches("\"acc\": \"0.").count(), 5, "{printed}");
    let summary = place.ctl(&["sweep", "get", "versions"]).expect(0).stdout;
    assert_contains!(summary, "best    acc=0.3 at version=3.10");
    let aggregate = "aggregate: {command: [grep, -c, SEED, results.json]}\n";
    let text = format!("{text}{}", aggregate.replace("SEED", "'version\":3.10'"));
    let file = place.write("again.yaml", text);
    place.ctl(&["run", &file]).expect(0);
}

#[test]
fn large_results_are_complete_and_the_aggregate_has_its_own_memory_limit() {
    let place = TestEnv::new();
    let curve = "awk 'BEGIN { printf \"{\\\"loss\\\": 1, \\\"curve\\\": [1\"; for (i = 0; i < 4000; i++) printf \",%d\", i; print \"]}\" }'\n";
    place.write("curve.sh", curve);
    let sum = "import json\nroom = bytearray(b'x') * (100 << 20)\nprint(json.dumps({'beams': len(json.load(open('results.json')))}))\n";
    place.write("sum.py", sum);
    let text = "sweep: curves\nscript: curve.sh\nresources: {cpu: 100m, memory: 32Mi}\nspace: {seed: {range: [1, 80]}}\n\
                aggregate: {script: sum.py, resources: {memory: 256Mi}}\n";
    let sweep = run(&place, &place.write("curves.yaml", text), 0);
    assert_eq!(beams(&sweep).len(), 80);
    assert_eq!(sweep["truncated"], false);
    assert_eq!(
        sweep["aggregate"]["result"]["beams"], 80,
        "{}",
        sweep["aggregate"]
    );
}
