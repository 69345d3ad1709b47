//! Tests that a full, read-only, slow or failing disk loses no acknowledged data. New work is rejected with the reason, running
//! work continues, and the store stops immediately if its on-disk state is uncertain.

use prism_e2e::chaos::{Daemon, Shim, Tmpfs};
use prism_e2e::{ExpectedSandboxes, Oracle, until};
use prism_test_kit::{assert_contains, long, needs};
use rustix::io::Errno;
use serde_json::{Value, json};

fn daemon_with_shim(shim: &Shim) -> Daemon {
    let [preload, control] = shim.env();
    Daemon::new()
        .with_env(preload.0, preload.1)
        .with_env(control.0, control.1)
}

fn job(name: &str, command: &str, array: u64) -> Value {
    json!({"job": name, "command": ["sh", "-c", command], "array": array,
        "resources": {"cpu": "50m", "memory": "16Mi", "disk": "64Ki"}})
}

/// Asserts that the response is a retryable rejection that names the full disk.
fn assert_refused_for_space(response: &prism_e2e::Response) {
    assert_eq!(response.status, 507, "{}", response.text());
    let body = response.json();
    assert_eq!(body["reason"], "pressure", "{body}");
    assert_eq!(body["outcome"], "not_applied", "{body}");
    assert_eq!(body["retryable"], true, "{body}");
    let message = body["message"].as_str().expect("a text");
    assert_contains!(message, "data disk of");
    assert_contains!(message, "free space");
}

#[test]
#[needs(root)]
fn a_full_disk_rejects_new_work_and_running_work_continues() {
    let disk = Tmpfs::new(16).expect("a small disk");
    let mut daemon = Daemon::new().with_data(&disk.path().join("data"));
    daemon.start().expect("it starts on a small disk");
    let mut oracle = Oracle::new(daemon.api(), "full").expect("an oracle");
    oracle.submit(daemon.api(), 20).expect("a job");
    let api = oracle.api(daemon.api());
    let running = job("running", "while [ ! -e /tmp/x ]; do sleep 0.2; done", 1);
    let running = api.post("/api/v1/jobs", &running).expect(201).json();
    let running = running["id"].as_str().expect("an id").to_owned();
    let running_count = || {
        let view = api
            .get(&format!("/api/v1/jobs/{running}"))
            .expect(200)
            .json();
        view["counts"]["running"].as_u64().unwrap_or(0)
    };
    until("the job to run", || (running_count() == 1).then_some(()));

    disk.fill();
    assert_refused_for_space(&api.post("/api/v1/jobs", &job("more", "true", 1)));
    assert_refused_for_space(&api.post("/api/v1/sandboxes", &json!({})));
    assert_eq!(running_count(), 1, "running tasks continue");
    // Cancelling must fit in the reserved disk space.
    api.post(&format!("/api/v1/jobs/{running}/cancel"), &json!({}))
        .expect(200);
    until("the end of the job", || {
        (running_count() == 0).then_some(())
    });

    disk.free();
    until("work to be taken again", || {
        oracle.submit(daemon.api(), 5).ok()
    });
    oracle
        .check(daemon.api(), ExpectedSandboxes::Live)
        .expect("all is there");
    daemon.kill();
    daemon.start().expect("it starts again");
    oracle
        .check(daemon.api(), ExpectedSandboxes::Live)
        .expect("all is there");
    daemon.place.assert_no_panic();
    daemon.stop().expect("it runs").expect(0);
}

