//! A small workload that exercises each kind of operation and continues after rejected requests.

use anyhow::Result;
use prism_e2e::{Api, Oracle};
use serde_json::json;

use super::image;

/// Number of tasks in the first job.
const TASKS: u64 = 24;
/// Argument size, in bytes. A few such arguments fill the journal.
const LONG_ARG_BYTES: usize = 100_000;

/// Error messages of the requests that were rejected or unanswered.
pub type Failures = Vec<String>;

fn record<T>(failures: &mut Failures, label: &str, outcome: Result<T>) -> Option<T> {
    outcome
        .map_err(|e| failures.push(format!("{label}: {e:#}")))
        .ok()
}

/// Exercises jobs with and without files, image loading, sandbox files and execs, snapshots and restores.
pub fn mixed(oracle: &mut Oracle, api: &Api, archive: &str) -> Failures {
    let mut failures = Failures::new();
    let errors = &mut failures;
    record(errors, "job", oracle.submit(api, TASKS));
    record(
        errors,
        "job with files",
        with_files(oracle, api, "the file\n"),
    );
    record(errors, "image", oracle.image(api, archive, image::NAME));
    if let Some(sandbox) = record(errors, "sandbox", oracle.sandbox(api)) {
        record(errors, "file", oracle.write_file(api, sandbox, b"one"));
        record(errors, "exec", oracle.exec(api, sandbox, &["echo", "done"]));
        record(errors, "snapshot", oracle.snapshot(api, sandbox));
        record(errors, "restore", oracle.restore(api));
        record(errors, "file", oracle.write_file(api, sandbox, b"two"));
    }
    failures
}

/// Submits a job whose tasks need an uploaded file.
pub fn with_files(oracle: &mut Oracle, api: &Api, content: &str) -> Result<String> {
    let spec = json!({
        "command": ["test", "-s", "data.txt"],
        "files": [{"path": "data.txt", "content": content}],
        "resources": {"cpu": "50m", "memory": "32Mi"},
    });
    oracle.submit_spec(api, spec, 2)
}

/// Submits `count` jobs of 1 MiB each.
pub fn large_jobs(oracle: &mut Oracle, api: &Api, count: usize) -> Failures {
    let mut failures = Failures::new();
    for _ in 0..count {
        // Identical content would be deduplicated.
        let number = oracle.acknowledged().jobs + failures.len() as u64;
        let content = format!("{number} {}\n", "x".repeat(1 << 20));
        record(
            &mut failures,
            "large job",
            with_files(oracle, api, &content),
        );
    }
    failures
}

/// Runs execs with long arguments. Each is written to the sandbox journal twice.
pub fn long_execs(oracle: &mut Oracle, api: &Api, count: usize) -> Failures {
    let mut failures = Failures::new();
    let Some(sandbox) = record(&mut failures, "sandbox", oracle.sandbox(api)) else {
        return failures;
    };
    let long = "y".repeat(LONG_ARG_BYTES);
    for _ in 0..count {
        let run = oracle.exec(api, sandbox, &["true", &long]);
        record(&mut failures, "long program", run);
    }
    failures
}

/// Submits a task that prints 20 MiB, of which 16 MiB are retained.
pub fn large_output(oracle: &mut Oracle, api: &Api) -> Failures {
    let mut failures = Failures::new();
    let spec = json!({
        "command": ["head", "-c", "20971520", "/dev/zero"],
        "resources": {"cpu": "50m", "memory": "32Mi"},
    });
    record(&mut failures, "job", oracle.submit_spec(api, spec, 1));
    failures
}
