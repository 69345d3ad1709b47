//! Tests the service network, published ports and routes. Each test has its own network namespace. Needs root.

mod https;
mod metrics;
mod names;
mod pools;
mod readiness;
mod stop_order;
mod traffic;

use prism_e2e::TestEnv;

use crate::attachments::{AS_ROOT, AS_USER, on_machine_as};
use crate::workloads::script;

pub(crate) const HELPERS: &str = include_str!("services/helpers.sh");
pub(crate) const THREE_NODES: &str = include_str!("services/three-nodes.sh");

/// Stops all nodes and checks that `prismd end` leaves no proxy or router.
pub(crate) const SHUTDOWN: &str = r#"
for node in "${workers[@]}" s1; do power_off $node; done
soon ends 1 pgrep -f " (proxy|router) $PWD/"
shopt -s nullglob; lacks 'panicked at' cat *.log */data/proxy/*.log"#;

/// Runs a script that starts its own nodes.
pub(crate) fn run_as(account: &str, lines: &str) {
    // The ordinary account may be unable to read the checkout.
    let prepare = format!(
        "cp -r '{}'/*.py '{}' .",
        TestEnv::repo("test/e2e/tests/services"),
        TestEnv::repo("examples/stack"),
    );
    on_machine_as(
        account,
        &prepare,
        &script(&[HELPERS, lines, SHUTDOWN].concat()),
    );
}

fn run_as_both(lines: &str) {
    run_as(AS_ROOT, lines);
    run_as(AS_USER, lines);
}
