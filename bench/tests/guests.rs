//! Runs the benchmarks that boot guests at their smallest scale.

use prism_test_kit::{every_test, long, needs};

use crate::quick::check;

every_test!(group(guests));

#[test]
#[long]
#[needs(qemu)]
fn microvm_start_measures_times_and_memory() {
    let times = ["bare_qemu_ms", "boot_ratio", "snapshot_speedup"];
    let memory = &check("microvm-start", &times, &[])["metrics"]["per_guest"];
    for part in ["helpers_mib", "guest_init_mib", "prism_mib", "monitor_mib"] {
        assert!(memory[part].as_f64() > Some(0.0), "{memory}");
    }
}
