//! Tests list filters, including those that cannot match, and pagination during concurrent changes.

use prism_test_kit::{every_test, long, needs};

use super::bash;

every_test!(needs(curl));

#[test]
fn python_style_query_values_are_accepted() {
    bash(
        r#"for query in 'sandboxes?all=True' 'jobs?cursor=&limit=5000' 'jobs?state=failed&state=Cancelled' 'jobs?created_after=2026-01-31+12:00:00.5+02:00'; do answers 200 $query; done"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn impossible_filters_are_rejected_with_a_suggestion() {
    bash(
        r#"job it true '"labels": {"a": 1, "b": 2},'; ask 'jobs?label=a=1,b=2' | jq -e '.items[0]'
near() { answers $1 $2; grep "did you mean $3" answer; }
near 400 'jobs?state=canceled' CANCELLED; near 404 'jobs?namespace=defualt' default; near 400 'jobs?name=My_job' my-job; near 400 'jobs?owner=tset' test
near 400 'events?kind=job.complete' job.completed; near 400 'events?kind=sweep.failed' job.failed
for query in 'label=a!=b' label=a=1,b 'label=a=1&label=a=2' 'state=running&finished_after=0' created_after=1790000000 created_after=2026-01-31T12:00:00; do answers 400 "jobs?$query"; done"#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn lists_filter_by_state_and_time_and_paginate_without_gaps() {
    bash(
        r#"for n in 1 2 3 4; do job j$n "exit $((n % 2))"; over j$n; done
names() { answers 200 "jobs?$1"; jq -j '.items[].name' answer; }
third=$(ask jobs/j3 | jq .created)
same "$(names created_after=$third) $(names created_before=$third) $(names state=failed,running)" "j4j3 j2j1 j3j1"
same "$(names 'order=asc&limit=2')" j1j2; next=$(jq -r .next answer)
answers 200 jobs/j2 -X DELETE; job j5 true
same "$(names "order=asc&cursor=$next")" j3j4j5; answers 400 "jobs?cursor=$next"
over j5; next=
until [ "$next" = null ]; do answers 200 "events?order=desc&limit=5&kind=job,task&cursor=$next"; jq '.items[].seq' answer; next=$(jq -r .next answer); done > back
same "$(tac back)" "$(ask 'events?kind=job&kind=task' | jq '.items[].seq')""#,
    );
}

#[test]
#[long]
#[needs(jq)]
fn deleting_a_running_sandbox_emits_stopped_then_deleted() {
    bash(
        r#"box; answers 200 sandboxes/box -X DELETE
told() { same "$(ask 'events?kind=sandbox.stopped,sandbox.deleted' | jq -r '.items[].kind' | xargs)" 'sandbox.stopped sandbox.deleted'; }; soon told"#,
    );
}