#[test]
#[long]
fn the_supervisor_survives_journal_write_failures() {
    let shim = Shim::new().expect("a shim");
    let mut daemon = daemon_with_shim(&shim);
    daemon.start().expect("it starts");
    let mut oracle = Oracle::new(daemon.api(), "journal").expect("an oracle");
    oracle.submit(daemon.api(), 50).expect("a job");
    let supervisor = daemon.supervisor();
    // Fail writes to its log file too: the supervisor must survive being unable to log.
    let files = daemon.data().join("supervisor");
    shim.fail("write", &files, Errno::NOSPC, 0);
    oracle.submit(daemon.api(), 50).expect("a job");
    oracle
        .check(daemon.api(), ExpectedSandboxes::Live)
        .expect("all is recorded");
    assert!(shim.injected_count() > 0, "the fault was never given");
    shim.set("");
    oracle.submit(daemon.api(), 50).expect("a job");
    oracle
        .check(daemon.api(), ExpectedSandboxes::Live)
        .expect("all is recorded");
    assert_eq!(daemon.supervisor(), supervisor, "it never died");
}

#[test]
#[long]
fn a_failed_sync_stops_prismd_without_losing_acknowledged_work() {
    for (call, error, expected) in [
        ("sync", Errno::IO, "cannot sync"),
        ("write", Errno::IO, "cannot write"),
        ("write", Errno::ROFS, "cannot write"),
    ] {
        let shim = Shim::new().expect("a shim");
        let mut daemon = daemon_with_shim(&shim);
        daemon.start().expect("it starts");
        let mut oracle = Oracle::new(daemon.api(), "sync").expect("an oracle");
        oracle.submit(daemon.api(), 40).expect("a job");
        let log = daemon.data().join("store/log");
        shim.fail(call, &log, error, 3);
        let mut sent = 0;
        while daemon.is_up() && sent < 50 {
            // The request that triggers the fault gets no response.
            let _ = oracle.submit(daemon.api(), 3);
            sent += 1;
        }
        let output = daemon.wait_for_exit();
        assert_eq!(output.code, Some(70), "{}", output.stderr);
        let stderr = &output.stderr;
        assert_contains!(stderr, expected, &*log.to_string_lossy());
        assert_contains!(stderr, "the store is stopping");
        assert_contains!(stderr, "prismctl explain PRISM-D004");
        assert_eq!(shim.injected_count(), 1, "it was never tried again");
        shim.set("");
        daemon.start().expect("it starts again");
        oracle
            .check(daemon.api(), ExpectedSandboxes::Live)
            .expect("all is there");
    }
}

#[test]
#[long]
fn a_slow_disk_is_tolerated_and_logged() {
    let shim = Shim::new().expect("a shim");
    let mut daemon = daemon_with_shim(&shim);
    daemon.start().expect("it starts");
    let mut oracle = Oracle::new(daemon.api(), "slow").expect("an oracle");
    shim.slow("sync", &daemon.data().join("store"), 1_100);
    oracle.submit(daemon.api(), 10).expect("a job");
    let sandbox = oracle.sandbox(daemon.api()).expect("a sandbox");
    oracle
        .write_file(daemon.api(), sandbox, b"slow")
        .expect("a file");
    shim.set("");
    oracle
        .check(daemon.api(), ExpectedSandboxes::Live)
        .expect("all is there");
    assert!(shim.injected_count() > 0, "the fault was never given");
    assert_contains!(daemon.stderr(), "the disk is slow");
}

#[test]
fn an_unwritable_directory_fails_startup_with_its_path() {
    let shim = Shim::new().expect("a shim");
    for (call, subpath, error, expected) in [
        ("open", "store", Errno::ROFS, "Read-only file system"),
        ("open", "store", Errno::NOSPC, "No space left on device"),
        ("open", "store/lock", Errno::IO, "Input/output error"),
    ] {
        let daemon = daemon_with_shim(&shim);
        shim.fail(call, &daemon.data().join(subpath), error, 0);
        let output = daemon.start_expecting_failure();
        let stderr = &output.stderr;
        assert_ne!(output.code, Some(0), "{stderr}");
        assert_contains!(stderr, expected);
        assert_contains!(stderr, &*daemon.data().to_string_lossy());
        assert_contains!(stderr, "PRISM-D00");
        shim.set("");
    }
}

