//! Tests leftover task processes, operations on individual tasks, and attributing reasons to tasks.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::{assert_contains, long};
use serde_json::json;

use super::{SMALL, submit_and_wait};

#[test]
#[long]
fn background_processes_get_a_grace_period_and_are_then_reported() {
    let server = Server::start();
    let text = "job: folds\ncommand: |\n  (sleep 1; echo 'fold 1') &\n  echo begun";
    submit_and_wait(&server, text).expect(0);
    let printed = server.ctl(&["job", "logs", "folds"]).expect(0).stdout;
    assert_eq!(printed, "begun\nfold 1\n");

    let text = "job: daemon\ngrace: 1s\ncommand: sleep 600 & echo begun";
    submit_and_wait(&server, text).expect(0);
    let warning = "left a program running (sleep)";
    for subcommand in ["results", "get"] {
        let output = server.ctl(&["job", subcommand, "daemon"]).expect(0).stdout;
        assert_contains!(output, warning);
    }
    let run_args = ["run", "--", "sleep 600 >/dev/null 2>&1 & echo begun"];
    let output = server.ctl(&run_args).expect(0).stderr;
    assert_contains!(output, warning);
}

#[test]
#[long]
fn a_single_task_can_be_listed_cancelled_and_retried() {
    let server = Server::start();
    let text = format!(
        "job: sim\narray: 3\ncommand: '[ {{index}}.$PRISM_TASK_ATTEMPT != 1.1 ] || sleep 600'\n{SMALL}"
    );
    let file = server.place.write("sim.yaml", text);
    server.ctl(&["job", "submit", &file]).expect(0);
    let running = [
        "job", "results", "sim", "--state", "RUNNING", "-o", "ndjson",
    ];
    prism_e2e::until("only the one that hangs", || {
        let listed = server.ctl(&running).expect(0).stdout;
        (listed.lines().count() == 1 && listed.contains("\"index\":1")).then_some(())
    });
    server
        .ctl(&["job", "cancel", "sim", "--task", "3"])
        .expect(1);
    server.ctl(&["job", "cancel", "sim.1"]).expect(0);
    server.ctl(&["job", "wait", "sim"]).expect(3);
    server
        .ctl(&["job", "retry", "sim", "--task", "1"])
        .expect(0);
    server.ctl(&["job", "wait", "sim"]).expect(0);
}

#[test]
#[long]
fn the_failure_reason_ignores_tasks_that_recovered() {
    let server = Server::start();
    let text = "job: days\narray: 2\nretries: 1\nbackoff: {initial: 100ms}\ncommand: |
  case {index}.$PRISM_TASK_ATTEMPT in
    0.*) echo 'no such input' >&2; exit 2;;
    1.1) sleep 2; echo 'connection reset' >&2; exit 7;;
  esac";
    submit_and_wait(&server, text).expect(3);
    for args in [&["job", "get", "days"][..], &["explain", "days"]] {
        let output = server.ctl(args).expect(0).stdout;
        assert_contains!(output, "task 0", "no such input");
        assert!(!output.contains("connection reset"), "{output}");
    }
}

#[test]
#[long]
fn a_group_dependency_fails_until_every_failed_job_is_rerun() {
    let server = Server::start();
    let load = |name: &str, program: &str, exit_code: i32| {
        let text = format!("job: {name}\ngroup: nightly\ncommand: [\"{program}\"]");
        submit_and_wait(&server, &text).expect(exit_code);
    };
    let report = |exit_code: i32| {
        let text = "job: report\nafter: [nightly]\ncommand: echo done";
        submit_and_wait(&server, text).expect(exit_code);
    };
    load("load-a", "true", 0);
    load("load-b", "false", 1);
    load("load-c", "false", 1);
    report(1);
    load("load-b", "true", 0);
    report(1);
    load("load-c", "true", 0);
    report(0);
}

#[test]
#[long]
fn after_any_accepts_a_failed_dependency() {
    let server = Server::start();
    submit_and_wait(&server, "job: load\ncommand: sleep 1; exit 1").expect(1);
    submit_and_wait(&server, "job: needs-it\nafter: load\ncommand: echo done").expect(1);
    submit_and_wait(&server, "job: report\nafter: any:load\ncommand: echo done").expect(0);
    let load = server.place.write(
        "load.yaml",
        format!("job: late\ncommand: sleep 1; exit 1\n{SMALL}"),
    );
    server.ctl(&["job", "submit", &load]).expect(0);
    submit_and_wait(
        &server,
        "job: report\nafter: [any:late]\ncommand: echo done",
    )
    .expect(0);
}

