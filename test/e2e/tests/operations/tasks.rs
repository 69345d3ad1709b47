//! Tests tasks across several workers: recall, cancellation and missing prerequisites.

use prism_test_kit::long;

use super::run;

#[test]
fn followed_output_includes_recalled_tasks() {
    run(r#"first --allow-plain; mkdir gate
submit s1 --name all --array 12 --concurrency 2 --volume gate -- 'echo {index}; until [ -e gate/open ]; do sleep .1; done'
soon says '"assigned": [1-9]' on s1 job get all -o json
on s1 job logs all --all --follow > got & follower=$!
soon grep 0 got; on s1 node cordon s1; soon says '"queued": 10' on s1 job get all -o json
on s1 server join-token > token; start w1 --role=worker --name=w1 --join="$(door s1)" --token-file=token --allow-plain
touch gate/open; wait $follower; same "$(cat got)" "$(seq 0 11)""#);
}

#[test]
#[long]
fn output_on_an_offline_worker_is_not_treated_as_empty() {
    run(r#"first; worker s1 w1; on s1 node cordon s1
submit s1 --name sim -- 'echo step; sleep 600'; soon says step on s1 job logs sim; on s1 job logs sim --out saved
on s1 node drain w1 --deadline 0; halt w1
soon fails 'is offline' on s1 job logs sim; ends 3 on s1 job logs sim --out saved; same "$(cat saved/0.out)" step"#);
}

#[test]
fn cancelling_an_unstarted_task_does_not_count_an_attempt() {
    run(
        r#"first; submit s1 --name all --array 12 --concurrency 1 -- 'echo $PRISM_TASK_ATTEMPT; [ {index} != 0 ] || sleep 600'
soon says 1 on s1 job logs all; on s1 job cancel all; ends 1 on s1 job wait all
on s1 job retry all.1; ends 3 on s1 job wait all; same "$(on s1 job logs all.1)" 1"#,
    );
}

#[test]
#[long]
fn retrying_a_task_that_is_being_cancelled_is_rejected() {
    run(
        r#"first; submit s1 --name two --array 2 -- 'trap "" TERM; echo up; sleep 600'
soon says up on s1 job logs two.1; on s1 job cancel two.1; fails 'being cancelled' on s1 job retry two.1; soon on s1 job retry two.1
soon says up on s1 job logs two.1 --attempt 2; on s1 job cancel two"#,
    );
}

#[test]
#[long]
fn retries_prefer_another_worker_and_a_failing_worker_is_flagged() {
    run(r#"first --allow-plain
fill s1
on s1 server join-token > token; start lacks --role=worker --name=lacks --join="$(door s1)" --token-file=token --allow-plain
for job in a b c; do
    submit s1 --name $job --retries 1 --isolation none -- '! pwd -P | grep /lacks/'
    soon says 'is excluded' on s1 explain $job
done
on s1 job cancel busy; on s1 job wait a b c; says '^lacks .*FAILING' on s1 node ls
on s1 node cordon lacks; on s1 node uncordon lacks; healthy s1 lacks"#);
}

#[test]
#[long]
fn a_worker_restart_does_not_count_attempts_for_queued_tasks() {
    run(r#"first; worker s1 w1; on s1 node cordon s1
submit s1 --name all --array 12 --concurrency 1 -- 'echo $PRISM_TASK_ATTEMPT; [ {index} != 0 ] || sleep 600'
soon says 1 on s1 job logs all; halt w1; start w1; healthy s1 w1
on s1 job cancel all.0; ends 3 on s1 job wait all; same "$(on s1 job logs all.1)" 1"#);
}

#[test]
#[long]
fn a_retry_falls_back_to_the_idle_worker_it_failed_on() {
    run(r#"first; fill s1; worker s1 w1
submit s1 --retries 1 --wait -- '[ $PRISM_TASK_ATTEMPT = 2 ]'; on s1 job cancel busy"#);
}
