//! Tests describing jobs on the command line and submitting unmodified scripts.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::{assert_contains, long};

use super::SMALL;

fn submit_small(server: &Server, args: &[&str]) -> prism_e2e::Output {
    let small = ["job", "submit", "--cpu", "100m", "--memory", "32Mi"];
    server.ctl(&[&small[..], args].concat())
}

#[test]
fn a_flag_overrides_job_and_task_settings() {
    let server = Server::start();
    let tasks = "tasks: [{name: a, env: {DRY_RUN: 0, WHAT: a}}, {name: b, env: {WHAT: b}}]";
    let text = format!(
        "job: clean\ncommand: 'echo $DRY_RUN $WHAT'\nenv: {{DRY_RUN: 0}}\n{tasks}\n{SMALL}"
    );
    let file = server.place.write("clean.yaml", text);
    let submit = ["job", "submit", &file, "--env", "DRY_RUN=1", "--wait"];
    server.ctl(&submit).expect(0);
    for task in ["a", "b"] {
        let printed = server.ctl(&["job", "logs", "clean", "--task", task]);
        assert_eq!(printed.expect(0).stdout, format!("1 {task}\n"));
    }
}

#[test]
#[long]
fn a_script_can_be_submitted_unmodified() {
    let server = Server::start();
    let script = "#!/bin/bash\n#SBATCH --array=1-10%2\necho \"$WHO $PRISM_TASK_INDEX: $*\"\n";
    server.place.write("jobs/Say_Hello.sh", script);
    let small = ["--cpu", "100m", "--memory", "32Mi", "--wait"];
    let submit = |args: &[&str]| server.ctl(&[&["job", "submit"], &small[..], args].concat());
    let flags = ["--array", "2", "--env", "WHO=me"];
    let script_args = ["jobs/Say_Hello.sh", "a b", "--", "--c"];
    let stderr = submit(&[&flags[..], &script_args].concat())
        .expect(0)
        .stderr;
    assert_contains!(stderr, "#SBATCH lines are ignored");
    let printed = server.ctl(&["job", "logs", "say-hello", "--all"]).expect(0);
    assert_eq!(printed.stdout, "me 0: a b --c\nme 1: a b --c\n");

    // A script that is only mentioned in a command needs `--file`, like any other file.
    let command = ["--", "sh", "jobs/Say_Hello.sh"];
    let stderr = submit(&command).expect(1).stderr;
    assert_contains!(stderr, "--file jobs/Say_Hello.sh");
    let file = ["--file", "./jobs/Say_Hello.sh"];
    let stderr = submit(&[&file[..], &command].concat()).expect(0).stderr;
    assert!(!stderr.contains("--file"), "{stderr}");

    for range in ["1-10%2", "3,7,9"] {
        let stderr = submit(&["--array", range, "--", "true"]).expect(2).stderr;
        let hints = ["a number of tasks", "--concurrency N", "--map"];
        assert!(hints.iter().all(|hint| stderr.contains(hint)), "{stderr}");
    }
}

#[test]
#[long]
fn a_shell_command_needs_no_explicit_shell() {
    let server = Server::start();
    let small = ["job", "submit", "--cpu", "100m", "--memory", "32Mi"];
    let submit = |args: &[&str]| {
        let args = [&small[..], &["--wait", "--name", "line"], args].concat();
        server.ctl(&args).expect(0);
        server.ctl(&["job", "logs", "line", "--all"]).expect(0)
    };
    let printed = submit(&["--", "echo one two | wc -w"]).stdout;
    assert_eq!(printed, "2\n");
    let list = server
        .place
        .write("commands.txt", "echo a b c | wc -w\necho four\n");
    let printed = submit(&["--map", &list, "--", "{item}"]).stdout;
    assert_eq!(printed, "3\nfour\n");
}

#[test]
#[long]
fn an_import_error_hints_at_the_active_virtualenv() {
    let env = TestEnv::new();
    env.write("fit.py", "import a_package_of_mine\n");
    let mut run = env.command("prismctl");
    run.args(["run", "fit.py"])
        .env("VIRTUAL_ENV", "/home/me/env");
    let stderr = env.launch(run).wait(prism_e2e::TIMEOUT).expect(1).stderr;
    let hints = ["isolation: none", "/home/me/env/bin/python"];
    assert!(hints.iter().all(|hint| stderr.contains(hint)), "{stderr}");
}

#[test]
#[long]
fn a_submission_that_runs_nothing_says_so() {
    let server = Server::start();
    let submit = |args: &[&str]| submit_small(&server, args);
    let keyed = ["--name", "load", "--key", "monday", "--wait", "--", "false"];
    submit(&keyed).expect(1);
    let stderr = submit(&keyed).expect(1).stderr;
    assert_contains!(stderr, "no new job was started");
    let stderr = submit(&["--after", "load", "--", "true"]).expect(0).stderr;
    assert!(
        stderr.contains("already") && !stderr.contains("accepted"),
        "{stderr}"
    );
    let stderr = submit(&["--", "echo", "{item}"]).expect(0).stderr;
    assert_contains!(stderr, "there is no input list");
    let stderr = submit(&["--", "gzip", ":::", "a", "b"]).expect(0).stderr;
    assert_contains!(stderr, "--map -");
}