/// Copies a data directory, preserving attributes and holes.
fn copy_dir(data: &std::path::Path, to: &std::path::Path) {
    let copied = std::process::Command::new("cp")
        .args(["-a", "--sparse=always", "--"])
        .args([data, to])
        .status()
        .expect("cp is there");
    assert!(copied.success(), "the copy failed");
}

/// Lists a node's durable files, each with the number of corruptions to try.
fn durable_files(data: &std::path::Path) -> Vec<(std::path::PathBuf, u64)> {
    let mut files = vec![
        (data.join("node.json"), 4),
        (data.join("supervisor/journal"), 6),
        (data.join("worker/sandboxes/journal"), 6),
        (data.join("store/vote"), 1),
        (data.join("store/tail"), 1),
        (data.join("store/format"), 1),
    ];
    for (dir, extension) in [("worker/snapshots", "json"), ("store/log", "seg")] {
        let entries = std::fs::read_dir(data.join(dir)).expect("it is there");
        let paths = entries.map(|e| e.expect("an entry").path());
        files.extend(
            paths
                .filter(|p| p.extension().is_some_and(|e| e == extension))
                .map(|p| (p, 2)),
        );
    }
    files
}

#[test]
#[long]
fn corruption_is_reported_with_file_and_offset_or_is_harmless() {
    let mut daemon = Daemon::new();
    daemon.start().expect("it starts");
    let mut oracle = Oracle::new(daemon.api(), "damage").expect("an oracle");
    let sandbox = oracle.sandbox(daemon.api()).expect("a sandbox");
    oracle
        .write_file(daemon.api(), sandbox, b"kept")
        .expect("a file");
    oracle
        .exec(daemon.api(), sandbox, &["true"])
        .expect("an exec");
    oracle.snapshot(daemon.api(), sandbox).expect("a snapshot");
    oracle.submit(daemon.api(), 100).expect("a job");
    oracle
        .check(daemon.api(), ExpectedSandboxes::Live)
        .expect("all is there");
    daemon.kill();
    daemon.kill_supervisor();
    let mut random = prism_e2e::chaos::Random::new("damaged files");
    let mut detected = 0;
    for (file, trials) in durable_files(daemon.data()) {
        let name = file.strip_prefix(daemon.data()).expect("it is beneath");
        for trial in 0..trials {
            let mut restarted = Daemon::new();
            let data = restarted.place.path().join("copy");
            copy_dir(daemon.data(), &data);
            restarted = restarted.with_data(&data);
            let mut bytes = std::fs::read(data.join(name)).expect("it can be read");
            // A segment is padded with zeros after its last entry.
            let used = bytes
                .iter()
                .rposition(|b| *b != 0)
                .expect("it holds something")
                + 1;
            let offset = usize::try_from(random.below(used as u64)).expect("a size fits");
            let damage = if trial % 3 == 2 {
                bytes.truncate(offset);
                format!("{} cut at {offset}", name.display())
            } else {
                bytes[offset] ^= 1 << (offset % 8);
                format!("{} flipped at {offset}", name.display())
            };
            std::fs::write(data.join(name), bytes).expect("it can be written");
            let file_name = name.to_string_lossy();
            let locates_damage = |error: &str| {
                error.contains(&*file_name) && (error.contains("byte") || error.contains("offset"))
            };
            match restarted.start() {
                Ok(()) => {
                    // A damaged snapshot record does not prevent startup, but requests for it fail.
                    if let Err(e) = oracle
                        .clone()
                        .check(restarted.api(), ExpectedSandboxes::MayBeLost)
                    {
                        let error = format!("{e:?}");
                        assert!(locates_damage(&error), "{damage}: {error}");
                        detected += 1;
                    }
                }
                Err(e) => {
                    let error = format!("{e:?}");
                    assert!(locates_damage(&error), "{damage}: {error}");
                    detected += 1;
                }
            }
            restarted.place.assert_no_panic();
        }
    }
    assert!(detected >= 10, "only {detected} were noticed");
}
