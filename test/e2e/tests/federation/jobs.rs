//! Tests that the ordinary commands work for a job on another cluster.

use prism_e2e::{TIMEOUT, until};
use prism_test_kit::every_test;
use serde_json::json;

use super::{Sites, cordon, get, items};

every_test!(long);

#[test]
fn a_run_follows_its_job_when_it_overflows() {
    let sites = Sites::start();
    cordon(&sites.home, true);
    let spec = "{job: late, command: echo hello, overflow: {clusters: ['*'], after: 1s}}";
    let file = sites.home.place.write("late.yaml", spec);
    let run = sites.home.place.start("prismctl", &["run", &file]);
    assert!(run.wait(TIMEOUT).expect(0).stdout.contains("hello"));
    assert_eq!(get(&sites.home, "jobs/late")["remote"]["cluster"], "b");
    assert_eq!(sites.jobs_there()[0]["namespace"], "guests");
}

#[test]
fn a_job_does_not_overflow_to_a_cluster_that_failed_since_its_last_check() {
    let sites = Sites::start();
    cordon(&sites.home, true);
    sites.link.cut();
    let overflow = json!({"clusters": ["b"], "after": "1s"});
    let spec = json!({"job": "late", "command": "true", "overflow": overflow});
    let job = sites.home.submit(&spec);
    prism_e2e::until("a failed check", || {
        get(&sites.home, "clusters/b")["error"].as_str().map(drop)
    });
    cordon(&sites.home, false);
    assert!(sites.home.finished(&job)["remote"].is_null());
}

#[test]
fn a_job_that_fits_nowhere_there_ends_with_that_clusters_message() {
    let sites = Sites::start();
    let spec = json!({"job": "big", "command": "true", "cluster": "b", "resources": {"cpu": 900}});
    let job = sites.home.finished(&sites.home.submit(&spec));
    assert_eq!(job["reason"], "no_placement");
    assert!(job["message"].as_str().unwrap().contains("900"), "{job}");
}

#[test]
fn retry_and_removal_act_on_the_other_cluster() {
    let sites = Sites::start();
    let command = r#"echo "{\"attempt\": $PRISM_TASK_ATTEMPT}"; test $PRISM_TASK_ATTEMPT = 2"#;
    let spec = json!({"job": "flaky", "command": command, "retries": 0, "cluster": "b"});
    let job = sites.home.submit(&spec);
    assert_eq!(sites.home.finished(&job)["status"], "FAILED");
    let task = get(&sites.home, "explain/flaky.0");
    assert!(
        task["summary"].as_str().unwrap().contains("attempt 1"),
        "{task}"
    );
    sites
        .home
        .api()
        .post(&format!("/api/v1/jobs/{job}/retry"), &json!({}))
        .expect(200);
    assert_eq!(sites.home.finished(&job)["status"], "COMPLETED");
    assert_eq!(sites.home.results(&job)[0]["result"], json!({"attempt": 2}));
    let events = sites
        .home
        .api()
        .get("/api/v1/jobs/flaky/results?format=sse")
        .text();
    let end = events.split("event: end\n").nth(1).unwrap();
    assert!(
        end.starts_with(&format!("data: {{\"id\":\"{job}\"")),
        "{end}"
    );
    sites.home.ctl(&["job", "rm", &job]).expect(0);
    until("the removal there", || {
        sites.jobs_there().is_empty().then_some(())
    });
}

#[test]
fn a_sweep_is_paused_resumed_and_finished_on_the_other_cluster() {
    let sites = Sites::start();
    let spec = json!({
        "sweep": "tune",
        "cluster": "b",
        "command": r#"echo '{"loss": {x}}'; test {x} = 1 || sleep 600"#,
        "concurrency": 1,
        "space": {"x": [1, 2, 3]},
        "objective": {"minimize": "loss"},
    });
    let post = |path: &str, body| {
        sites
            .home
            .api()
            .post(&format!("/api/v1/sweeps{path}"), body)
    };
    let nothing = json!({});
    post("", &spec).expect(201);
    sites.until_job("tune", "a result", |job| job["counts"]["completed"] == 1);
    for (action, is_paused) in [("/tune/pause", true), ("/tune/resume", false)] {
        post(action, &nothing).expect(200);
        until(action, || {
            (sites.jobs_there()[0]["paused"] == is_paused).then_some(())
        });
    }
    post("/tune/finish", &nothing).expect(200);
    assert_eq!(sites.home.finished("tune")["status"], "COMPLETED");
    assert_eq!(
        items(&sites.home, "sweeps")[0]["best"]["point"],
        json!({"x": 1})
    );
}

#[test]
fn secrets_travel_only_on_request_and_leave_nothing_behind() {
    let sites = Sites::start();
    for (server, namespace, value) in [
        (&sites.home, "default", "ours"),
        (&sites.other, "guests", "theirs"),
    ] {
        let path = format!("/api/v1/secrets/key?namespace={namespace}");
        server
            .api()
            .send("PUT", &path, &[], value.as_bytes())
            .expect(200);
    }
    let before = items(&sites.other, "secrets");
    let mut spec = json!({
        "job": "secret",
        "command": "test \"$KEY\" = ours",
        "cluster": "b",
        "secrets": [{"name": "key", "env": "KEY"}],
    });
    sites.home.api().post("/api/v1/jobs", &spec).expect(400);
    spec["export_secrets"] = true.into();
    assert_eq!(
        sites.home.finished(&sites.home.submit(&spec))["status"],
        "COMPLETED"
    );
    until("the secret's removal", || {
        (items(&sites.other, "secrets") == before).then_some(())
    });
}

#[test]
fn a_forced_removal_deletes_exported_secrets() {
    let sites = Sites::start();
    sites.hold_other(true);
    sites
        .home
        .api()
        .send("PUT", "/api/v1/secrets/key", &[], "ours".as_bytes())
        .expect(200);
    let job = sites.home.submit(&json!({
        "job": "secret",
        "command": "true",
        "cluster": "b",
        "secrets": [{"name": "key", "env": "KEY"}],
        "export_secrets": true,
    }));
    sites.until_accepted(&job);
    let exported = || items(&sites.other, "secrets?namespace=guests").len();
    assert_eq!(exported(), 1);
    sites.home.ctl(&["cluster", "rm", "b", "--force"]).expect(0);
    until("the cleanup", || {
        (exported() == 0 && sites.jobs_there()[0]["status"] == "CANCELLED").then_some(())
    });
}
