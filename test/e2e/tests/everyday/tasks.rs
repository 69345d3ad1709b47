//! Tests leftover task processes, operations on individual tasks, and attributing reasons to tasks.

use prism_e2e::{Server, TestEnv};
use serde_json::json;

use super::{SMALL, submitted};

#[test]
fn what_a_script_began_has_time_to_end_and_else_is_named() {
    let server = Server::start();
    let text = "job: folds\ncommand: |\n  (sleep 1; echo 'fold 1') &\n  echo begun";
    submitted(&server, text).expect(0);
    let printed = server.ctl(&["job", "logs", "folds"]).expect(0).stdout;
    assert_eq!(printed, "begun\nfold 1\n");

    let text = "job: daemon\ngrace: 1s\ncommand: sleep 600 & echo begun";
    submitted(&server, text).expect(0);
    let left = "left a program running (sleep)";
    for verb in ["results", "get"] {
        let said = server.ctl(&["job", verb, "daemon"]).expect(0).stdout;
        assert!(said.contains(left), "{said}");
    }
    let by_hand = ["run", "--", "sleep 600 >/dev/null 2>&1 & echo begun"];
    let said = server.ctl(&by_hand).expect(0).stderr;
    assert!(said.contains(left), "{said}");
}

#[test]
fn one_task_is_listed_ended_and_run_again_alone() {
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
fn the_reason_is_that_of_a_task_which_is_not_well() {
    let server = Server::start();
    let text = "job: days\narray: 2\nretries: 1\nbackoff: {initial: 100ms}\ncommand: |
  case {index}.$PRISM_TASK_ATTEMPT in
    0.*) echo 'no such input' >&2; exit 2;;
    1.1) sleep 2; echo 'connection reset' >&2; exit 7;;
  esac";
    submitted(&server, text).expect(3);
    for look in [&["job", "get", "days"][..], &["explain", "days"]] {
        let said = server.ctl(look).expect(0).stdout;
        assert!(
            said.contains("task 0") && said.contains("no such input"),
            "{said}"
        );
        assert!(!said.contains("connection reset"), "{said}");
    }
}

