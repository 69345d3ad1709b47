//! Tests streams between a worker and a follower.

use prism_test_kit::every_test;

use super::clients::run_with_curl;

every_test!(needs(curl));

#[test]
fn a_follower_streams_from_the_worker_until_the_token_is_revoked() {
    run_with_curl(
        r#"first; servers s1 s2; worker s1 w1; for m in s1 s2; do soon on s1 node cordon $m; done
token=$(on s1 token create app --role submitter); ask s2 sandboxes -f -d '{"name": "box"}'
seq 1000000 > data; on s2 sandbox cp data box:data
on s2 sandbox exec box -- cat data | cmp - data
ask s2 sandboxes/box/logs -f | cmp - data
ask s2 'sandboxes/box/files?path=data' -f | cmp - data
on s2 sandbox exec box -- truncate -s 1G big
{ ends 18 ask s2 'sandboxes/box/files?path=big' -m 100 --limit-rate 20M -o part; } & reader=$!
soon test -s part
# The leader writes far less than the client receives.
written() { sed -n 's/^wchar: //p' /proc/${pid[s1]}/io; }; before=$(written)
goal=$(($(wc -c < part) + 30000000)); advanced() { [ $(wc -c < part) -gt $goal ]; }
soon advanced; test $(($(written) - before)) -lt 5000000
on s1 token revoke "$(cut -d_ -f2 <<< "$token")"; wait $reader"#,
    );
}

#[test]
fn a_follower_encodes_log_events_from_the_workers_stream() {
    run_with_curl(
        r#"first; servers s1 s2; worker s1 w1; for m in s1 s2; do soon on s1 node cordon $m; done
token=$(on s1 token create app --role submitter); ask s2 sandboxes -f -d '{"name": "box"}'
on s2 sandbox exec box -- seq 1000000 > data
written() { sed -n 's/^wchar: //p' /proc/${pid[s1]}/io; }; before=$(written)
ask s2 'sandboxes/box/logs?follow=true' -f -H 'accept: text/event-stream' > events
test $(($(written) - before)) -lt 4000000
sed -n 's/^data: .*"text":"\([^"]*\)".*/\1/p' events | while read -r text; do printf %b "$text"; done | cmp - data
grep "^id: .*\.$(wc -c < data)\.end$" events"#,
    );
}

#[test]
fn a_worker_collects_uploads_from_the_follower() {
    run_with_curl(
        r#"first; servers s1 s2; worker s1 w1; for m in s1 s2; do soon on s1 node cordon $m; done
token=$(on s1 token create app --role submitter); ask s2 sandboxes -f -d '{"name": "box"}'
seq 1000000 > data; tar cf data.tar data
put() { ask $1 "sandboxes/$2" -f -X PUT --data-binary @$3 -H "idempotency-key: $2"; }
written() { sed -n 's/^wchar: //p' /proc/${pid[s1]}/io; }; before=$(written)
on s2 sandbox cp data box:copied; put s2 'box/files?path=file' data; put s2 'box/archive?path=.' data.tar
test $(($(written) - before)) -lt 5000000
for name in copied file data; do on s2 sandbox exec box -- cat $name | cmp - data; done
# A retry is recognised on the other path, and another body is not.
on s2 sandbox exec box -- rm file; put s1 'box/files?path=file' data
echo more >> data; ends 22 put s2 'box/files?path=file' data
on s2 sandbox exec box -- test ! -e file
# The leader asks for the body when the sandbox is on its own node.
on s1 node cordon w1; on s1 node uncordon s1; ask s2 sandboxes -f -d '{"name": "near"}'
put s2 'near/files?path=file' data; on s2 sandbox exec near -- cat file | cmp - data"#,
    );
}
