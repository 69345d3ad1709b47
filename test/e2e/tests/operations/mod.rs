//! Tests that routine cluster operations either succeed or are rejected with a suggested command.

mod clients;
mod clocks;
mod digits_pipeline;
mod durability;
mod failover;
mod pipeline_cache;
mod pipeline_recovery;
mod restarts;
mod room;
mod secrets;
mod servers;
mod streams;
mod tasks;
mod teams;
mod top;
mod worker_away;
mod workers;

use prism_e2e::TestEnv;
use prism_e2e::chaos::Shim;
use prism_store_kit::etcd::Etcd;
use prism_test_kit::every_test;

every_test!(group(cluster));

/// Runs a bash script with the helper functions from `machines.sh`.
fn run(script: &str) {
    TestEnv::new().bash(&format!("{}{script}", include_str!("machines.sh")));
}

/// Like [`run`], but the script can shift the clock with `ahead HOURS`.
fn with_clock(script: &str) {
    let shim = Shim::new().expect("a shim");
    let [(_, library), (_, control)] = shim.env();
    run(&format!("SHIM={library:?} CONTROL={control:?}\n{script}"));
}

/// Runs a script twice: with the built-in store and with etcd.
fn on_both_stores(script: &str) {
    run(script);
    let etcd = Etcd::start(&[]);
    run(&format!(
        "store=(--store=etcd --etcd-endpoints={})\n{script}",
        etcd.url
    ));
}

/// Runs a script in private network and mount namespaces. Needs root.
fn in_own_network(script: &str) {
    let env = TestEnv::new();
    let full_script = format!("ip link set lo up\n{}{script}", include_str!("machines.sh"));
    let file = env.write("lines.sh", full_script);
    env.bash(&format!(
        "export -f $(compgen -A function); unshare -n -m bash -euo pipefail {file}"
    ));
}
