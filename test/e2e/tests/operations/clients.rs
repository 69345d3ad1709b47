//! What a program on the HTTP API sees while machines fail.

use super::{run, with_clock};

/// `ask MACHINE PATH [FLAGS OF CURL]`, once `$token` is set.
const ASK: &str = r#"ask() { curl -sSN -H "authorization: Bearer $token" "$(sed -n 's/^prismd is ready: //p' "$1.out")/api/v1/$2" "${@:3}"; }
"#;

fn asking(lines: &str) {
    run(&[ASK, lines].concat());
}

#[test]
fn an_event_source_is_not_made_to_give_up_by_a_node_that_is_away() {
    asking(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role viewer)
submit s1 --name it --wait -- echo hello; crash w1
logs() { ask s1 jobs/it/logs -i -H 'accept: text/event-stream' "$@"; }
soon says '^HTTP/1.1 503' logs
logs -H 'cache-control: no-cache' -H 'sec-fetch-mode: cors' > answer; says '^HTTP/1.1 200' cat answer; says '^event: broken' cat answer"#,
    );
}

#[test]
fn outputs_on_a_node_that_is_away_are_to_be_asked_for_again() {
    asking(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter)
ask s1 jobs -f -d '{"job": "it", "command": "echo hello > out", "outputs": ["out"]}'; on s1 job wait it; crash w1
soon says '"retryable":true' ask s1 jobs/it/files; says '^HTTP/1.1 503' ask s1 'jobs/it/file?task=0&path=out' -i
start w1 --role=worker; soon says '^hello$' ask s1 'jobs/it/file?task=0&path=out'"#,
    );
}

#[test]
fn a_message_of_a_webhook_is_given_up_after_three_days_and_no_sooner() {
    with_clock(
        r#"ahead 0; first
# The server's own address refuses it, and setting a webhook has its messages tried at once.
again() { on s1 webhook set it "$(sed -n 's/^prismd is ready: //p' s1.out)/health" > /dev/null; on s1 webhook ls -o json; }
again; works s1; soon says 'it answers 40' again
ahead 71; for _ in $(seq 15); do says '"dropped": ?0' again; sleep 0.2; done
ahead 73; soon says '"dropped": ?1' again; says 'it answers 40' on s1 events --kind webhook.dropped"#,
    );
}

#[test]
fn a_wait_stays_with_its_job_from_leader_to_leader() {
    asking(
        r#"first; servers s1 s2 s3; token=$(on s1 token create app --role submitter); soon says '^s1 .*leader' on s1 peer ls
for m in s1 s2 s3; do on s1 node cordon $m; done; submit s1 --name it -- false
declare -A waiter; for m in s2 s3; do ask $m 'jobs/it?wait=5m' -H 'via: 1.1 balancer' > $m.waited & waiter[$m]=$!; done
soon test -s s2.waited -a -s s3.waited; submit s1 --name it -- true; crash s1
soon says '^s[23] .*leader' on s2 peer ls; serve s1
second=s2 third=s3; says '^s2 .*leader' on s2 peer ls || second=s3 third=s2
# Until the next sign of life: longer than a request is handed on for.
size=$(wc -c < $third.waited); has_grown() { [ $(wc -c < $third.waited) -gt $size ]; }; soon has_grown
crash $second; soon on $third node uncordon $third
wait ${waiter[$third]}; says '"status":"FAILED"' cat $third.waited"#,
    );
}

#[test]
fn a_server_is_told_to_be_back_by_another_leader_than_missed_it() {
    run(
        r#"first; servers s1 s2 s3; soon says '^s3 .*alive' on s1 peer ls
crash s3; soon says 'server.(suspect|failed).*s3' on s1 events --kind server
crash s1; boot s3 --api=127.0.0.1:0; soon says 'server.back.*s3' on s2 events --kind server"#,
    );
}

