//! Tests HTTP API responses while the required worker is unavailable.
//!
//! Most shell helpers are in `machines.sh`: `first` bootstraps server `s1`, `on NODE` runs
//! `prismctl` against a node, `ask NODE PATH` sends an API request, `says PATTERN COMMAND` asserts
//! that the output matches, and `soon` retries until success.

use prism_test_kit::{every_test, long};

use super::clients::run_with_curl;

every_test!(needs(curl));

#[test]
#[long]
fn an_event_source_can_keep_reconnecting_while_a_node_is_down() {
    run_with_curl(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role viewer)
submit s1 --name it --wait -- echo hello; crash w1
logs() { ask s1 jobs/it/logs -i -H 'accept: text/event-stream' "$@"; }
soon says '^HTTP/1.1 503' logs
logs -H 'cache-control: no-cache' -H 'sec-fetch-mode: cors' > answer; says '^HTTP/1.1 200' cat answer; says '^event: broken' cat answer"#,
    );
}

#[test]
#[long]
fn outputs_on_an_unavailable_node_return_a_retryable_error() {
    run_with_curl(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter)
ask s1 jobs -f -d '{"job": "it", "command": "echo hello > out", "outputs": ["out"]}'; on s1 job wait it; crash w1
soon says '"retryable":true' ask s1 jobs/it/files; says '^HTTP/1.1 503' ask s1 'jobs/it/file?task=0&path=out' -i
start w1 --role=worker; soon says '^hello$' ask s1 'jobs/it/file?task=0&path=out'"#,
    );
}

#[test]
#[long]
fn an_unavailable_snapshot_is_not_mistaken_for_a_deleted_one_of_the_same_name() {
    run_with_curl(
        r#"short_timeouts; first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter); ask s1 sandboxes -f -d '{"name": "box"}'
take() { ask s1 'sandboxes/box/snapshots?name=base' -f -X POST; }
take; ask s1 snapshots/base -f -X DELETE; take; ask s1 sandboxes/box/stop -f -X POST
on s1 node cordon w1; says '"retryable":true' ask s1 sandboxes/box/start -X POST; halt w1
says '"retryable":true' ask s1 sandboxes -d '{"snapshot": "base"}'
offline s1 w1; says '"retryable":true' ask s1 sandboxes -d '{"snapshot": "base"}'; says '"retryable":true' ask s1 sandboxes/box/start -X POST"#,
    );
}

#[test]
#[long]
fn logs_of_an_attempt_on_an_unavailable_node_are_not_silently_skipped() {
    run_with_curl(
        r#"short_timeouts; first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role viewer)
ends 1 submit s1 --name it --wait -- sh -c 'echo try$PRISM_TASK_ATTEMPT; [ $PRISM_TASK_ATTEMPT = 2 ]'
id=$(ask s1 'jobs/it/logs?format=sse' | sed -n 's/^id: //p' | sed -n 1p)
on s1 node cordon w1; on s1 node uncordon s1; on s1 job retry it; on s1 job wait it
resume() { ask s1 "jobs/it/logs?follow=true&format=sse&last_event_id=$id"; }
says try1 resume; crash w1; says 'may be on node w1.*"retryable":true' resume
offline s1 w1; says '^event: gap' resume; says try2 resume
says '"retryable":true' ask s1 "jobs/it/logs?attempt=1&format=sse&last_event_id=$id"
on s1 node rm w1; says '^event: gap' resume; says 'a node that was removed' ask s1 'jobs/it/logs?attempt=1'"#,
    );
}

#[test]
fn an_exec_wait_returns_a_retryable_error_when_its_worker_restarts() {
    run_with_curl(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter); ask s1 sandboxes -f -d '{"name": "box"}'
ask s1 sandboxes/box/exec -f -d '{"id": "a", "argv": ["sleep", "600.'$$'"]}'
ask s1 'sandboxes/box/execs/a?wait=5m' > waited & waiter=$!
soon says '"started":[0-9]' ask s1 sandboxes/box/execs/a; command=$(find-pids -x "sleep 600.$$")
halt w1; wait $waiter; says '"retryable":true' cat waited
kill $command; start w1 --role=worker; soon says '"started":[0-9]+,"exit":\{' ask s1 sandboxes/box/execs/a"#,
    );
}

#[test]
#[long]
fn volumes_wait_for_an_unavailable_worker_and_avoid_cordoned_nodes() {
    run_with_curl(
        r#"short_timeouts; first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role operator)
resize() { ask s1 volumes/cache -X PUT -d "{\"size\": \"$1\"}"; }; says '"node":"w1"' resize 1Mi
post() { ask s1 jobs -d '{"job": "it", "command": "true", "volumes": [{"name": "scratch", "size": "1Mi", "at": "d"}]}'; }
for_now() { for request in 'resize 2Mi' post 'ask s1 volumes/cache -X DELETE'; do says '"retryable":true' $request; done; }
on s1 node cordon w1; says 'uncordon.*"retryable":true' post; on s1 node uncordon w1
halt w1; for_now; offline s1 w1; for_now
start w1 --role=worker; soon says '"name":"it"' post; on s1 job wait it"#,
    );
}

#[test]
#[long]
fn replaying_a_completed_start_or_stop_needs_no_worker() {
    run_with_curl(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter); ask s1 sandboxes -f -d '{"name": "box"}'
both() { for verb in stop start; do ask s1 sandboxes/box/$verb -f -X POST -H "idempotency-key: $verb"; done; }
both; ask s1 sandboxes/box/stop -f -X POST; halt w1; both; says '"status":"STOPPED"' ask s1 sandboxes"#,
    );
}

#[test]
#[long]
fn a_pending_sandbox_removal_has_no_timestamp() {
    run_with_curl(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter); ask s1 sandboxes -f -d '{"name": "box"}'
crash w1; ask s1 sandboxes/box -X DELETE & soon says 'removed on request,' ask s1 sandboxes/box
start w1 --role=worker; soon says 'removed on request at 20' ask s1 sandboxes/box"#,
    );
}

#[test]
#[long]
fn finishing_a_sweep_after_a_drain_uses_the_last_metrics_of_its_trials() {
    run_with_curl(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter)
cat > beam.sh << 'END'
say() { echo "{\"n\": $1}"; }
trap 'say $1; exit' TERM; say $((10 - $1)); sleep 600 & wait
END
echo '{sweep: it, files: [beam.sh], command: [sh, beam.sh, "{x}"], space: {x: [2, 1]}, objective: {minimize: n}, resources: {cpu: 50m}}' > it.yaml
on s1 sweep run it.yaml & soon says '"n": 8' ask s1 jobs/it/logs; soon says '"n": 9' ask s1 'jobs/it/logs?task=1'
on s1 node drain w1 --deadline 1s; soon says '"queued":2' ask s1 jobs/it
ask s1 sweeps/it/finish -f -X POST; says '"n": ?1\}' ask s1 'sweeps/it?wait=1m&summary=true'"#,
    );
}
