//! Tests multiple jobs: shared names, several jobs in one command, and resubmission.

use std::time::Duration;

use prism_e2e::{Server, TIMEOUT};
use prism_test_kit::{assert_contains, long};

use super::SMALL;

/// Submits a shell command as a named job and returns the job's ID.
fn submit_named(server: &Server, name: &str, line: &str) -> String {
    let small = ["--cpu", "100m", "--memory", "32Mi"];
    let args = [
        &["job", "submit", "--name", name],
        &small[..],
        &["--", line],
    ]
    .concat();
    server.ctl(&args).expect(0).stdout.trim().to_owned()
}

#[test]
#[long]
fn a_follower_stays_with_its_job_when_the_name_is_reused() {
    let server = Server::start();
    let hold = submit_named(&server, "hold", "sleep 3");
    let after = ["--after", &hold, "--", "echo", "mine"];
    let small = ["--name", "build", "--cpu", "100m", "--memory", "32Mi"];
    let args = [&["job", "submit"], &small[..], &after].concat();
    server.ctl(&args).expect(0);
    let follow = |subcommand: &[&str]| {
        let mut command = server.place.command("prismctl");
        command.args(subcommand).args(["build", "--follow"]);
        server.place.launch(command)
    };
    let logs = follow(&["job", "logs"]);
    let results = follow(&["job", "results", "-o", "csv"]);
    // Give both followers time to resolve the name.
    std::thread::sleep(Duration::from_secs(1));
    submit_named(&server, "build", "echo \"somebody else's\"; sleep 600");
    assert_eq!(logs.wait(TIMEOUT).expect(0).stdout, "mine\n");
    let rows = results.wait(TIMEOUT).expect(0).stdout;
    assert_eq!(rows.lines().count(), 2, "{rows}");
}

#[test]
#[long]
fn a_finished_job_does_not_prevent_cancelling_the_others() {
    let server = Server::start();
    let jobs = [
        submit_named(&server, "over", "true"),
        submit_named(&server, "load", "sleep 600"),
    ];
    server.ctl(&["job", "wait", &jobs[0]]).expect(0);
    let output = server.ctl(&["job", "cancel", &jobs[0], &jobs[1]]).expect(1);
    assert_contains!(output.stderr, "1 of 2 not cancelled");
    assert_eq!(server.finished(&jobs[1])["status"], "CANCELLED");
}

#[test]
#[long]
fn explain_shows_the_final_failure_after_many_retries() {
    let server = Server::start();
    let text = format!(
        "job: import\narray: 120\nretries: 1\nbackoff: {{initial: 10ms}}\n\
         command: echo \"try $PRISM_TASK_ATTEMPT\" >&2; exit 2\n{SMALL}"
    );
    let file = server.place.write("import.yaml", text);
    server.ctl(&["job", "submit", &file, "--wait"]).expect(1);
    let output = server.ctl(&["explain", "import"]).expect(0).stdout;
    assert!(
        output.contains("try 2") && !output.contains("; will retry"),
        "{output}"
    );
}

#[test]
fn an_idempotency_key_matches_a_fresh_checkout() {
    let server = Server::start();
    let text = format!("job: tests\ncommand: cat src/a\nfiles: [src]\n{SMALL}");
    let submit = |dir: &str, age: u64| {
        let file = server.place.write(&format!("{dir}/job.yaml"), &text);
        server.place.write(&format!("{dir}/src/a"), "same");
        let source = server.place.work().join(dir).join("src/a");
        let source = std::fs::File::options().write(true).open(source);
        let changed = std::time::SystemTime::now() - Duration::from_secs(age);
        source
            .and_then(|file| file.set_modified(changed))
            .expect("its time");
        let args = ["job", "submit", &file, "--key", "tests-1"];
        server.ctl(&args).expect(0).stdout
    };
    let first = submit("one", 3_600);
    assert_eq!(server.finished(first.trim())["status"], "COMPLETED");
    assert_eq!(submit("two", 60), first);
}

