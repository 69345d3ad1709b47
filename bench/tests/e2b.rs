//! The benchmark that needs the E2B SDK and Docker.

use prism_test_kit::{every_test, long, needs};

use crate::quick::check;

every_test!(group(e2b));

#[test]
#[long]
#[needs(docker, e2b)]
fn e2b_start_compares_starts_and_forks() {
    check("e2b-start", &["speedup_docker", "fork_ratio"], &[]);
}
