//! Durable agents in microVMs.

#[test]
fn a_killed_guest_recovers_its_files_and_journal() {
    crate::agents::run(&super::shell_settings(), "microvm.sh");
}
