//! Tests that each view explains why a task has no result.

use prism_e2e::{Server, TestEnv};

#[test]
fn tasks_without_a_result_among_others_are_named_and_explained() {
    TestEnv::new().bash(r#"prismctl run --name e --array 3 -o ndjson -- 'case {index} in 0) echo "{\"a\":1}";; 1) echo "{\"a\":1}" >&2;; 2) echo Error: 429 >&2;; esac' >rows 2>said
grep '2 tasks completed without a result (1, 2)' said; grep 'JSON object to standard error' rows
prismctl explain e.2 | grep 'printed nothing.*Error: 429'
prismctl explain e | grep 'task 1 completed:.*JSON object to standard error'"#);
}

#[test]
fn a_task_that_is_tried_again_has_its_error_in_its_row() {
    Server::start().bash(r#"echo '{job: a, command: cat lock, retries: 1, backoff: {initial: 1h30m, max: 2h}}' >a.yaml; prismctl job submit a.yaml
has() { prismctl job results a --state retrying -o json | grep 'lock: No such file'; }; soon has
prismctl explain a.0 | grep 'will retry at 2'
fails 'prismctl explain a.0' prismctl job get a.0"#);
}

#[test]
fn a_save_that_fails_after_a_cancel_is_told() {
    Server::start().bash(r#"prismctl job submit --name a -- 'trap "cat lock; exit 1" TERM; echo up; sleep 900 & wait'
up() { prismctl job logs a | grep up; }; soon up
prismctl job cancel a; ends 1 prismctl job wait a; prismctl job results a | grep 'lock: No such file'"#);
}

#[test]
fn a_wait_for_a_group_tells_why_a_job_failed_before_it() {
    Server::start().bash(
        "ends 1 prismctl job submit --group g -w -- cat lock
fails 'lock: No such file' prismctl job wait --group g -o json",
    );
}

#[test]
fn a_failure_that_nobody_saw_is_named_before_the_command_runs_again() {
    Server::start_with(&["--allow-plain"]).bash(r#"mkdir v; words=(--name a --volume v --time-limit 5m -- 'echo up; until test -e v/go; do sleep 0.1; done; false')
prismctl run "${words[@]}" >out & soon grep up out; kill $!; ends 130 wait $!
touch v/go; ends 1 prismctl job wait a
fails 'failed in the background' prismctl run "${words[@]}""#);
}

#[test]
fn a_job_that_was_cut_off_says_when_the_cause_is_mended() {
    Server::start().bash(
        r#"ends 1 prismctl job submit --name a -w -- 'test $PRISM_TASK_ATTEMPT = 2'
step() { prismctl job submit --name b --key monday --after a -w -- true; }; ends 1 step
prismctl job retry a; prismctl job wait a
fails 'this --key has referred to that job' step; prismctl explain b | grep 'have since completed'
prismctl job results a -o csv 2>said; grep 'no task has a result' said"#,
    );
}

#[test]
fn the_output_of_a_task_that_is_queued_again_is_not_taken_for_its_last() {
    Server::start().bash(r#"prismctl namespace set default --instances 1
ends 1 prismctl job submit --name a -w -- 'echo row $PRISM_TASK_ATTEMPT; test $PRISM_TASK_ATTEMPT = 2'
prismctl job submit --name busy -- 'echo up; sleep 900'; up() { prismctl job logs busy | grep up; }; soon up
prismctl job retry a; prismctl job logs a --all --follow >all &
prismctl job logs a 2>said; grep 'will be retried' said
prismctl job cancel busy; wait $!; same "$(cat all)" 'row 2'"#);
}

#[test]
fn an_error_within_a_pipe_is_told_though_the_task_completes() {
    TestEnv::new().bash(
        r#"prismctl run --array 2 -- 'cat results/{index} | wc -l' > table
grep 'COMPLETED.* 0; .*cat: results/1: No such' table
prismctl job get command | grep 'No such file'
prismctl job logs command --all 2>&1 >/dev/null | grep 'No such file'"#,
    );
}

#[test]
fn a_node_tells_of_the_tasks_that_failed_on_it() {
    Server::start().bash(
        r#"ends 1 prismctl run --array 2 -- false
prismctl node info "$(prismctl node ls | awk 'NR == 2 {print $1}')" 2>&1 | grep '2 attempts failed on this node'"#,
    );
}