#[test]
fn a_snapshot_on_a_node_that_is_away_is_not_taken_for_a_removed_one_of_its_name() {
    asking(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter); ask s1 sandboxes -f -d '{"name": "box"}'
take() { ask s1 'sandboxes/box/snapshots?name=base' -f -X POST; }
take; ask s1 snapshots/base -f -X DELETE; take; ask s1 sandboxes/box/stop -f -X POST
on s1 node cordon w1; says '"retryable":true' ask s1 sandboxes/box/start -X POST; halt w1
says '"retryable":true' ask s1 sandboxes -d '{"snapshot": "base"}'
offline s1 w1; says '"retryable":true' ask s1 sandboxes -d '{"snapshot": "base"}'; says '"retryable":true' ask s1 sandboxes/box/start -X POST"#,
    );
}

#[test]
fn an_earlier_attempt_on_a_node_that_is_away_is_not_passed_over() {
    asking(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role viewer)
ends 1 submit s1 --name it --wait -- sh -c 'echo try$PRISM_TASK_ATTEMPT; [ $PRISM_TASK_ATTEMPT = 2 ]'
id=$(ask s1 'jobs/it/logs?format=sse' | sed -n 's/^id: //p' | sed -n 1p)
on s1 node cordon w1; on s1 node uncordon s1; on s1 job retry it; on s1 job wait it
resume() { ask s1 "jobs/it/logs?follow=true&format=sse&last_event_id=$id"; }
says try1 resume; crash w1; says 'may be on node w1.*"retryable":true' resume
offline s1 w1; says '^event: gap' resume; says try2 resume"#,
    );
}

#[test]
fn a_wait_for_a_command_does_not_seem_to_be_over_when_its_worker_restarts() {
    asking(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter); ask s1 sandboxes -f -d '{"name": "box"}'
ask s1 sandboxes/box/exec -f -d '{"id": "a", "argv": ["sleep", "600.'$$'"]}'
ask s1 'sandboxes/box/execs/a?wait=5m' > waited & waiter=$!
soon says '"started":[0-9]' ask s1 sandboxes/box/execs/a; command=$(pgrep -xf "sleep 600.$$")
halt w1; wait $waiter; says '"retryable":true' cat waited
kill $command; start w1 --role=worker; soon says '"started":[0-9]+,"exit":\{' ask s1 sandboxes/box/execs/a"#,
    );
}

#[test]
fn a_leader_without_a_majority_answers_changes_and_says_which_may_still_happen() {
    asking(
        r#"first; servers s1 s2 s3; token=$(on s1 token create app --role submitter); soon says '^s3 .*voter' on s1 peer ls
post() { ask s1 jobs -m 60 -H "idempotency-key: $1" -d "{\"job\": \"$1\", \"command\": \"true\"}"; }
crash s2; crash s3; post early > early; says '"retryable":true' cat early; says '"outcome":"not_applied"' post late
serve s2; works s1; lacks late on s1 job ls
grep '"outcome":"unknown"' early || lacks early on s1 job ls"#,
    );
}

#[test]
fn a_leader_that_freezes_holds_up_no_download() {
    asking(
        r#"first; servers s1 s2 s3; token=$(on s1 token create app --role submitter); soon says '^s3 .*voter' on s1 peer ls
ask s1 jobs -f -d '{"job": "it", "command": "head -c 100M /dev/zero > out", "outputs": ["out"]}'; on s1 job wait it
{ ends 18 ask s2 'jobs/it/file?path=out' -m 60 && touch broken; } | { head -c 1 > begun; soon test -e go; wc -c; } & reader=$!
soon test -s begun; kill -STOP ${pid[s1]}; touch go
wait $reader; crash s1; test -e broken"#,
    );
}

#[test]
fn a_channel_whose_read_broke_with_the_leader_does_not_give_the_rest_as_the_whole() {
    asking(
        r#"first; worker s1 w1; on s1 node cordon s1; token=$(on s1 token create app --role submitter); ask s1 sandboxes -f -d '{"name": "box"}'
on s1 sandbox exec box -- sh -c 'yes | head -c 100M > big'
channel=sandboxes/box/channels/$(ask s1 sandboxes/box/channels -f -d '{"pack": ["big"]}' | cut -d'"' -f4)
ask s1 $channel --limit-rate 100k > begun & soon test -s begun
crash s1; serve s1; soon ask s1 sandboxes/box/execs -f; same "$(ask s1 $channel -o rest -w '%{http_code}')" 404"#,
    );
}
