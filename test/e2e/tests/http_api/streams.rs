//! Tests that streamed responses are correct and complete, including behind nginx.

use prism_test_kit::{every_test, long, needs};

use super::bash;

every_test!(needs(curl, jq));

#[test]
#[long]
fn a_retried_task_is_streamed_again() {
    bash(
        r#"job it '[ $PRISM_TASK_INDEX = 1 ] && sleep 600; [ $PRISM_TASK_ATTEMPT = 2 ]' '"array": 2,'
ask 'jobs/it/results?follow=true' > lines & lines=$!
soon grep FAILED lines; answers 200 'jobs/it/retry?tasks=0' -X POST; soon grep COMPLETED lines
answers 200 jobs/it/cancel -X POST; wait $lines
same "$(jq -sc '.[1:]' lines)" "$(ask 'jobs/it/results?format=json' | jq -c .)""#,
    );
}

#[test]
#[long]
#[needs(nginx)]
fn streams_behind_nginx_are_unbuffered_and_fail_on_disconnect() {
    bash(
        r#"proxy; job it 'echo begun; [ $PRISM_TASK_INDEX = 1 ] || sleep 600' '"array": 2,'
for signal in TERM KILL; do
    soon answers 200 jobs/it/logs
    ask 'jobs/it/results?follow=true' > results.$signal & results=$!
    ask 'jobs/it/logs?follow=true' > log.$signal & log=$!
    soon grep COMPLETED results.$signal; soon grep begun log.$signal
    restart $signal; ends 18 wait $results; ends 18 wait $log
done
short=$(prismctl token create short --role viewer)
token=$short ask 'jobs/it/results?follow=true&format=sse' > events & events=$!
soon grep COMPLETED events; answers 204 "tokens/$(cut -d_ -f2 <<< $short)" -X DELETE
ends 18 wait $events; grep -x 'event: broken' events"#,
    );
}

#[test]
#[long]
#[needs(api_clients, nginx)]
fn streams_behind_nginx_survive_idle_periods_and_restarts() {
    bash(
        r#"# A night of silence that is twice nginx's limit; then a busy day, with a restart and a crash.
proxy 'proxy_read_timeout 25s;'; box
follow() { $tools/bin/python $here/follow.py "$@"; }
job night 'echo dusk; sleep 52; echo dawn'
job day 'for i in 1 2 3; do echo é$i; [ $PRISM_TASK_INDEX = 0 ] && sleep 5; done; sleep 0.3' '"array": 40, "concurrency": 2, "after": "night",'
follow 'events?subject=day&since=0' job.completed > events & day=$!
follow 'jobs/day/results?follow=true' end > results & day+=" $!"
follow 'jobs/day/logs?follow=true' end > log & day+=" $!"
PRISM_TOKEN=$token prismctl --api ${api%/api/v1} job logs -f day > own & day+=" $!"
ask 'jobs/night/results?follow=true' > lines & night=$!
ask 'jobs/night/results?follow=true&state=failed' --compressed > none & night+=" $!"
ask 'jobs/night/logs?follow=true' --compressed > raw & night+=" $!"
ask 'sandboxes/box/exec?stream=true' -d '{"argv": ["sleep", 45]}' > exec & night+=" $!"
same "$(over night)" COMPLETED; for one in $night; do wait $one; done
same "$(jq -r .status lines) $(jq -s '.[-1].exit.code' exec) $(echo $(< raw)) $(wc -c < none)" "COMPLETED 0 dusk dawn 0"
ends 1 grep break events results log
soon grep é1 log; restart TERM; soon grep é2 log; restart KILL
for one in $day; do wait $one; done
same "$(sed -n 's/^message //p' results | jq .index | sort -n)" "$(seq 0 39)"
same "$(tac log | sed -n '/^attempt/q; s/^message //p' | tac | jq -j .text)" "$(ask jobs/day/logs)"; same "$(tail -n 3 own)" "$(ask jobs/day/logs)"
same "$(cut -sd' ' -f2- events | jq .seq)" "$(ask 'events?subject=day' | jq '.items[].seq')""#,
    );
}

