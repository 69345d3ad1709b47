//! Additional workloads and their checks: sweeps, a killed `prismctl run`, and cancelled or paused jobs.

use serde_json::{Value, json};

use crate::http::Api;
use crate::test_env::TestEnv;
use crate::wait::{TIMEOUT, until};

use super::Random;

/// Number of tasks in the job during which `prismctl run` is killed.
const RUN_TASKS: u64 = 600;

fn resources() -> Value {
    json!({"cpu": "50m", "memory": "32Mi"})
}

/// Submits a sweep of eight beams and returns its ID.
///
/// # Panics
/// If the sweep is rejected.
pub fn submit_sweep(api: &Api) -> String {
    let spec = json!({
        "sweep": "points", "task": "the best of a few points",
        "command": ["sh", "-c", "printf '%s\\n' \"$PRISM_PARAMS\""],
        "space": {"x": {"choice": [1, 2, 3, 4, 5, 6, 7, 8]}},
        "objective": {"maximize": "x"}, "resources": resources(),
    });
    let view = api.post("/api/v1/sweeps", &spec).expect(201).json();
    view["id"].as_str().expect("a sweep has an id").to_owned()
}

/// Waits for a sweep submitted by [`submit_sweep`] to finish.
///
/// # Panics
/// Unless each beam completed exactly once and the correct one is reported as best.
pub fn check_sweep(api: &Api, id: &str) {
    let view = until("the end of a sweep", || {
        let view = api.get(&format!("/api/v1/sweeps/{id}")).expect(200).json();
        (!matches!(view["status"].as_str(), Some("QUEUED" | "RUNNING"))).then_some(view)
    });
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let beams = view["completed"].as_array().expect("a list");
    let indices: Vec<_> = beams.iter().filter_map(|b| b["index"].as_u64()).collect();
    assert_eq!(indices, (0..8).collect::<Vec<_>>(), "{view}");
    assert_eq!(view["best"]["result"]["x"], 8, "{view}");
}

/// Kills `prismctl run` at `kills` random times, half of them together with its supervisor, then
/// lets it finish. Returns the number of tasks.
///
/// # Panics
/// Unless every task has exactly one successful result.
pub fn run_with_kills(random: &mut Random, place: &TestEnv, name: &str, kills: u32) -> u64 {
    let text = format!(
        "job: {name}\ncommand: [sh, -c, 'sleep 0.1; echo done']\narray: {RUN_TASKS}\nresources: {{cpu: 50m, memory: 32Mi}}\n"
    );
    let file = place.write(&format!("{name}.yaml"), text);
    // Use a separate config directory, so that the run does not pick up the context of a daemon in this environment.
    let start = || {
        let mut command = place.command("prismctl");
        command
            .env("XDG_CONFIG_HOME", place.path().join("run"))
            .args(["run", &file, "-o", "ndjson"]);
        place.launch(command)
    };
    for n in 0..kills {
        let mut running = start();
        until("the run to say that it runs", || {
            (running.has_exited() || !running.stderr().is_empty()).then_some(())
        });
        assert!(!running.has_exited(), "kill {n}:\n{}", running.stderr());
        std::thread::sleep(random.duration_below(60));
        running.kill_group();
        if random.below(2) == 0 {
            kill_supervisors(place);
        }
    }
    let results = start().wait(TIMEOUT).expect(0).json_or_lines();
    assert!(
        results.iter().all(|r| r["status"] == "COMPLETED"),
        "{results:?}"
    );
    let mut indices: Vec<u64> = results.iter().filter_map(|r| r["index"].as_u64()).collect();
    indices.sort_unstable();
    assert!(indices.iter().copied().eq(0..RUN_TASKS), "{indices:?}");
    RUN_TASKS
}

/// Kills the supervisors of all embedded nodes in a test environment.
fn kill_supervisors(place: &TestEnv) {
    let runs = place.path().join("state/prism/run");
    for entry in std::fs::read_dir(runs).into_iter().flatten().flatten() {
        if let Some(supervisor) = crate::procs::supervisor(&entry.path().join("node")) {
            crate::procs::kill(supervisor.pid);
        }
    }
}

fn wait_for_job(api: &Api, id: &str) -> Value {
    until("the end of a job", || {
        let view = api.get(&format!("/api/v1/jobs/{id}")).expect(200).json();
        (!matches!(view["status"].as_str(), Some("QUEUED" | "RUNNING"))).then_some(view)
    })
}

/// Cancels one job, and pauses and resumes another.
///
/// # Panics
/// Unless the first ends as cancelled and the second completes.
pub fn check_job_control(api: &Api, number: usize) {
    let submit = |name: &str, command: &str| {
        let spec = json!({"job": format!("{name}-{number}"), "command": ["sh", "-c", command],
            "array": 60, "resources": resources()});
        let view = api.post("/api/v1/jobs", &spec).expect(201).json();
        view["id"].as_str().expect("an id").to_owned()
    };
    let act = |id: &str, action: &str| {
        let response = api.post(&format!("/api/v1/jobs/{id}/{action}"), &json!({}));
        assert!(response.status < 300, "{action}: {}", response.text());
    };
    let (cancelled, paused) = (
        submit("cancelled", "sleep 300"),
        submit("paused", "sleep 0.1"),
    );
    act(&paused, "pause");
    act(&cancelled, "cancel");
    assert_eq!(wait_for_job(api, &cancelled)["status"], "CANCELLED");
    act(&paused, "resume");
    let view = wait_for_job(api, &paused);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    assert_eq!(view["counts"]["completed"], 60, "{view}");
}