#[test]
fn a_chain_can_be_retried_in_any_argument_order() {
    let server = Server::start();
    let submit = |args: &[&str]| submit_small(&server, args);
    let line = "echo try $PRISM_TASK_ATTEMPT; echo hm >&2; [ $PRISM_TASK_ATTEMPT != 1 ]";
    submit(&["--name", "load", "--wait", "--", line]).expect(1);
    submit(&["--name", "report", "--after", "load", "--", "true"]).expect(0);
    server.ctl(&["job", "retry", "report", "load"]).expect(0);
    server.ctl(&["job", "wait", "report"]).expect(0);
    let printed = server.ctl(&["job", "logs", "load.0"]).expect(0);
    assert_eq!(printed.stdout, "try 2\n");
    assert_contains!(printed.stderr, "--stderr");
}

#[test]
#[long]
fn a_task_cancelled_between_attempts_reports_its_last_failure() {
    let server = Server::start();
    let text = format!("job: flaky\nretries: 50\ncommand: 'echo no database >&2; exit 1'\n{SMALL}");
    let file = server.place.write("flaky.yaml", text);
    server.ctl(&["job", "submit", &file]).expect(0);
    let explained = || server.ctl(&["explain", "flaky.0"]).expect(0).stdout;
    prism_e2e::until("a failure", || {
        explained().contains("no database").then_some(())
    });
    server.ctl(&["job", "cancel", "flaky"]).expect(0);
    server.ctl(&["job", "wait", "flaky"]).expect(1);
    assert_contains!(explained(), "no database");
}

#[test]
fn after_covers_the_whole_group_when_its_jobs_share_its_name() {
    let server = Server::start();
    let submit = |args: &[&str]| submit_small(&server, args);
    for (program, code) in [("false", 1), ("true", 0)] {
        submit(&["--name", "sim", "--group", "sim", "--wait", "--", program]).expect(code);
    }
    submit(&["--name", "merge", "--after", "sim", "--wait", "--", "true"]).expect(1);
}

#[test]
#[long]
fn output_of_a_cancelled_task_is_reported_as_partial() {
    let server = Server::start();
    let text = format!("job: slow\ncommand: 'echo half; sleep 600'\n{SMALL}");
    let file = server.place.write("slow.yaml", text);
    server.ctl(&["job", "submit", &file]).expect(0);
    let printed = || server.ctl(&["job", "logs", "slow"]).stdout;
    prism_e2e::until("a line", || printed().contains("half").then_some(()));
    server.ctl(&["job", "cancel", "slow.0"]).expect(0);
    let summary = server.ctl(&["job", "wait", "slow"]).expect(1).stdout;
    assert_contains!(summary, "CANCELLED", "1 cancelled");
    let all = server.ctl(&["job", "logs", "slow", "--all"]).expect(3);
    assert_contains!(all.stderr, "1 task cancelled");
}

#[test]
#[long]
fn a_rejected_wait_reports_that_the_job_was_submitted() {
    Server::start().bash(
        r#"
token=$(prismctl token create ci 2> made)
PRISM_TOKEN=$token prismctl job submit --name import --wait -- sleep 600 2> said &
soon prismctl job get import; prismctl token revoke "$(cut -d ' ' -f 2 made)"; ends 4 wait $!
grep '; job .* is submitted' said; ends 1 grep 'nothing was' said; grep PRISM_TOKEN said
"#,
    );
}

#[test]
#[long]
fn warns_when_a_job_is_too_large_for_a_cordoned_node() {
    prism_e2e::Server::start().bash(
        r#"
prismctl node cordon "$(prismctl node ls | awk 'NR == 2 { print $1 }')"
prismctl job submit --queue --cpu 999 -- true 2>&1 | grep 'has only .* (cordoned)'"#,
    );
}

#[test]
#[long]
fn a_mistyped_namespace_is_reported_in_every_format() {
    Server::start().bash(
        r#"for list in 'job ls -o '{table,json,yaml,ndjson,csv} {secret,webhook,sandbox}' ls -o json' events; do
    prismctl --namespace defualt $list > out 2> said
    same "$(grep -c 'did you mean default' said)" 1; ends 1 grep defualt out
done
prismctl --namespace default job ls -o json 2> said; test ! -s said"#,
    );
}

#[test]
#[long]
fn cancelled_tasks_are_not_counted_as_done() {
    Server::start().bash(
        r#"prismctl job submit --name a --array 50 -- sleep 600; prismctl job cancel a
fails '0/50, 50 cancelled' prismctl job wait a
ends 1 prismctl job wait a 2>&1 | ends 1 grep 50/50; prismctl job ls | grep -w 0/50"#,
    );
}
