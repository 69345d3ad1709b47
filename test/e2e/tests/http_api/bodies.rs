//! Tests that request bodies are stored unchanged or rejected with an appropriate status.

use prism_test_kit::{every_test, long, needs};

use super::bash;

every_test!(needs(curl));

#[test]
#[long]
#[needs(jq)]
fn body_encodings_are_decoded_or_rejected() {
    bash(
        r#"box; seq 50000 > sent; file='sandboxes/box/files?path=a'
gzip < sent | answers 200 $file -T - -H 'content-encoding: gzip'
answers 415 $file -X PUT -F file=@sent
answers 415 $file -T sent -H 'content-encoding: br'
answers 400 $file -T sent -C 10
may_be_cut gzip < sent | head -c 999 | answers 400 $file -T - -H 'content-encoding: gzip'
may_be_cut head -c 99M /dev/zero | may_be_cut gzip -1 | answers 413 $file -T - -H 'content-encoding: gzip'
ask $file | cmp - sent
answers 415 jobs -d 'job=a&command=true'
for charset in iso-8859-1 utf-16 utf-16be; do
    echo '{"job": "a", "command": "true", "task": "café"}' | iconv -f utf-8 -t $charset | answers 201 jobs --data-binary @- -H "content-type: text/plain; charset=$charset"
    same "$(jq -r .task answer)" café
done"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn slow_uploads_complete_without_blocking_other_requests() {
    bash(
        r#"box; head -c 17M /dev/urandom > large
ask 'sandboxes/box/files?path=thin' -f -T large --limit-rate 260k & thin=$!
(head -c 1M large; touch begun; soon test -e done) | ask 'sandboxes/box/files?path=live' -f -T - & live=$!
soon test -e begun
echo '{"job": "a", "command": "true"}' | answers 201 jobs -X POST -T -
answers 200 'sandboxes/box/files?path=quick' -T large
touch done; wait $live; wait $thin; ask 'sandboxes/box/files?path=thin' | cmp - large"#,
    );
}

#[test]
#[long]
#[needs(node)]
fn a_client_rejected_mid_upload_receives_the_status() {
    bash(
        r#"same "$(node --input-type=module -e 'for (let i = 0; i < 8; i++) for (const token of ["old", process.env.token]) {
    const answer = await fetch(process.env.api + "/jobs", {method: "POST", headers: {authorization: "Bearer " + token}, body: Buffer.alloc(26 << 20)});
    console.log(answer.status + "," + answer.headers.has("www-authenticate"), (await answer.json()).outcome);
}' | sort | uniq -c | xargs)" "8 401,true not_applied 8 413,false not_applied"
fails 'Error 401' python3 -c "import urllib.request; urllib.request.urlopen('$api/jobs', bytes(20 << 20))"
token=old answers 401 jobs -d '{}' -H 'expect: 100-continue' -A Java-http-client/17; grep '100 Continue' head"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn a_returned_spec_can_be_resubmitted() {
    bash(
        r#"job it 'cat note' '"timeout": "5m", "retries": 2, "files": [{"path": "note", "content": "kept"}],'
ask jobs/it | jq .spec > spec; ask jobs/it/submission > submission
for again in spec submission; do
    answers 201 jobs -d @$again; over it; ask jobs/it | jq .spec | diff - spec; same "$(ask jobs/it/logs)" kept
done
jq '{job: .name, command: "true", timeout}' spec | answers 400 jobs -d @-; grep 300000ms answer
jq '.retrys = 3' spec | answers 400 jobs -d @-; jq '.retries = 999' spec | answers 400 jobs -d @-
prismctl namespace create other; jq '.namespace = "other"' spec | answers 400 jobs -d @-
job long true "\"map\": {\"lines\": [$(seq -s, 101)]},"
ask jobs/long | jq .spec | answers 400 jobs -d @-; grep shortened answer
ask jobs/long/submission | answers 201 jobs -d @-; same "$(jq .counts.total answer)" 101"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn concurrent_updates_are_not_lost() {
    bash(
        r#"prismctl namespace create team
for n in $(seq 8); do
    prismctl namespace set team --cpu $n & prismctl namespace set team --instances $n; wait $!
    same "$(ask namespaces/team | jq -j '.quota | .cpu, .instances')" $n$n
done
ask namespaces/team | jq '.quota.cpu = 9' | answers 200 namespaces/team -X PUT -d @-; same "$(jq -r .quota.cpu answer)" 9
answers 200 namespaces/team; tag=$(header etag)
jq .retention answer | answers 200 namespaces/team/retention -d @- -H "if-match: $tag"
answers 412 namespaces/team -X PUT -d '{}' -H "if-match: $tag"
ask namespaces/team/retention -d '{"keep": "forever"}' | jq .retention > rule; answers 200 namespaces/team/retention -d '{"keep": "1d"}'
ask namespaces/team/retention -d @rule | jq .retention | diff - rule
box; file='sandboxes/box/files?path=lock'
same "$( (for n in $(seq 8); do ask $file -X PUT -d $n -H 'if-none-match: *' -o /dev/null -w '%{http_code}\n' & done; wait) | grep -c 200)" 1
answers 200 $file; tag=$(header etag); answers 304 $file -H "if-none-match: $tag"
for _ in 1 2; do answers 200 $file -X PUT -d 9 -H "if-match: $tag" -H 'idempotency-key: k'; done
answers 412 $file -X DELETE -H "if-match: $tag"; answers 412 sandboxes/box -X DELETE -H 'if-match: "x"'"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn idempotency_ignores_field_order() {
    bash(
        r#"box; id() { ask "$2" -f -H "idempotency-key: $1" -d "$3" | jq -e .id; }
first=$(id a jobs '{"job":"a","command":"true","env":{"A":1,"B":2}}')
same "$(id a jobs '{"env": {"B": 2, "A": 1}, "command": "true", "job": "a"}')" $first
first=$(id b 'sandboxes/box/exec?stream=0&namespace=default' '{"argv":["true"],"cwd":"/"}')
same "$(id b 'sandboxes/box/exec?namespace=default&stream=False' '{"cwd":"/","argv":["true"]}')" $first
answers 422 sandboxes/box/exec -H 'idempotency-key: b' -d '{"argv":["false"]}'
sb rm box; restart TERM; box; ask 'sandboxes/box/exec?stream=0&namespace=default' -H 'idempotency-key: b' -d '{"argv":["true"],"cwd":"/"}' | jq -e ".id == $first or .outcome == \"applied\""
same "$(ask sandboxes/box/execs | jq -c .items)" '[]'"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn sandbox_requests_accept_numbers_for_strings() {
    bash(
        r#"box; answers 200 sandboxes/box/timeout -d '{"timeout": 600}'
same "$(ask 'sandboxes/box/exec?stream=true' -d '{"argv": ["printenv", "N"], "timeout": 300, "env": {"N": 3.10}}' | jq -j '.text // ""')" 3.10"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn a_sandbox_on_a_full_node_says_what_it_waits_for() {
    bash(
        r#"all="\"resources\": {\"memory\": $(ask nodes | jq '.items[0].facts.memory_bytes * 0.6 | floor')}"
answers 201 sandboxes -d "{\"name\": \"a\", $all}"; answers 201 sandboxes -d "{\"name\": \"b\", $all}"
jq -e '.status == "PENDING" and .reason == "no_placement" and (.message | test("memory"))' answer
answers 409 sandboxes/b/exec -d '{"argv": ["true"]}'; jq -e .retryable answer
ask 'sandboxes/b?wait=5m' > later & answers 200 sandboxes/a -X DELETE; wait $!; grep RUNNING later"#,
    );
}

#[test]
#[long]
fn the_etag_of_a_symlink_changes_with_its_target() {
    bash(
        r#"box; inside 'seq 30000 > a; mkdir d; ln -s ../a d/link'; answers 200 'sandboxes/box/files?path=d/link'
inside 'echo >> a'; answers 200 'sandboxes/box/files?path=d/link' -H "if-none-match: $(header etag)""#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn node_operations_run_once_per_idempotency_key() {
    bash(
        r#"box; answers 200 sandboxes/box/exec -d '{"id": "a", "argv": ["sleep", 600]}'
for _ in 1 2; do
    answers 204 sandboxes/box/execs/a/signal -H 'idempotency-key: signal' -d '{"signal": 9}'; answers 200 'sandboxes/box/execs/a?wait=5m'
    ask sandboxes/box/channels -f -H 'idempotency-key: channel' -d '{"listen": 7000}' | jq .id >> channels
done
same "$(uniq channels | wc -l)" 1
answers 201 sweeps -d '{"sweep": "few", "command": "true", "space": {"x": {"log_range": [1, 4]}}, "search": {"random": 2}}'
for _ in 1 2; do
    answers 200 'sweeps/few/extend?points=2' -X POST -H 'idempotency-key: more'
    answers 201 sandboxes/box/snapshots -X POST -H 'idempotency-key: snapshot'; answers 200 sandboxes/box -X DELETE -H 'idempotency-key: delete'
done
base=$(ask snapshots | jq -r '.items[0].id')
twin() { answers 201 sandboxes -H 'idempotency-key: twin' -d "{\"snapshot\": \"$base\"}"; }
twin; answers 200 snapshots/$base -X DELETE; twin
job twice true; job twice 'sleep 600'; cancel() { answers $1 jobs/twice/cancel -X POST -H 'idempotency-key: cancel'; }
cancel 200; over twice; answers 200 jobs/twice -X DELETE; cancel 404
again() { answers $1 jobs -H 'idempotency-key: job' -d '{"job": "it", "command": "true"}'; }
again 201; over it; answers 200 jobs/it -X DELETE; again 404; same "$(jq -r .outcome answer)" applied"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn a_partly_unpacked_archive_reports_an_unknown_outcome() {
    bash(
        r#"box; inside 'mkdir -p b/c'; touch a b
same "$(tar c a b | ask 'sandboxes/box/archive?path=.' -T - | jq -r .outcome)" unknown
channel=sandboxes/box/channels/$(ask sandboxes/box/channels -d '{"unpack": "/work/"}' | jq -r .id); tar c a b | ask $channel --data-binary @-
for _ in 1 2; do same "$(ask $channel -X DELETE -H 'idempotency-key: k' | jq -r .outcome)" unknown; done
same "$(ask 'sandboxes/box/entries?path=.' | jq -j '.entries[].name')" ab"#,
    );
}

#[test]
#[needs(jq, node)]
fn a_sweep_survives_a_json_round_trip_with_sorted_keys() {
    bash(
        r#"space='{"z": {"uniform": [0, 1]}, "m": {"choice": [1.0], "when": {"o": "sgd"}}, "o": ["sgd"], "e": [1e-6], "a": [1234567890123456789]}'
answers 201 sweeps -d '{"sweep": "it", "command": "echo {args}", "timeout": 300.5, "search": {"random": 1, "seed": 4611686018427387905}, "space": '"$space}"; over it
first=$(ask jobs/it/logs); ask sweeps/it/submission | node -p 'JSON.stringify(JSON.parse(fs.readFileSync(0)))' | jq -S . | answers 201 sweeps -d @-; over it
same "$(ask jobs/it/logs) $(ask jobs/it | jq .spec.timeout)" "$first 300500""#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn a_missing_output_file_is_explained() {
    bash(
        r#"prismctl namespace create team
answers 201 'jobs?namespace=team' -d '{"job": "it", "command": "echo a > a; [ {index} = 0 ] || sleep 600", "outputs": "./a", "tasks": [{"name": "1"}, {"name": "2"}]}'
soon answers 200 'jobs/it/file?path=./a'; answers 404 'jobs/it/file?path=a&task=1'; jq -e .retryable answer
answers 200 'jobs/it/cancel?indexes=1&namespace=team' -X POST; over it
job bad 'touch a; false' '"outputs": "a",'; over bad; answers 404 'jobs/bad/file?path=a'; grep on_failure answer"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn a_repeat_without_a_key_matches_only_its_original_target() {
    bash(
        r#"box; old=$(jq -r .id answer); run() { answers $1 "sandboxes/$old/exec?stream=true" -d "{\"id\": \"$2\", \"argv\": [\"true\"]}"; }
run 200 own; answers 200 sandboxes/box/timeout -d '{"timeout": 0.1}'; is_kept() { ask sandboxes/$old | jq -e .kept; }
soon is_kept; run 200 own; run 409 other; answers 409 sandboxes/$old/exec -d '{"id": "own", "argv": ["true"], "cwd": "/"}'
box; answers 200 sandboxes/box -X DELETE; soon answers 404 sandboxes/box -X DELETE; is_kept"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn an_exec_key_is_bound_to_its_sandbox_and_survives_a_rejection() {
    bash(
        r#"box; answers 200 sandboxes/box/exec -d '{"id": "taken", "argv": ["false"]}'
run() { ask sandboxes/box/exec -H 'idempotency-key: k' -d "{\"id\": \"$1\", \"argv\": [\"true\"]}" | jq -r '.id // .outcome'; }
same "$(run taken) $(run own) $(run own)" "not_applied own own"
sb rm box; box; run own | grep -xE 'own|applied'; same "$(ask sandboxes/box/execs | jq -c .items)" '[]'"#,
    );
}

#[test]
#[long]
fn input_resent_after_a_disconnect_arrives_once() {
    bash(
        r#"box; seq 140000 > input
answers 200 sandboxes/box/exec -d '{"id": "a", "stdin": true, "argv": ["sh", "-c", "until [ -e go ]; do sleep 0.1; done; cat > got"]}'
feed() { ask sandboxes/box/execs/a/input -f -H "idempotency-key: $1" --data-binary @input "${@:2}"; }
# Until the buffers on the way are full, and the client gives up.
for n in $(seq 40); do cat input >> sent; code=0; feed $n -m 2 || { code=$?; break; }; done; same $code 28
inside 'touch go'; feed $n; ask 'sandboxes/box/execs/a/input?eof=true' -f -X POST; answers 200 'sandboxes/box/execs/a?wait=5m'
inside 'cat got' | cmp - sent"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn extend_treats_decimal_and_exponent_forms_as_one_point() {
    bash(
        r#"with() { echo "{\"sweep\": \"it\", \"command\": \"true\", \"space\": {\"x\": [$1]}}"; }
answers 201 sweeps -d "$(with 0.000001)"; answers 200 sweeps/it/extend -d "$(with 1e-06,7)"; over it
same "$(ask jobs/it/results | wc -l)" 2"#,
    );
}

#[test]
#[long]
#[needs(api_clients, jq)]
fn a_request_in_flight_at_shutdown_reports_an_unknown_outcome() {
    bash(
        r#"$tools/bin/python $here/receiver.py & soon test -s url; prismctl webhook set it $(< url) > secret; touch hold
answers 503 webhooks/it/test -X POST & soon test -s got
kill $pid; wait $!; same "$(jq -r .outcome answer)" unknown"#,
    );
}