#[test]
#[long]
fn cancel_accepts_several_jobs_and_reports_others_with_the_name() {
    let server = Server::start();
    let text = format!("job: train\ncommand: sleep 600\n{SMALL}");
    let file = server.place.write("train.yaml", text);
    let submit = || server.ctl(&["job", "submit", &file]).expect(0).stdout;
    let ids = [submit(), submit(), submit()];
    let output = server.ctl(&["job", "cancel", "train"]).expect(0).stderr;
    let hint =
        "2 more jobs with this name still active; cancel all with: prismctl job cancel train --all";
    assert_contains!(output, hint);
    server
        .ctl(&["job", "cancel", ids[0].trim(), ids[1].trim()])
        .expect(0);
    for id in &ids {
        assert_eq!(server.finished(id.trim())["status"], "CANCELLED");
    }
}

/// Under root, task files count against memory and exceed the limit. For an unprivileged user they are on disk.
#[test]
#[long]
fn a_large_file_is_written_in_full_or_fails_with_a_disk_hint() {
    let env = TestEnv::new();
    for resources in ["memory: 32Mi", "memory: 32Mi, disk: 60Mi"] {
        let script = "head -c 100000000 /dev/zero >table; wc -c <table; rm table";
        let text =
            format!("job: table\ncommand: '{script}'\nresources: {{cpu: 100m, {resources}}}\n");
        let output = env.ctl(&["run", &env.write("table.yaml", text)]);
        let is_right = match output.code {
            Some(0) => output.stdout.contains("100000000"),
            _ => output.stdout.contains("`resources.disk`"),
        };
        assert!(is_right, "{output:?}");
    }
}

#[test]
#[long]
fn cancel_by_name_or_group_handles_many_jobs() {
    let server = Server::start();
    let spec = |name: &str, group: &str| {
        let resources = json!({"cpu": "100m", "memory": "32Mi"});
        json!({"job": name, "group": group, "command": ["sleep", "600"], "resources": resources})
    };
    for _ in 0..150 {
        server.submit(&spec("bad", "night"));
    }
    server.submit(&spec("good", "night"));
    let output = server.ctl(&["job", "cancel", "bad"]).expect(0).stderr;
    assert_contains!(output, "149 more jobs");
    let output = server.ctl(&["job", "cancel", "bad", "--all"]).expect(0);
    assert_contains!(output.stderr, "149 jobs");
    let list = ["job", "ls", "--group", "night", "--limit", "1000"];
    let listed = server.ctl(&list).expect(0).stdout;
    assert_eq!(listed.matches(" bad ").count(), 150, "{listed}");
    let output = server.ctl(&["job", "cancel", "--group", "night"]).expect(0);
    assert_contains!(output.stderr, "cancelled 1 job with the group night");
    server.ctl(&["job", "wait", "--group", "night"]).expect(1);
    server.ctl(&["job", "wait", "--group", "day"]).expect(1);
}

#[test]
#[long]
fn numbers_in_results_keep_their_original_text() {
    let server = Server::start();
    let seed = "243799254704924441050048792905230269161";
    let result = format!("{{\"seed\": {seed}, \"mean\": 3.10}}");
    let text = format!("job: seeds\ncommand: [echo, '{result}']");
    submit_and_wait(&server, &text).expect(0);
    for format in ["table", "json", "ndjson", "yaml", "csv"] {
        let output = server.ctl(&["job", "results", "seeds", "-o", format]);
        let output = output.expect(0).stdout;
        assert_contains!(output, seed, "3.10");
    }
}

#[test]
#[long]
fn the_exit_code_is_shown_with_the_output() {
    let server = Server::start();
    submit_and_wait(&server, "job: count\ncommand: 'echo 0; exit 3'\n").expect(1);
    submit_and_wait(&server, "job: pipe\ncommand: 'echo 1; exit 141'\n").expect(1);
    for (job, code) in [
        ("count", "exit_code 3"),
        (
            "pipe",
            "exit_code 141, a child process was killed by signal 13 (broken pipe)",
        ),
    ] {
        let task = format!("{job}.0");
        for args in [&["job", "results", job][..], &["explain", &task]] {
            let stdout = server.ctl(args).expect(0).stdout;
            assert!(stdout.contains(code), "{args:?}: {stdout}");
        }
    }
}

#[test]
fn a_custom_path_still_finds_the_shell_and_explains_missing_programs() {
    let env = prism_e2e::TestEnv::new();
    let run = |command: &[&str]| {
        env.ctl(&[&["run", "--env", "PATH=/opt/x:$PATH", "--"], command].concat())
    };
    assert_eq!(run(&["echo $((1 + 1))"]).expect(0).stdout, "2\n");
    let output = run(&["ls", "/"]).expect(1);
    assert!(
        format!("{output:?}").contains("`$` is not expanded"),
        "{output:?}"
    );
}

