//! Tests readiness by ports and pages.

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

#[test]
fn an_error_page_gets_no_visitor_unless_it_is_intended() {
    run_as(
        AS_ROOT,
        r#"start_server
page() {
    echo "--- {workload: web, python: none, files: [server.py], resources: {memory: 512Mi}, grace: 1s,
        command: exec python3 server.py, update: {deadline: 12s}, $exposed, $1}" | wl apply -
}
page "env: {VERSION: v1}"
start_load fresh 127.0.0.1:8080
fails 'GET http://web.test/ returned status 500, but the stable revision returned 200' \
    page "env: {VERSION: v2, STATUS: '500'}"
touch stop; wait "${loads[0]}"
lacks v2 cat answers-0
page "env: {VERSION: v3, STATUS: '503'}, health: none"
has revision 3"#,
    );
}