#[test]
#[long]
#[needs(api_clients)]
fn results_resume_from_any_event_without_duplicates() {
    bash(
        r#"job it 'sleep 0.0$((PRISM_TASK_INDEX * 7 % 10))' '"array": 600, "concurrency": 12,'
$tools/bin/python $here/follow.py 'jobs/it/results?follow=true' end 7 > results
same "$(sed -n 's/^message //p' results | jq .index | sort -n)" "$(seq 0 599)"
same "$(ask 'jobs/it/results?from=598' | jq .index)" "$(seq 598 599)"
ask 'jobs/it/results?format=sse' | sed -n 's/^id: //p' > ids; first=$(jq -r .id answer)
answers 204 'jobs/it/results?format=sse&follow=true' -H "last-event-id: $(tail -n 1 ids)"
job it true
same "$(ask "jobs/it/results?format=sse&last_event_id=$(sed -n 600p ids)" | data | jq -sc 'map(.index // .status)')" '[599,"COMPLETED"]'
answers 200 jobs/$first -X DELETE; answers 410 "jobs/it/results?format=sse&last_event_id=$(head -n 1 ids)""#,
    );
}

#[test]
#[long]
fn a_followed_log_continues_across_attempts() {
    bash(
        r#"job it 'printf "$PRISM_TASK_ATTEMPT\303"; sleep 1; printf "\251"; [ $PRISM_TASK_ATTEMPT = 2 ]' '"retries": 1,'
ask "jobs/it/logs?follow=true&format=sse&last_event_id=$(jq -r .id answer).0-stdout.1.0" > log
same "$(data log | jq -j '.text // .status // " "')" "1é 2éCOMPLETED""#,
    );
}

#[test]
#[long]
fn resuming_from_a_removed_event_reports_the_gap() {
    bash(
        r#"job it true; over it; last=$(ask 'events?order=desc&limit=1' | jq '.items[0].seq')
answers 201 jobs -d '{"job": "waits", "command": "true", "resources": {"cpu": 4000}}'
for _ in $(seq 5600); do printf 'url = %s\n' $api/jobs/waits/{pause,resume}; done | curl -sS -H "authorization: Bearer $token" -X POST -K - > /dev/null
ask 'events?follow=true&kind=job.completed' -H "last-event-id: $last" > events &
soon grep -x 'event: events.removed' events; ask "events?since=$last" | jq -e .removed.count
same "$(ask 'events?order=desc&kind=token.created&limit=1' | jq '.items[0].seq')" "$(ask 'events?kind=token.created' | jq '.items[-1].seq')"
answers 400 'events?follow=true&since=99999999'"#,
    );
}

#[test]
#[long]
fn a_reader_may_pause_for_longer_than_a_minute() {
    bash(
        r#"job it 'seq 2000000'; over it
same "$(ask jobs/it/logs | (sleep 65; cksum))" "$(seq 2000000 | cksum)""#,
    );
}

#[test]
fn accept_weights_select_the_type_unless_format_overrides_them() {
    bash(
        r#"box; answers 201 sweeps -d "{\"sweep\": \"it\", \"command\": \"true\", \"space\": {\"x\": [1]}, $small}"
same "$(ask 'sweeps/it?wait=5m' | jq -r .status)" COMPLETED
gives() { answers 200 "${@:3}" -m 60 -H "accept: $2"; same "$(header content-type)" "application/$1"; }
gives json 'application/json,text/event-stream;q=0.9' events
gives json text/csv 'sweeps/it/results?format=json'
gives json 'application/x-ndjson, application/json' sandboxes/box/exec -d '{"argv": ["true"]}'
gives x-ndjson application/json jobs/it/results; gives json 'application/json, application/x-ndjson;q=0.5' jobs/it/results"#,
    );
}

#[test]
#[long]
#[needs(nginx)]
fn prismctl_respects_retry_after() {
    bash(
        r#"proxy 'add_header Retry-After 20 always; access_log asked; return 429; } location /health { return 200;'
PRISM_TOKEN=$token fails 429 prismctl --api ${api%/api/v1} --timeout 30s job ls
same "$(grep -c /jobs ~/asked)" 2"#,
    );
}

