//! Tests what happens while the other cluster is unreachable.

use prism_e2e::{TIMEOUT, until};
use serde_json::json;

use super::{Sites, get};

const SWEEP: &str = "
sweep: tune
cluster: b
project: .
python: none
command: sh train.sh {x}
outputs: [model.txt]
space: {x: [1, 2, 3, 4]}
objective: {minimize: loss}
";
const TRAIN: &str = r#"echo "$(cat data/prefix) $1" > model.txt
echo "{\"loss\": $(( ($1 - 3) * ($1 - 3) ))}"
"#;

#[test]
fn a_sweep_returns_its_best_result_and_files_although_the_link_is_cut_twice() {
    let sites = Sites::start();
    let place = &sites.home.place;
    std::fs::create_dir(place.work().join("data")).unwrap();
    place.write("data/prefix", "model");
    place.write("train.sh", TRAIN);
    sites.hold_other(true);
    let run = place.start(
        "prismctl",
        &["run", &place.write("tune.yaml", SWEEP), "-o", "json"],
    );
    until("the submission", || {
        (sites.home.api().get("/api/v1/jobs/tune").status == 200).then_some(())
    });
    sites.until_accepted("tune");

    sites.cut_until_unknown("tune");
    sites.link.restore();
    sites.until_job("tune", "an answer", |job| {
        job["remote"]["unknown_since"].is_null()
    });

    // The sweep runs and finishes during the second cut.
    sites.cut_until_unknown("tune");
    let there = sites.jobs_there()[0].clone();
    sites.hold_other(false);
    sites.other.finished(there["id"].as_str().unwrap());
    sites.link.restore();

    let sweep = run.wait(TIMEOUT).expect(0).json();
    assert_eq!(sweep["id"], get(&sites.home, "jobs/tune")["id"]);
    assert_eq!(sweep["best"]["point"], json!({"x": 3}));
    assert_eq!(sweep["completed"].as_array().unwrap().len(), 4);
    let path = format!(
        "/api/v1/jobs/tune/file?task={}&path=model.txt",
        sweep["best"]["index"]
    );
    assert_eq!(sites.home.api().get(&path).expect(200).text(), "model 3\n");
    assert_eq!(sites.jobs_there().len(), 1);
}

#[test]
fn a_cancellation_survives_an_outage_and_a_restart_of_the_leader() {
    let mut sites = Sites::start();
    let job = sites
        .home
        .submit(&json!({"job": "long", "command": "sleep 600", "cluster": "b"}));
    sites.until_job(&job, "the start", |job| job["counts"]["running"] == 1);
    sites.cut_until_unknown(&job);
    sites
        .home
        .api()
        .post(&format!("/api/v1/jobs/{job}/cancel"), &json!({}))
        .expect(200);
    sites.home.api().delete("/api/v1/clusters/b").expect(409);
    let refusal = sites
        .home
        .api()
        .get(&format!("/api/v1/jobs/{job}/logs"))
        .expect(503);
    assert_eq!(refusal.json()["cause"], "cluster_unreachable");
    assert_eq!(get(&sites.home, "clusters")["missing"], json!(["b"]));

    sites.home.kill();
    sites.home.restart();
    assert_eq!(
        get(&sites.home, &format!("jobs/{job}"))["status"],
        "RUNNING"
    );
    sites.link.restore();
    assert_eq!(sites.home.finished(&job)["status"], "CANCELLED");
    assert_eq!(sites.jobs_there()[0]["status"], "CANCELLED");
}

#[test]
fn rerun_after_runs_the_job_at_home_and_removes_the_old_copy() {
    let sites = Sites::start();
    sites.hold_other(true);
    let spec = json!({"job": "again", "command": "true", "cluster": "b", "rerun_after": "1s"});
    let job = sites.home.submit(&spec);
    sites.until_accepted(&job);
    sites.link.cut();
    let finished = sites.home.finished(&job);
    assert_eq!(
        (&finished["status"], &finished["remote"]),
        (&json!("COMPLETED"), &json!(null))
    );
    assert_eq!(sites.jobs_there().len(), 1);
    sites.link.restore();
    until("the removal of the copy", || {
        sites.jobs_there().is_empty().then_some(())
    });
}
