//! Durable agents in microVMs.

use prism_test_kit::{long, needs};

#[test]
#[long]
#[needs(namespaces)]
fn a_killed_guest_recovers_its_files_and_journal() {
    crate::agents::run(&super::shell_settings(), "microvm.sh");
}