#[test]
fn a_report_waits_until_all_that_failed_is_mended() {
    let server = Server::start();
    let load = |name: &str, how: &str, ends: i32| {
        let text = format!("job: {name}\ngroup: nightly\ncommand: [\"{how}\"]");
        submitted(&server, &text).expect(ends);
    };
    let report = |ends: i32| {
        let text = "job: report\nafter: [nightly]\ncommand: echo done";
        submitted(&server, text).expect(ends);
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
fn a_job_can_run_after_another_however_that_ends() {
    let server = Server::start();
    submitted(&server, "job: load\ncommand: sleep 1; exit 1").expect(1);
    submitted(&server, "job: needs-it\nafter: load\ncommand: echo done").expect(1);
    submitted(&server, "job: report\nafter: any:load\ncommand: echo done").expect(0);
    let load = server.place.write(
        "load.yaml",
        format!("job: late\ncommand: sleep 1; exit 1\n{SMALL}"),
    );
    server.ctl(&["job", "submit", &load]).expect(0);
    submitted(
        &server,
        "job: report\nafter: [any:late]\ncommand: echo done",
    )
    .expect(0);
}

#[test]
fn several_jobs_end_at_once_and_others_of_a_name_are_told_of() {
    let server = Server::start();
    let text = format!("job: train\ncommand: sleep 600\n{SMALL}");
    let file = server.place.write("train.yaml", text);
    let submit = || server.ctl(&["job", "submit", &file]).expect(0).stdout;
    let ids = [submit(), submit(), submit()];
    let said = server.ctl(&["job", "cancel", "train"]).expect(0).stderr;
    let way =
        "2 more jobs with this name still active; cancel all with: prismctl job cancel train --all";
    assert!(said.contains(way), "{said}");
    server
        .ctl(&["job", "cancel", ids[0].trim(), ids[1].trim()])
        .expect(0);
    for id in &ids {
        assert_eq!(server.finished(id.trim())["status"], "CANCELLED");
    }
}

/// As root its files are in its memory and too large for it; an account has them on the disk.
#[test]
fn a_large_file_is_counted_whole_or_is_the_reason_of_the_failure() {
    let place = TestEnv::new();
    for resources in ["memory: 32Mi", "memory: 32Mi, disk: 60Mi"] {
        let script = "head -c 100000000 /dev/zero >table; wc -c <table; rm table";
        let text =
            format!("job: table\ncommand: '{script}'\nresources: {{cpu: 100m, {resources}}}\n");
        let ran = place.ctl(&["run", &place.write("table.yaml", text)]);
        let is_right = match ran.code {
            Some(0) => ran.stdout.contains("100000000"),
            _ => ran.stdout.contains("`resources.disk`"),
        };
        assert!(is_right, "{ran:?}");
    }
}

#[test]
fn all_jobs_of_a_name_or_group_end_at_once_however_many() {
    let server = Server::start();
    let spec = |name: &str, group: &str| {
        let resources = json!({"cpu": "100m", "memory": "32Mi"});
        json!({"job": name, "group": group, "command": ["sleep", "600"], "resources": resources})
    };
    for _ in 0..150 {
        server.submit(&spec("bad", "night"));
    }
    server.submit(&spec("good", "night"));
    let said = server.ctl(&["job", "cancel", "bad"]).expect(0).stderr;
    assert!(said.contains("149 more jobs"), "{said}");
    let said = server.ctl(&["job", "cancel", "bad", "--all"]).expect(0);
    assert!(said.stderr.contains("149 jobs"), "{}", said.stderr);
    let list = ["job", "ls", "--group", "night", "--limit", "1000"];
    let listed = server.ctl(&list).expect(0).stdout;
    assert_eq!(listed.matches(" bad ").count(), 150, "{listed}");
    let said = server.ctl(&["job", "cancel", "--group", "night"]).expect(0);
    assert!(
        said.stderr.contains("cancelled 1 job with the group night"),
        "{}",
        said.stderr
    );
    server.ctl(&["job", "wait", "--group", "night"]).expect(1);
    server.ctl(&["job", "wait", "--group", "day"]).expect(1);
}

#[test]
fn numbers_of_results_are_shown_as_they_were_written() {
    let server = Server::start();
    let seed = "243799254704924441050048792905230269161";
    let result = format!("{{\"seed\": {seed}, \"mean\": 3.10}}");
    let text = format!("job: seeds\ncommand: [echo, '{result}']");
    submitted(&server, &text).expect(0);
    for format in ["table", "json", "ndjson", "yaml", "csv"] {
        let said = server.ctl(&["job", "results", "seeds", "-o", format]);
        let said = said.expect(0).stdout;
        assert!(said.contains(seed) && said.contains("3.10"), "{said}");
    }
}

#[test]
fn the_code_that_a_program_ended_with_stands_beside_what_it_printed() {
    let server = Server::start();
    submitted(&server, "job: count\ncommand: 'echo 0; exit 3'\n").expect(1);
    submitted(&server, "job: pipe\ncommand: 'echo 1; exit 141'\n").expect(1);
    for (job, code) in [
        ("count", "exit_code 3"),
        (
            "pipe",
            "exit_code 141, a child process was killed by signal 13 (broken pipe)",
        ),
    ] {
        let task = format!("{job}.0");
        for look in [&["job", "results", job][..], &["explain", &task]] {
            let told = server.ctl(look).expect(0).stdout;
            assert!(told.contains(code), "{look:?}: {told}");
        }
    }
}

#[test]
fn a_path_of_the_jobs_own_runs_a_line_and_is_named_where_it_lacks_a_program() {
    let place = prism_e2e::TestEnv::new();
    let run = |command: &[&str]| {
        place.ctl(&[&["run", "--env", "PATH=/opt/x:$PATH", "--"], command].concat())
    };
    assert_eq!(run(&["echo $((1 + 1))"]).expect(0).stdout, "2\n");
    let said = run(&["ls", "/"]).expect(1);
    assert!(
        format!("{said:?}").contains("`$` is not expanded"),
        "{said:?}"
    );
}

#[test]
fn an_item_is_one_word_where_it_is_assigned_or_written_to() {
    let place = prism_e2e::TestEnv::new();
    place.write("list", "a echo b\n");
    let line =
        "x='1 2' f=in/{item}; echo \"$f\" > {item}.out; cat <{item}.out; printf '[%s]' lr={item}";
    place.ctl(&["run", "--map", "list", "--", line]).expect(0);
    let printed = place.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "in/a echo b\n[lr=a][echo][b]");
}

#[test]
fn an_item_is_one_word_also_behind_a_command_in_its_word() {
    let place = TestEnv::new();
    place.write("list", "a b\n");
    let line = "d=$(echo 1 2) f=`echo 3`$((2 * 2))/{item}; echo \"$d $f\" >| $(echo 5)-{item}; cat '5-a b'; \
                printf '[%s]' \"$(g={item}; echo $g)\" $(true)x={item}";
    place.ctl(&["run", "--map", "list", "--", line]).expect(0);
    let printed = place.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "1 2 34/a b\n[a b][x=a][b]");
}

