//! Tests related `prismctl run` invocations: groups, mutual exclusion by name, and several runs in one command.

use std::io::Read;
use std::process::Stdio;

use prism_e2e::{Server, TIMEOUT, TestEnv, until};
use prism_test_kit::{assert_contains, long};
use rustix::process::Signal;

use super::SMALL;

#[test]
#[long]
fn group_dependencies_behave_the_same_locally_and_on_a_server() {
    let (local, server) = (TestEnv::new(), Server::start());
    for env in [&local, &server.place] {
        let report = format!("job: report\nafter: [loads]\ncommand: echo done\n{SMALL}");
        let report = env.write("report.yaml", report);
        let run_round = |loads: &[(&str, &str, i32)]| {
            for (name, table, exit_code) in loads {
                let text = format!(
                    "job: {name}\ngroup: loads\ncommand: echo {table}; exit {exit_code}\n{SMALL}"
                );
                env.ctl(&["run", &env.write("load.yaml", text)])
                    .expect(*exit_code);
            }
            env.ctl(&["run", "--new", &report])
                .stdout
                .contains("COMPLETED")
        };
        assert!(
            !run_round(&[("mon", "orders", 1), ("mon", "items", 0)]),
            "one of a name failed"
        );
        assert!(run_round(&[("tue", "orders", 0)]), "the next night");
        assert!(!run_round(&[("wed", "orders", 1)]));
        assert!(run_round(&[("wed", "mended", 0)]));
        env.ctl(&["job", "wait", "--group", "loads"]).expect(1);
    }
}

#[test]
#[long]
fn single_instance_runs_are_serialized_regardless_of_env() {
    let env = TestEnv::new();
    std::fs::create_dir(env.work().join("out")).expect("a folder is made");
    let line = "echo begin $HOUR >>out/log; until [ -e out/go ]; do sleep 0.1; done; echo end $HOUR >>out/log";
    let text =
        format!("job: import\nsingle_instance: true\nvolumes: [out]\ncommand: {line}\n{SMALL}");
    let file = env.write("import.yaml", text);
    let log = || std::fs::read_to_string(env.work().join("out/log")).unwrap_or_default();
    let runs = [1, 2, 3].map(|hour| {
        let run = env.start(
            "prismctl",
            &["run", &file, "--env", &format!("HOUR={hour}")],
        );
        until("it runs or waits", || {
            (log().contains(&format!("begin {hour}"))
                || run.stderr().contains("waiting for an earlier run"))
            .then_some(())
        });
        run
    });
    env.write("out/go", "");
    for run in runs {
        run.wait(TIMEOUT).expect(0);
    }
    assert_eq!(log(), "begin 1\nend 1\nbegin 2\nend 2\nbegin 3\nend 3\n");
}

#[test]
#[long]
fn one_command_can_await_or_cancel_several_local_runs() {
    let env = TestEnv::new();
    let runs = ["one", "two", "three"].map(|name| {
        let text = format!("job: {name}\ngroup: all\ncommand: sleep 600\n{SMALL}");
        let file = env.write(&format!("{name}.yaml"), text);
        let run = env.start("prismctl", &["run", &file]);
        until("it runs", || {
            run.stderr().contains("1 running").then_some(())
        });
        run
    });
    let limited = ["job", "wait", "one", "two", "--time-limit", "1s"];
    env.ctl(&limited).expect(124);
    env.ctl(&["job", "cancel", "one", "two"]).expect(0);
    env.ctl(&["job", "cancel", "--group", "all"]).expect(0);
    for run in runs {
        run.wait(TIMEOUT).expect(1);
    }
    let waited = env.ctl(&["job", "wait", "one", "three", "-o", "csv"]);
    assert_eq!(waited.expect(1).stdout.matches("CANCELLED").count(), 2);
}

#[test]
fn concurrent_new_runs_create_separate_jobs() {
    let server = Server::start();
    let text = format!("job: sim\ncommand: echo\n{SMALL}");
    let file = server.place.write("sim.yaml", text);
    let runs = [(); 6].map(|()| server.place.start("prismctl", &["run", "--new", &file]));
    let ids = runs.map(|run| run.wait(TIMEOUT).expect(0).stderr);
    let ids = ids.map(|stderr| {
        stderr
            .lines()
            .find(|line| line.starts_with("job sim"))
            .map(str::to_owned)
    });
    assert_eq!(std::collections::BTreeSet::from(ids).len(), 6);
}

#[test]
#[long]
fn a_failed_run_is_not_resumed_after_its_dependency_reran() {
    let (local, server) = (TestEnv::new(), Server::start());
    for env in [&local, &server.place] {
        let load = format!("job: load\nafter: [fetch]\narray: 2\ncommand: exit {{index}}\n{SMALL}");
        let load = env.write("load.yaml", load);
        let run_round = |exit_code: i32| {
            let fetch = format!("job: fetch\ncommand: exit {exit_code}\n{SMALL}");
            env.ctl(&["run", "--new", &env.write("fetch.yaml", fetch)])
                .expect(exit_code);
            env.ctl(&["run", &load])
        };
        run_round(0).expect(3);
        assert!(run_round(0).expect(3).stderr.contains("starting a new run"));
        assert!(!run_round(1).stdout.contains("COMPLETED"));
    }
}

#[test]
#[long]
fn a_queued_run_can_be_listed_and_cancelled() {
    let env = TestEnv::new();
    let text = format!("job: sync\nsingle_instance: true\ncommand: sleep 600\n{SMALL}");
    let file = env.write("sync.yaml", text);
    let runs = ["1 running", "waiting for an earlier run"].map(|expected| {
        let run = env.start("prismctl", &["run", "--new", &file]);
        until(expected, || run.stderr().contains(expected).then_some(()));
        run
    });
    let listed = env.ctl(&["job", "ls"]).expect(0).stdout;
    assert_contains!(listed, "QUEUED", "RUNNING");
    let why = env.ctl(&["explain", "sync"]).expect(0).stdout;
    assert_contains!(why, "an earlier run");
    env.ctl(&["job", "cancel", "sync", "--all"]).expect(0);
    for run in runs {
        run.wait(TIMEOUT).expect(1);
    }
}

