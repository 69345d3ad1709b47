//! Tests measuring a running sandbox.

use super::with_box;

#[test]
fn usage_counts_files_and_processes_without_ending_a_pause() {
    with_box(
        r#"
inside 'head -c 20M /dev/zero > f; while :; do :; done &'; sb pause box; sb usage box > usage
grep -E 'cpu +0m' usage; grep -E 'disk +20' usage; grep -E 'processes +1' usage
# With cgroup v1, the test's cleanup could not kill frozen processes.
sb resume box
"#,
    );
}