#[test]
fn a_range_of_tasks_is_the_list_of_its_numbers_where_these_are_names() {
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
fn a_warning_is_no_reason_where_standard_output_has_one() {
    let server = Server::start();
    let text = "job: ages\ncommand: |
  python3 -c 'import warnings; warnings.warn(\"old\", FutureWarning); print(\"Error: no column age\"); exit(2)'";
    submitted(&server, text).expect(1);
    let said = server.ctl(&["job", "results", "ages"]).expect(0).stdout;
    assert!(said.contains("Error: no column age"), "{said}");
}

#[test]
fn a_volume_is_also_at_its_relative_path() {
    let place = TestEnv::new();
    let folder = place.work().join("results/one");
    std::fs::create_dir_all(&folder).expect("a folder");
    place.write(
        "fit.sh",
        "mkdir -p results/one; touch results/one/a$1 one/b$1",
    );
    for (n, path) in [("1", "./results/one/"), ("2", &*folder.to_string_lossy())] {
        place.ctl(&["run", "--volume", path, "fit.sh", n]).expect(0);
        assert!(
            ["a", "b"]
                .iter()
                .all(|name| folder.join(format!("{name}{n}")).exists())
        );
    }
    let above = ["run", "--volume", "results", "--", "ls ../results || true"];
    let said = place.ctl(&above).expect(0).stderr;
    assert!(said.contains("../results is outside the volume"), "{said}");
}

#[test]
fn a_result_says_that_a_later_line_was_passed_over() {
    let server = Server::start();
    let text = r#"job: epochs
command: |
  echo "{'epoch': 1}"; echo "{'epoch': 9, 'model': deep net}""#;
    submitted(&server, text).expect(0);
    let said = server.ctl(&["job", "get", "epochs"]).expect(0).stdout;
    assert!(
        said.contains("its result comes from an earlier line"),
        "{said}"
    );
}

#[test]
fn windows_line_ends_of_a_script_that_is_sent_along_are_named() {
    let place = TestEnv::new();
    place.write("settings.sh", "WORD=fruit\r\n");
    let line = [
        "run",
        "--file",
        "settings.sh",
        "--",
        ". ./settings.sh; echo $WORD",
    ];
    let said = place.ctl(&line).expect(0).stderr;
    assert!(
        said.contains("settings.sh has Windows line endings"),
        "{said}"
    );
}

#[test]
fn an_empty_name_is_said_to_be_empty() {
    let server = Server::start();
    let said = server.ctl(&["job", "wait", ""]).expect(1).stderr;
    assert!(said.contains("is empty"), "{said}");
}
