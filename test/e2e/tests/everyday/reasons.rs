//! Tests that each view explains why a task has no result.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::long;

#[test]
#[long]
fn tasks_without_a_result_are_listed_and_explained() {
    TestEnv::new().bash(r#"prismctl run --name e --array 3 -o ndjson -- 'case {index} in 0) echo "{\"a\":1}";; 1) echo "{\"a\":1}" >&2;; 2) echo Error: 429 >&2;; esac' >rows 2>said
grep '2 tasks completed without a result (1, 2)' said; grep 'JSON object to standard error' rows
prismctl explain e.2 | grep 'printed nothing.*Error: 429'
prismctl explain e | grep 'task 1 completed:.*JSON object to standard error'"#);
}

#[test]
#[long]
fn a_retrying_task_shows_its_error_in_results() {
    Server::start().bash(r#"echo '{job: a, command: cat lock, retries: 1, backoff: {initial: 1h30m, max: 2h}}' >a.yaml; prismctl job submit a.yaml
has() { prismctl job results a --state retrying -o json | grep 'lock: No such file'; }; soon has
prismctl explain a.0 | grep 'will retry at 2'
fails 'prismctl explain a.0' prismctl job get a.0"#);
}

#[test]
fn an_error_during_cancellation_is_reported() {
    Server::start().bash(r#"prismctl job submit --name a -- 'trap "cat lock; exit 1" TERM; echo up; sleep 900 & wait'
up() { prismctl job logs a | grep up; }; soon up
prismctl job cancel a; ends 1 prismctl job wait a; prismctl job results a | grep 'lock: No such file'"#);
}

#[test]
#[long]
fn a_group_wait_explains_an_already_failed_job() {
    Server::start().bash(
        "ends 1 prismctl job submit --group g -w -- cat lock
fails 'lock: No such file' prismctl job wait --group g -o json",
    );
}

#[test]
#[long]
fn a_background_failure_is_reported_before_the_rerun() {
    Server::start_with(&["--allow-plain"]).bash(r#"mkdir v; words=(--name a --volume v --time-limit 5m -- 'echo up; until test -e v/go; do sleep 0.1; done; false')
prismctl run "${words[@]}" >out & soon grep up out; kill $!; ends 130 wait $!
touch v/go; ends 1 prismctl job wait a
fails 'failed in the background' prismctl run "${words[@]}""#);
}

#[test]
fn explain_notes_that_a_failed_dependency_has_since_completed() {
    Server::start().bash(
        r#"ends 1 prismctl job submit --name a -w -- 'test $PRISM_TASK_ATTEMPT = 2'
step() { prismctl job submit --name b --key monday --after a -w -- true; }; ends 1 step
prismctl job retry a; prismctl job wait a
fails 'this --key has referred to that job' step; prismctl explain b | grep 'have since completed'
prismctl job results a -o csv 2>said; grep 'no task has a result' said"#,
    );
}

#[test]
#[long]
fn output_of_a_requeued_task_is_not_treated_as_final() {
    Server::start().bash(r#"prismctl namespace set default --instances 1
ends 1 prismctl job submit --name a -w -- 'echo row $PRISM_TASK_ATTEMPT; test $PRISM_TASK_ATTEMPT = 2'
prismctl job submit --name busy -- 'echo up; sleep 900'; up() { prismctl job logs busy | grep up; }; soon up
prismctl job retry a; prismctl job logs a --all --follow >all &
prismctl job logs a 2>said; grep 'will be retried' said
prismctl job cancel busy; wait $!; same "$(cat all)" 'row 2'"#);
}

#[test]
#[long]
fn a_pipeline_error_is_reported_although_the_task_completes() {
    TestEnv::new().bash(
        r#"prismctl run --array 2 -- 'cat results/{index} | wc -l' > table
grep 'COMPLETED.* 0; .*cat: results/1: No such' table
prismctl job get command | grep 'No such file'
prismctl job logs command --all 2>&1 >/dev/null | grep 'No such file'"#,
    );
}

#[test]
fn node_info_reports_failed_attempts() {
    Server::start().bash(
        r#"ends 1 prismctl run --array 2 -- false
prismctl node info "$(prismctl node ls | awk 'NR == 2 {print $1}')" 2>&1 | grep '2 attempts failed on this node'"#,
    );
}