#[test]
#[long]
fn task_names_take_precedence_over_indexes() {
    let server = Server::start();
    let text = format!(
        "job: sales\ntasks:\n  - {{name: '02', command: echo of 02}}\n  - {{name: '00', command: echo of 00; exit 1}}\n{SMALL}"
    );
    let file = server.place.write("sales.yaml", text);
    server.ctl(&["job", "submit", &file, "--wait"]).expect(3);
    for task in ["02", "00"] {
        let printed = server.ctl(&["job", "logs", "sales", "--task", task]);
        assert_eq!(printed.expect(0).stdout, format!("of {task}\n"));
    }
    let output = server.ctl(&["explain", "sales.00"]).expect(0).stdout;
    assert_contains!(output, "FAILED");
    let again = ["job", "retry", "sales", "--task", "00"];
    server.ctl(&again).expect(0);
}

#[test]
#[long]
fn csv_results_have_stable_columns_and_exact_text() {
    let server = Server::start();
    let line = "printf '{\"text\": \"\u{200c}a\\\\r\\\\nb\"}\\n'";
    let job = submit_named(&server, "good", line);
    server.ctl(&["job", "wait", &job]).expect(0);
    let csv = |more: &[&str]| {
        let args = [&["job", "results", "good", "-o", "csv"], more].concat();
        server.ctl(&args).expect(0).stdout
    };
    let (all, failed) = (csv(&[]), csv(&["--state", "FAILED"]));
    let header = "index,status,attempt,node,reason,message,exit_code,signal,started,wall_ms,cpu_us,memory_peak";
    assert!(all.starts_with(&format!("{header},result.text\n")), "{all}");
    assert_eq!(failed, format!("{header}\n"));
    assert!(all.ends_with("\"\u{200c}a\r\nb\"\n"), "{all:?}");
}

#[test]
#[long]
fn a_job_that_depends_on_its_own_group_recovers_after_a_failure() {
    let server = Server::start();
    let submit = |text: &str, exit_code: i32| {
        let file = server.place.write("night.yaml", format!("{text}\n{SMALL}"));
        server
            .ctl(&["job", "submit", &file, "--wait"])
            .expect(exit_code);
    };
    for code in [0, 1, 0, 0] {
        submit(
            &format!("job: load\ngroup: nightly\ncommand: exit {code}"),
            code,
        );
        let report = "job: report\ngroup: nightly\nafter: [nightly]\ncommand: echo done";
        submit(report, code);
    }
}

#[test]
#[long]
fn a_retried_job_waits_for_its_retried_dependency() {
    let server = Server::start();
    let tests = "[ $PRISM_TASK_ATTEMPT -gt 1 ] || exit 1; sleep 3";
    let tests = submit_named(&server, "tests", tests);
    let small = ["--name", "report", "--cpu", "100m", "--memory", "32Mi"];
    let after = ["--after", "any:tests", "--", "false"];
    let args = [&["job", "submit"], &small[..], &after].concat();
    let report = server.ctl(&args).expect(0).stdout;
    server
        .ctl(&["job", "wait", &tests, report.trim()])
        .expect(1);
    server
        .ctl(&["job", "retry", &tests, report.trim()])
        .expect(0);
    assert_eq!(server.finished(report.trim())["status"], "FAILED");
    assert_eq!(server.finished(&tests)["status"], "COMPLETED");
    let finished_at = |id: &str| server.finished(id)["finished"].as_u64().expect("a time");
    assert!(finished_at(report.trim()) >= finished_at(&tests));
}

#[test]
#[long]
fn csv_results_warn_about_unfinished_tasks() {
    let server = Server::start();
    let job = submit_named(&server, "night", "sleep 600");
    let output = server.ctl(&["job", "results", &job, "-o", "csv"]).expect(0);
    assert_contains!(output.stderr, "only 0 of 1");
    server.ctl(&["job", "cancel", &job]).expect(0);
}

