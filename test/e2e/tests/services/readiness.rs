//! Tests readiness without a health check.

use super::{AS_ROOT, AS_USER, run_as};

#[test]
fn an_update_that_crashes_before_it_listens_is_rolled_back() {
    run_as(
        AS_ROOT,
        r#"start_server
workload web "command: exec python3 server.py, env: {VERSION: v1}, $exposed"
fails 'rolled back' workload web "command: 'sleep 0.5; exit 1', $exposed"
same "$(fetch 127.0.0.1:8080)" v1"#,
    );
}

#[test]
fn a_first_apply_warns_about_a_silent_port() {
    run_as(
        AS_USER,
        r#"start_server
workload web "command: exec sleep 900, $exposed" 2> warnings
says 'no connections on port 8000' cat warnings"#,
    );
}
