//! Runs the cluster example (three servers, three workers) with fewer tasks. Every result must be recorded exactly once despite a
//! killed leader and a partitioned worker.

use std::process::Command;
use std::time::Duration;

use prism_e2e::{Output, TestEnv};
use prism_test_kit::{every_test, needs};

every_test!(group(cluster), long);

/// Timeout for one run, which takes about 30 seconds on an idle machine.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

fn run(args: &[&str]) -> Output {
    let place = TestEnv::new();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/cluster/run.sh");
    let prismd = place.command("prismd");
    let bin_dir = std::path::Path::new(prismd.get_program());
    let bin_dir = bin_dir.parent().expect("it is in a directory");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let search_path = std::iter::once(bin_dir.to_owned()).chain(std::env::split_paths(&path));
    let mut command = Command::new("bash");
    command
        .arg(script)
        .args(args)
        .current_dir(place.work())
        .env("TMPDIR", place.path().join("tmp"))
        .env("PATH", std::env::join_paths(search_path).expect("paths"))
        // Make the script create its own namespace even if the tests already run in one.
        .env_remove("CLUSTER_INSIDE");
    place.launch(command).wait(RUN_TIMEOUT)
}

#[track_caller]
fn assert_expected_output(output: &Output, tasks: u32) {
    let stdout = &output.stdout;
    let lines = [
        "is killed".to_owned(),
        "leads\n".to_owned(),
        "w2 is cut off until it is given up\n".to_owned(),
        "w2 is OFFLINE since ".to_owned(),
        "w2 is there again\n".to_owned(),
        format!("{tasks} results of {tasks} tasks, {tasks} of them distinct"),
    ];
    let mut offset = 0;
    for line in &lines {
        let found = stdout[offset..].find(line.as_str());
        offset += found.unwrap_or_else(|| panic!("{line}: {stdout}\n{}", output.stderr));
    }
}

#[test]
#[needs(iptables)]
fn example_runs_behind_nat_with_raft() {
    let output = run(&["--namespaces", "400"]).expect(0);
    assert_expected_output(&output, 400);
}

#[test]
#[needs(etcd, iptables, openssl)]
fn example_runs_behind_nat_with_etcd() {
    let output = run(&["--namespaces", "--store=etcd", "400"]).expect(0);
    assert_expected_output(&output, 400);
}

#[test]
fn example_runs_without_network_namespaces() {
    let output = run(&["300"]).expect(0);
    assert_expected_output(&output, 300);
}