#[test]
#[long]
fn a_log_open_in_a_pager_does_not_block_new_runs() {
    let env = TestEnv::new();
    let text = format!("job: night\nsingle_instance: true\ncommand: seq 300000\n{SMALL}");
    let file = env.write("night.yaml", text);
    env.ctl(&["run", &file]).expect(0);
    let mut logs = env.command("prismctl");
    logs.args(["job", "logs", "night"]).stdout(Stdio::piped());
    let mut pager = logs.spawn().expect("it starts");
    let mut text = pager.stdout.take().expect("its output");
    text.read_exact(&mut [0]).expect("it prints");
    env.ctl(&["run", &file]).expect(0);
    drop(text);
    pager.wait().expect("it ends");
    env.ctl(&["run", &file]).expect(0);
    let listed = env.ctl(&["job", "ls"]).expect(0).stdout;
    assert_eq!(listed.matches("COMPLETED").count(), 3, "{listed}");
}

#[test]
#[long]
fn suspended_paused_and_interrupted_runs_are_recoverable() {
    let env = TestEnv::new();
    let prepare = |line: &str| {
        env.write(
            "a.yaml",
            format!("job: a\ngroup: prep\ncommand: {line}\n{SMALL}"),
        )
    };
    let file = prepare("sleep 600");
    let start = || {
        let run = env.start("prismctl", &["run", &file]);
        until("it runs", || {
            run.stderr().contains("1 running").then_some(())
        });
        run
    };
    let run = start();
    run.signal(Signal::STOP);
    assert!(env.ctl(&["job", "ls"]).expect(0).stdout.contains("array"));
    assert!(env.ctl(&["job", "get", "a"]).stderr.contains("kill -CONT"));
    run.signal(Signal::CONT);
    env.ctl(&["job", "pause", "a"]).expect(0);
    run.signal(Signal::INT);
    run.wait(TIMEOUT).expect(130);
    let run = start();
    run.signal(Signal::INT);
    run.wait(TIMEOUT).expect(130);

    let report = format!("job: report\nafter: [prep]\ncommand: echo\n{SMALL}");
    let report = env.write("report.yaml", report);
    assert!(
        env.ctl(&["run", &report])
            .stderr
            .contains("was interrupted")
    );
    env.ctl(&["run", &prepare("echo mended")]).expect(0);
    env.ctl(&["run", &report]).expect(0);
}

#[test]
#[long]
fn a_slow_follower_keeps_reading_after_the_run_finishes() {
    let env = TestEnv::new();
    std::fs::create_dir(env.work().join("out")).expect("a folder is made");
    let line = "echo 0; until [ -e out/go ]; do sleep 0.1; done; seq 300000";
    let text = format!("job: long\narray: 2\nvolumes: [out]\ncommand: {line}\n{SMALL}");
    let run = env.start("prismctl", &["run", &env.write("long.yaml", text)]);
    until("it runs", || {
        run.stderr().contains(" running").then_some(())
    });
    let mut logs = env.command("prismctl");
    logs.args(["job", "logs", "long", "--all", "--follow"]);
    let mut pager = logs.stdout(Stdio::piped()).spawn().expect("it starts");
    let (mut pipe, mut text) = (pager.stdout.take().expect("its output"), String::new());
    pipe.read_exact(&mut [0; 2]).expect("it prints");
    env.write("out/go", "");
    run.wait(TIMEOUT).expect(0);
    pipe.read_to_string(&mut text).expect("the rest");
    assert!(pager.wait().expect("it ends").success());
    assert_eq!(text.lines().count(), 600_001);
}

#[test]
fn raising_memory_keeps_completed_tasks_on_repeated_runs() {
    let env = TestEnv::new();
    let line = "[ {index} = 0 ] || [ $PRISM_TASK_ATTEMPT -gt 1 ]";
    for _day in 0..2 {
        for (memory, exit_code) in [("32Mi", 3), ("64Mi", 0)] {
            env.ctl(&["run", "--array", "2", "--memory", memory, "--", line])
                .expect(exit_code);
        }
    }
}

#[test]
#[long]
fn an_interrupted_run_does_not_resume_alongside_its_replacement() {
    let env = TestEnv::new();
    std::fs::create_dir(env.work().join("out")).expect("a folder is made");
    let line = "until [ {index} = 0 -o -e out/go ]; do sleep 0.1; done; echo {index} >>out/rows";
    let text = format!(
        "job: load\nafter: [fetch]\narray: 3\nconcurrency: 1\nvolumes: [out]\ncommand: {line}\n{SMALL}"
    );
    let file = env.write("load.yaml", &text);
    let fetch = || env.ctl(&["run", "--name", "fetch", "--", "true"]).expect(0);
    fetch();
    let run = env.start("prismctl", &["run", &file]);
    until("a task is done", || {
        run.stderr().contains("1/3").then_some(())
    });
    run.signal(Signal::INT);
    run.wait(TIMEOUT).expect(130);
    fetch();
    env.write("out/go", "");
    env.write("load.yaml", text.replace("32Mi", "64Mi"));
    env.ctl(&["run", &file]).expect(0);
    let rows = std::fs::read_to_string(env.work().join("out/rows"));
    assert_eq!(rows.expect("the rows"), "0\n0\n1\n2\n");
    assert!(!env.ctl(&["job", "ls"]).stdout.contains("RUNNING"));
}
