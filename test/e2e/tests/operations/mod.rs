//! Tests that routine cluster operations either succeed or are rejected with a suggested command.

mod clients;
mod clocks;
mod durability;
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
use prism_store_kit::etcd::{Etcd, has_etcd};

/// Runs lines that have the words of `machines.sh`.
fn run(lines: &str) {
    TestEnv::new().bash(&format!("{}{lines}", include_str!("machines.sh")));
}

/// The same with `ahead HOURS`.
fn with_clock(lines: &str) {
    let shim = Shim::new().expect("a shim");
    let [(_, library), (_, control)] = shim.env();
    run(&format!("SHIM={library:?} CONTROL={control:?}\n{lines}"));
}

/// Once with each store.
fn on_both_stores(lines: &str) {
    run(lines);
    if !has_etcd() {
        prism_test_kit::skip!("etcd is not installed");
    }
    let etcd = Etcd::start(&[]);
    run(&format!(
        "store=(--store=etcd --etcd-endpoints={})\n{lines}",
        etcd.url
    ));
}

/// For lines that mount something.
fn as_root(lines: &str) {
    if !rustix::process::geteuid().is_root() {
        prism_test_kit::skip_optional!("needs root");
    }
    run(lines);
}

/// For lines that make networks, or mounts that nobody else is to see.
fn in_own_network(lines: &str) {
    if !rustix::process::geteuid().is_root() {
        prism_test_kit::skip_optional!("needs root");
    }
    let place = TestEnv::new();
    let all = format!("ip link set lo up\n{}{lines}", include_str!("machines.sh"));
    let file = place.write("lines.sh", all);
    place.bash(&format!(
        "export -f $(compgen -A function); unshare -n -m bash -euo pipefail {file}"
    ));
}