#[test]
#[long]
fn a_resumed_stream_keeps_its_subject_when_the_name_is_reused() {
    bash(
        r#"ids() { ask "$1" | sed -n 's/^id: //p'; }
job it 'echo $PRISM_TASK_ATTEMPT; false'; first=$(jq -r .id answer); over it
results=$(ids 'jobs/it/results?format=sse' | sed -n 1p); log=$(ids 'jobs/it/logs?format=sse' | tail -n 1); seq=$(ask 'events?subject=it' | jq '.items[0].seq')
answers 400 "jobs/it/logs?attempt=0"; answers 400 "jobs/it/logs?format=sse&stream=stderr&last_event_id=$log"
answers 204 "jobs/it/logs?format=sse&last_event_id=$log"
answers 200 jobs/it/retry -X POST -H 'idempotency-key: k'; over it; job it true; over it
same "$(ask jobs/it/retry -X POST -H 'idempotency-key: k' | jq -r .id)" $first
ask "jobs/it/results?format=sse&follow=true&last_event_id=$results" | grep FAILED; ask "events?subject=it&last_event_id=$seq" | grep job.failed
same "$(ask "jobs/it/logs?format=sse&last_event_id=$log" | data | jq -j '.text // ""')" 2
box; ends 3 inside 'echo a; exit 3'; ask 'sandboxes/box/logs?format=sse&follow=true' | grep '"code":3'; log=$(ids 'sandboxes/box/logs?format=sse' | sed -n 1p)
sb rm box; box; inside 'echo b'; answers 410 "sandboxes/box/logs?format=sse&last_event_id=$log""#,
    );
}

#[test]
#[long]
#[needs(nginx)]
fn the_log_of_a_queued_task_sends_its_headers_early() {
    bash(
        r#"proxy; job before 'sleep 600'; job it 'echo late' '"after": "any:before",'
ask 'jobs/it/logs?follow=true' --compressed -D early > log & soon grep -i 'x-attempt: 1' early
answers 200 jobs/before/cancel -X POST; wait $!; same "$(< log)" late"#,
    );
}

#[test]
#[long]
fn resuming_from_an_event_lost_in_a_restore_is_rejected() {
    bash(
        r#"newest() { ask 'events?order=desc&limit=1' | jq '.items[0].seq'; }
kept=$(newest); prismctl backup copy; job lost true; over lost; lost=$(newest)
XDG_DATA_HOME=$PWD/new restart TERM; prismctl restore copy; token=$(prismctl token create again --role admin)
for _ in 1 2 3; do job it true; done
answers 410 "events?since=$lost"; ask "events?since=$(jq .details.since answer)" | grep cluster.restored
answers 200 "events?since=$kept"; prismctl events --verify; ask 'events?order=desc' | grep cluster.created"#,
    );
}

#[test]
#[long]
#[needs(api_clients)]
fn line_based_clients_receive_unicode_text_intact() {
    bash(
        r#"job it 'for i in $(seq 20000); do printf "é✅\342\200\250\n"; done'; over it
$tools/bin/python -X utf8 -c 'import json, os, requests
for line in requests.get(os.environ["api"] + "/jobs/it/logs?format=sse", headers={"authorization": "Bearer " + os.environ["token"]}).iter_lines(decode_unicode=True):
    assert len(line.encode()) < 65536
    print(line.startswith("data:") and json.loads(line[5:]).get("text") or "", end="")' | cmp - <(ask jobs/it/logs)"#,
    );
}

#[test]
#[long]
fn a_forwarding_server_responds_like_the_leader_even_during_shutdown() {
    bash(
        r#"job it 'echo a; sleep 600'; soon answers 200 jobs/it/logs; port=$(free_port)
prismctl server join-token --role server > join 2> how
XDG_CONFIG_HOME=$PWD/second prismd --name=second $(grep -o -m1 -e '--join=[^ ]*' how) --token-file join --data-dir="$XDG_DATA_HOME/second" --api=127.0.0.1:$port --serf=127.0.0.1:0 2> ~/second.log & second=$!
api=http://127.0.0.1:$port/api/v1; soon answers 200 jobs/it/logs -I -H 'x-request-id: one'
same "$(header x-request-id)$(header content-length)" one
ask 'jobs/it?wait=10m' -H 'via: 1.1 balancer' > waited & soon test -s waited
waiter=$!; ask 'events?follow=true' > stream & soon test -s stream
kill $second; wait $waiter; same "$(jq -r .status waited)" RUNNING
# The stream keeps it for a while, in which a balancer is to be refused.
ends 7 ask jobs"#,
    );
}
