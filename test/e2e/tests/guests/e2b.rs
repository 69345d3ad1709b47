//! Tests the E2B API on microVMs.

use prism_test_kit::{long, needs};

use crate::e2b::{bash, pytest};

#[test]
#[long]
#[needs(e2b, iproute2)]
fn copies_keep_memory_where_possible() {
    let flags = [
        "--e2b-isolation=microvm",
        "--e2b-template=code-interpreter-v1=python",
        "--allow-emulation",
        "--microvm-kernel=/opt/prism-test/guests/kernel",
        "--microvm-modules=/opt/prism-test/guests/modules",
        "--pressure-threshold=1",
    ]
    .join(" ");
    let test = pytest("sdk", "deployments/test_microvm.py");
    bash(&format!("SERVER_FLAGS='{flags}' {test}"));
}