#[test]
#[long]
fn a_job_cancelled_with_its_dependency_never_starts() {
    Server::start().bash(
        r#"
prismctl job submit --name a -- sleep 600; prismctl job submit --name b --after any:a -- true
prismctl job cancel a b; prismctl job get b | tee said; grep CANCELLED said; ends 1 grep started said
"#,
    );
}

#[test]
#[long]
fn individually_listed_tasks_are_retried_together() {
    Server::start().bash(
        r#"
ends 1 prismctl job submit --name j --array 3 --cpu 100m --wait -- false
prismctl job retry j.0 j.2 --memory 300Mi; ends 1 prismctl job wait j
same "$(prismctl job results j -o ndjson | grep -c '"attempt":2')" 2
"#,
    );
}

#[test]
#[long]
fn a_group_wait_judges_a_finished_sweep_like_a_single_wait() {
    Server::start().bash(
        r#"
cat > s.yaml <<'END'
sweep: s
group: g
space: {x: [1]}
objective: {minimize: loss}
command: |
  echo '{"loss": NaN, "x": {x}}'
END
prismctl job submit s.yaml; ends 3 prismctl job wait s; ends 3 prismctl job wait --group g
"#,
    );
}

#[test]
#[long]
fn a_group_wait_lists_already_finished_jobs() {
    Server::start().bash(
        r#"
prismctl job submit --group g --wait -- true
same "$(prismctl job wait --group g -o ndjson | grep -c COMPLETED)" 1
"#,
    );
}

#[test]
fn a_dependent_that_never_started_does_not_hide_a_group_failure() {
    Server::start().bash(
        r#"
prismctl job submit --name load --group night -- sleep 600
prismctl job submit --name report --after night -- true; prismctl job cancel report; prismctl job cancel load
prismctl job submit --name other --group night --wait -- true
fails load prismctl job submit --name report --after night --wait -- true
"#,
    );
}

#[test]
#[long]
fn following_all_logs_reports_retries_of_printed_tasks() {
    Server::start().bash(
        r#"
prismctl job submit --name j --array 2 --cpu 100m -- sh -c 'echo task {index}; [ {index} = 1 ] && sleep 600'
ends 3 prismctl job logs j --all --follow > printed 2> said &
soon grep 'task 0' printed; prismctl job retry j.0; soon bash -c 'prismctl job get j | grep failed'
prismctl job cancel j; wait $!; grep '1 task restarted' said
"#,
    );
}

#[test]
#[long]
fn a_retried_group_member_is_awaited_again() {
    Server::start().bash(
        r#"
submit() { prismctl job submit --cpu 100m "$@"; }
ends 1 submit --name a --group g --wait -- sh -c '[ $PRISM_TASK_ATTEMPT = 2 ] && sleep 600'
submit --name b --group g -- sleep 600; submit --name last --after any:g -- true
prismctl job wait --group g -o csv > list 2> said & soon grep 'did not complete' said
prismctl job retry a; prismctl job cancel b; ends 1 prismctl job wait b
prismctl explain last | grep 'job a'; kill -0 $!
prismctl job cancel a; ends 1 wait $!; same "$(grep -c CANCELLED list)" 2; prismctl job wait last
"#,
    );
}

#[test]
#[long]
fn a_retry_does_not_wait_for_newer_jobs() {
    Server::start().bash(
        r#"
prismctl job submit --name load --wait -- true
ends 1 prismctl job submit --name report --after any:load --wait -- sh -c '[ $PRISM_TASK_ATTEMPT = 2 ]'
prismctl job submit --name load --cpu 100m -- sleep 600
prismctl job retry report; prismctl job wait report --time-limit 60s
"#,
    );
}

#[test]
#[long]
fn a_timed_out_wait_lists_the_state_of_every_job() {
    Server::start().bash(
        r#"
ends 1 prismctl job submit --name bad --wait -- false; prismctl job submit --name slow -- sleep 600
ends 124 prismctl job wait slow bad --time-limit 1s -o csv > list; grep bad.*FAILED list; grep slow list
"#,
    );
}