#[test]
#[long]
fn an_item_is_not_split_in_assignments_or_redirections() {
    let env = prism_e2e::TestEnv::new();
    env.write("list", "a echo b\n");
    let line =
        "x='1 2' f=in/{item}; echo \"$f\" > {item}.out; cat <{item}.out; printf '[%s]' lr={item}";
    env.ctl(&["run", "--map", "list", "--", line]).expect(0);
    let printed = env.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "in/a echo b\n[lr=a][echo][b]");
}

#[test]
#[long]
fn an_item_is_not_split_after_a_command_substitution() {
    let env = TestEnv::new();
    env.write("list", "a b\n");
    let line = "d=$(echo 1 2) f=`echo 3`$((2 * 2))/{item}; echo \"$d $f\" >| $(echo 5)-{item}; cat '5-a b'; \
                printf '[%s]' \"$(g={item}; echo $g)\" $(true)x={item}";
    env.ctl(&["run", "--map", "list", "--", line]).expect(0);
    let printed = env.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "1 2 34/a b\n[a b][x=a][b]");
}

#[test]
fn a_task_range_matches_numeric_task_names() {
    let server = Server::start();
    let task = |name| format!("{{name: '{name}', command: sleep 600}}");
    let tasks = ["1", "2", "3"].map(task).join(", ");
    let text = format!("job: chr\ntasks: [{tasks}]\n{SMALL}");
    let file = server.place.write("chr.yaml", text);
    server.ctl(&["job", "submit", &file]).expect(0);
    server
        .ctl(&["job", "cancel", "chr", "--task", "1-2"])
        .expect(0);
    let cancelled = [
        "job",
        "results",
        "chr",
        "--state",
        "CANCELLED",
        "-o",
        "ndjson",
    ];
    let listed = prism_e2e::until("two that are cancelled", || {
        Some(server.ctl(&cancelled).expect(0).stdout).filter(|all| all.lines().count() == 2)
    });
    assert!(!listed.contains("\"index\":2"), "{listed}");
}

#[test]
#[long]
fn an_error_on_stdout_outranks_a_warning_on_stderr() {
    let server = Server::start();
    let text = "job: ages\ncommand: |
  python3 -c 'import warnings; warnings.warn(\"old\", FutureWarning); print(\"Error: no column age\"); exit(2)'";
    submit_and_wait(&server, text).expect(1);
    let output = server.ctl(&["job", "results", "ages"]).expect(0).stdout;
    assert_contains!(output, "Error: no column age");
}

#[test]
#[long]
fn a_volume_is_also_mounted_at_its_relative_path() {
    let env = TestEnv::new();
    let dir = env.work().join("results/one");
    std::fs::create_dir_all(&dir).expect("a folder");
    env.write(
        "fit.sh",
        "mkdir -p results/one; touch results/one/a$1 one/b$1",
    );
    for (n, path) in [("1", "./results/one/"), ("2", &*dir.to_string_lossy())] {
        env.ctl(&["run", "--volume", path, "fit.sh", n]).expect(0);
        assert!(
            ["a", "b"]
                .iter()
                .all(|name| dir.join(format!("{name}{n}")).exists())
        );
    }
    let parent_args = ["run", "--volume", "results", "--", "ls ../results || true"];
    let output = env.ctl(&parent_args).expect(0).stderr;
    assert_contains!(output, "../results is outside the volume");
}

#[test]
fn a_result_notes_that_a_later_line_was_skipped() {
    let server = Server::start();
    let text = r#"job: epochs
command: |
  echo "{'epoch': 1}"; echo "{'epoch': 9, 'model': deep net}""#;
    submit_and_wait(&server, text).expect(0);
    let output = server.ctl(&["job", "get", "epochs"]).expect(0).stdout;
    assert_contains!(output, "its result comes from an earlier line");
}

#[test]
#[long]
fn warns_about_crlf_in_an_uploaded_script() {
    let env = TestEnv::new();
    env.write("settings.sh", "WORD=fruit\r\n");
    let line = [
        "run",
        "--file",
        "settings.sh",
        "--",
        ". ./settings.sh; echo $WORD",
    ];
    let output = env.ctl(&line).expect(0).stderr;
    assert_contains!(output, "settings.sh has Windows line endings");
}

#[test]
#[long]
fn an_empty_job_name_is_reported() {
    let server = Server::start();
    let output = server.ctl(&["job", "wait", ""]).expect(1).stderr;
    assert_contains!(output, "is empty");
}
