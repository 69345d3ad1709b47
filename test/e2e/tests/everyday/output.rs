//! Tests retrieving a job's task output as combined text or as files.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::long;

use super::SMALL;

/// Checks that `ctl` can retrieve the output of all 300 tasks as text, files and CSV.
fn assert_bulk_output(env: &TestEnv, ctl: impl Fn(&[&str]) -> prism_e2e::Output) {
    let all = ctl(&["job", "logs", "sizes", "--all"]).expect(0).stdout;
    let lines = (0..300).map(|n| format!("input {n}\n"));
    assert_eq!(all, lines.collect::<String>());
    ctl(&["job", "logs", "sizes", "--out", "each"]).expect(0);
    let each = env.work().join("each");
    assert_eq!(std::fs::read_dir(&each).expect("a folder").count(), 300);
    let one = std::fs::read_to_string(each.join("007.out"));
    assert_eq!(one.expect("a file"), "input 7\n");
    let rows = ctl(&["job", "results", "sizes", "-o", "csv"])
        .expect(0)
        .stdout;
    assert!(rows.starts_with("index,status,"), "{rows}");
    assert_eq!(rows.lines().count(), 301);
}

fn write_sizes_job(env: &TestEnv) -> String {
    let text = format!("job: sizes\narray: 300\ncommand: [echo, 'input {{index}}']\n{SMALL}");
    env.write("sizes.yaml", text)
}

#[test]
#[long]
fn all_output_can_be_fetched_from_a_local_run() {
    let env = TestEnv::new();
    let output = env.ctl(&["run", &write_sizes_job(&env)]).expect(0);
    assert!(
        output.stderr.contains(&format!(
            "job logs {} --all",
            &output.stderr["job sizes (".len()..][..26]
        )),
        "{}",
        output.stderr
    );
    assert_bulk_output(&env, |args| env.ctl(args));
}

#[test]
#[long]
fn all_output_can_be_fetched_from_a_server() {
    let server = Server::start();
    let file = write_sizes_job(&server.place);
    server.ctl(&["job", "submit", &file, "--wait"]).expect(0);
    assert_bulk_output(&server.place, |args| server.ctl(args));
}

#[test]
#[long]
fn following_a_queued_task_does_not_time_out() {
    Server::start().bash(r#"
prismctl job submit --name first -- sleep 12; prismctl job submit --name second --after first -- echo late
same "$(prismctl --timeout 5s job logs second --follow)" late"#);
}

#[test]
#[long]
fn following_all_tasks_prints_the_last_attempt_of_each() {
    Server::start().bash(r#"
prismctl job submit --name twice --array 2 --retries 1 -- sh -c 'echo {index}-$PRISM_TASK_ATTEMPT; sleep 1; test $PRISM_TASK_ATTEMPT = 2'
prismctl job logs twice --out files -f & same "$(prismctl job logs twice --all -f | xargs)" '0-2 1-2'
wait $!; same "$(cat files/* | xargs)" '0-2 1-2'"#);
}

#[test]
#[long]
fn follow_loses_no_output_when_tasks_finish_out_of_order() {
    Server::start().bash(r#"
prismctl job submit --name large --array 2 --cpu 500m -- sh -c 'sleep $((12 - {index} * 4)); head -c 20000000 /dev/zero'
same "$(prismctl job logs large --all -f | wc -c)" 40000000"#);
}

#[test]
fn waiting_for_several_jobs_prints_one_json_document() {
    Server::start().bash(r#"
prismctl job submit --name a -- true; prismctl job submit --name b -- true
same "$(prismctl job wait a b -o json | python3 -c 'import json, sys; print(*(job["name"] for job in json.load(sys.stdin)))')" 'a b'"#);
}

#[test]
#[long]
fn followed_results_appear_exactly_once_across_a_restart() {
    let mut server = Server::start();
    server.bash("prismctl job submit --name two --array 2 --cpu 100m -- sleep {index}000
(prismctl --timeout 2m job results two -f -o ndjson > lines 2> said && touch whole &) > /dev/null 2>&1; soon test -s lines");
    server.stop();
    server.restart();
    server.bash("prismctl job cancel two; soon test -e whole; same $(wc -l < lines) 2");
}

#[test]
#[long]
fn dropped_output_is_marked_at_the_gap() {
    TestEnv::new().bash(r#"prismctl run --name a --array 3 -- 'seq 3000000; echo end {index}'
ends 3 bash -c 'prismctl job logs a --all >all 2>&1'
same "$(grep -oE '^end .|dropped.*task .' all | sed 's/:.*task//' | xargs)" 'dropped 0 end 0 dropped 1 end 1 dropped 2 end 2'"#);
}

#[test]
#[long]
fn streams_that_another_program_made_non_blocking_lose_nothing() {
    Server::start().bash(r#"
under() { python3 -c 'import os, sys; [os.set_blocking(n, False) for n in (0, 1)]; os.execvp("prismctl", sys.argv)' "$@"; }
count() { { sleep 1; grep -cE '^[0-9]+$'; }; }
same "$(under run -- 'seq 300000 >&2' 2>&1 </dev/null | count)" 300000
same "$(under run -- seq 300000 </dev/null | count)" 300000
sb create --name box; same "$({ echo 1; sleep 1; seq 99999; } | under sandbox exec -i box -- cat | count)" 100000
ends 1 bash -c 'prismctl run -- "seq 9 >&2" 2>/dev/full'"#);
}

#[test]
#[long]
fn quoted_rows_and_tiny_numbers_are_preserved() {
    TestEnv::new().bash(r#"printf '%s\n' '"S1","liver, left"' '"liver, left",3' >rows
prismctl run --name a --map rows -- 'row={item}; echo "$row"'; prismctl job logs a --all | cmp - rows
prismctl run --name p -- echo '{"p":3.2e-412}'
for form in json ndjson csv; do prismctl job results p -o $form | grep 3.2e-412; done
prismctl run -o ndjson -- echo '{"sum":123456789012.345678}' | grep -F 123456789012.345678"#);
}

#[test]
fn shutdown_output_of_an_interrupted_command_is_printed() {
    TestEnv::new().bash(
        r#"prismctl run -- 'trap "echo saved; echo bye >&2; exit 1" TERM; echo begun; sleep 60 & wait' >out 2>err &
soon grep begun out; kill $!; ends 130 wait $!
same "$(xargs < out)" 'begun saved'; grep -x bye err"#,
    );
}