#[test]
#[long]
fn no_task_starts_after_max_failures_is_exceeded() {
    Server::start().bash(
        r#"
echo '{job: j, array: 30, concurrency: 1, max_failures: 0, command: "test {index} != 9"}' > j.yaml
ends 1 prismctl job submit j.yaml --wait
same "$(prismctl job results j -o ndjson | grep -c '"exit_code"\|"signal"')" 10
"#,
    );
}

#[test]
#[long]
fn bulk_operations_print_one_document() {
    Server::start().bash(
        r#"
for name in a b; do prismctl job submit --name $name -- sleep 600; done
same "$(prismctl job cancel a b -o json | python3 -c 'import json, sys; print(len(json.load(sys.stdin)["items"]))')" 2
ends 1 prismctl job wait a b -o csv > over; same "$(grep -c CANCELLED over)" 2
same "$(prismctl job retry a b -o csv | grep -c '^id,')" 1
"#,
    );
}

#[test]
fn idempotency_keys_are_shared_only_by_tokens_with_the_same_namespaces() {
    Server::start().bash(
        r#"
prismctl namespace create team
once() { PRISM_TOKEN=$(prismctl token create ci --namespace $1) prismctl --namespace $1 job submit --key night -- true; }
first=$(once default); same "$(once default)" "$first"
other=$(once team); test "$other" != "$first"
"#,
    );
}

#[test]
#[long]
fn an_ignored_python_shebang_causes_a_warning() {
    Server::start().bash(
        r#"
printf '#!/opt/env/bin/python\nprint(1)\n' > fit.py
prismctl job submit fit.py 2>&1 | grep 'not by /opt/env/bin/python'
"#,
    );
}

#[test]
#[long]
fn cancelled_later_steps_do_not_block_the_next_round() {
    Server::start().place.bash(r#"step() { prismctl job submit --cpu 100m --memory 32Mi --group night --name "$@"; }
for code in 1 0 1 0; do
    step load -- "exit $code"; step check --after "$(step report --after night -- true)" -- true; step publish --after check -- true
    ends $code prismctl job wait publish
done"#);
}

#[test]
#[long]
fn a_group_wait_includes_jobs_added_while_waiting() {
    Server::start().place.bash(r#"step() { prismctl job submit --cpu 100m --memory 32Mi --group all --name "$@"; }
step over --wait -- true; step first -- sleep 600
ends 1 prismctl job wait --group all -o ndjson | { read -r _; step late -- true; prismctl job cancel first; grep '"name":"late"'; }"#);
}

#[test]
#[long]
fn a_closed_stdout_does_not_mask_a_failure() {
    Server::start().place.bash(r#"unread() { prismctl "$@" < /dev/null | true; return "${PIPESTATUS[0]}"; }
ends 1 unread run --name bad --array 2 --cpu 100m -- false; ends 1 unread job wait bad
ends 1 unread job submit --wait --cpu 100m -- false; ends 0 unread run --array 2 --cpu 100m -- true"#);
}

#[test]
#[long]
fn followed_results_include_successful_retries() {
    Server::start().place.bash(r#"prismctl job submit --name two --array 2 --cpu 100m --memory 32Mi -- '[ {index} = 0 ] || sleep 600; [ $PRISM_TASK_ATTEMPT = 2 ]'
prismctl job results two --follow -o ndjson | { grep -m 1 FAILED; prismctl job retry two; grep -m 1 COMPLETED; prismctl job cancel two; }"#);
}

#[test]
#[long]
fn a_retry_names_the_later_steps_that_stay_cancelled() {
    Server::start().bash(
        r#"prismctl job submit --name a -- false
prismctl job submit --name b --after a -- true
prismctl job submit --name c --after b -- true
ends 1 prismctl job wait c
same "$(prismctl job retry a 2>&1 | grep 'stays cancelled' | cut -d ' ' -f 3 | xargs)" 'b c'"#,
    );
}
