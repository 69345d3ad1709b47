//! Tests that tasks and sandboxes can access only the hosts and devices granted to them. Each test runs in its own Linux
//! namespaces.

mod devices;
mod dns;
mod egress_proxy;
mod machine;
mod model_keys;
mod network;
mod request_rules;
mod rule_changes;
mod workloads;

pub(crate) use machine::{AS_ROOT, AS_USER, accounts, on_machine_as};

use prism_test_kit::every_test;

every_test!(group(networks), needs(namespaces));

/// Runs `script` once for each of the [`accounts`], in fresh namespaces.
fn on_machine(prepare: &str, script: &str) {
    for account in accounts() {
        on_machine_as(account, prepare, script);
    }
}
