//! The benchmark that needs the E2B SDK and Docker.

use crate::quick::check;

#[test]
fn e2b_start_compares_starts_and_forks() {
    check("e2b-start", &["speedup_docker", "fork_ratio"], &[]);
}
