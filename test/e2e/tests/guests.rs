//! Tests VMs and microVMs, emulated where KVM is missing. Needs root and the guests of `test/guests/build.sh`.

mod agents;
mod e2b;
mod forks;
mod jobs;
mod nesting;
mod pauses;
mod sandboxes;
mod setup;
mod vms;
mod workloads;

use prism_e2e::Server;
use prism_test_kit::every_test;

use crate::sandboxes::Isolation;
use crate::workloads::assert_clean_stop;

every_test!(group(guests), needs(qemu));

/// The output of `test/guests/build.sh`.
const GUESTS: &str = "/opt/prism-test/guests";

const MICROVM: Isolation = Isolation {
    name: "microvm",
    server_flags: &[
        "--allow-emulation",
        "--microvm-kernel=/opt/prism-test/guests/kernel",
        "--microvm-modules=/opt/prism-test/guests/modules",
        "--pressure-threshold=1",
    ],
    small_cpu: "1",
    small_memory: "128Mi",
};

fn start_server(flags: &[&str]) -> Server {
    MICROVM.start_server(flags)
}

/// Exports the guest settings, for local runs and for servers that a script starts.
fn shell_settings() -> String {
    format!(
        "export PRISM_ALLOW_EMULATION=true PRISM_MICROVM_KERNEL={GUESTS}/kernel PRISM_MICROVM_MODULES={GUESTS}/modules\n"
    )
}

/// Prepends the settings and shell helpers for microVMs.
fn microvm_script(lines: &str) -> String {
    let lines = [&shell_settings(), include_str!("guests/microvm.sh"), lines].concat();
    crate::workloads::script(&MICROVM.script(&lines))
}

/// Runs a script against a new server that has the image `busybox`, then checks for leftovers.
fn with_busybox(lines: &str) {
    let mut server = start_server(&["--allow-plain"]);
    server.bash(&microvm_script(&format!("load_busybox\n{lines}")));
    assert_clean_stop(&mut server);
}
