//! Tests that benchmarks refuse unoptimised builds.

use std::fs;
use std::process::Command;

#[test]
fn debug_binaries_are_named_and_not_measured() {
    let target = tempfile::tempdir().unwrap();
    let binaries = target.path().join("debug");
    fs::create_dir(&binaries).unwrap();
    fs::write(binaries.join("prismd"), "").unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_prism-bench"))
        .args(["idle-footprint", "--quick"])
        .env("PRISM_BIN_DIR", &binaries)
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("prismd=debug"), "{stderr}");
    assert!(output.stdout.is_empty());
}
