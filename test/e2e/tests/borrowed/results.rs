//! Logs and outputs outlive the borrowed machine.

use std::fs;

use prism_e2e::until;
use serde_json::json;

use super::{CPUS, Cluster, exit_of};

#[test]
fn logs_and_outputs_are_readable_after_removal_and_deleted_with_the_job() {
    let mut cluster = Cluster::new("1s");
    let job = cluster.submit(
        3,
        "case $PRISM_TASK_INDEX in
        0) mkdir out; seq 900000 > out/large; : > out/empty; seq 400000; echo warning >&2;;
        1) echo quiet > out;;
        2) echo broken >&2; exit 3;;
    esac",
    );
    exit_of(cluster.start_machine(&[]), 0);
    let server = &cluster.server;
    assert_eq!(server.finished(&job)["status"], "PARTIALLY_COMPLETED");

    let numbers = |last| (1..=last).map(|n| format!("{n}\n")).collect::<String>();
    assert!(cluster.logs(&job, "task=0") == numbers(400_000));
    assert_eq!(cluster.logs(&job, "task=0&stream=stderr"), "warning\n");
    assert_eq!(cluster.logs(&job, "task=1"), "");
    assert_eq!(
        cluster.logs(&job, "task=2&stream=stderr&follow=true"),
        "broken\n"
    );
    server.ctl(&["job", "files", &job, "-d", "files"]).expect(0);
    let file = |path| fs::read_to_string(server.place.work().join("files").join(path)).unwrap();
    assert!(file("0/out/large") == numbers(900_000));
    assert_eq!([file("0/out/empty"), file("1/out")], ["", "quiet\n"]);

    let dirs = ["logs", "kept"].map(|dir| server.place.data().join("worker").join(dir).join(&job));
    assert!(dirs.iter().all(|dir| dir.exists()));
    server.ctl(&["job", "rm", &job]).expect(0);
    until("the server to delete the files", || {
        dirs.iter().all(|dir| !dir.exists()).then_some(())
    });
}

#[test]
fn a_sweep_keeps_its_aggregate_curves_and_files() {
    let mut cluster = Cluster::new("1s");
    let script = r#"echo '{"loss": 9}'; echo "{\"loss\": $X}"; echo $X > model"#;
    let sweep = json!({
        "sweep": "offloaded",
        "space": {"x": [1, 2]},
        "env": {"X": "{x}"},
        "command": ["sh", "-c", script],
        "objective": {"minimize": "loss"},
        "aggregate": ["sh", "-c", "grep -c loss results.json"],
        "resources": {"cpu": CPUS, "memory": "64Mi"},
        "outputs": ["model"],
        "pools": ["burst"],
    });
    let view = cluster
        .server
        .api()
        .post("/api/v1/sweeps", &sweep)
        .expect(201)
        .json();
    let id = view["id"].as_str().unwrap();
    exit_of(cluster.start_machine(&[]), 0);
    assert_eq!(cluster.server.finished(id)["status"], "COMPLETED");
    let get = |path: String| cluster.server.api().get(&path).expect(200);
    assert_eq!(
        get(format!("/api/v1/jobs/{id}/file?task=1&path=model")).text(),
        "2\n"
    );
    assert_ne!(cluster.logs(id, "task=2"), "");
    let curves = get(format!(
        "/api/v1/sweeps/{id}/analysis?beam=1&curve_wait=20s"
    ))
    .json();
    let curve = curves["curves"]
        .as_array()
        .unwrap()
        .iter()
        .find(|curve| curve["index"] == 1);
    assert_eq!(curve.unwrap()["values"], json!([9.0, 2.0]), "{curves}");
}
