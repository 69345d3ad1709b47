//! Tests related `prismctl run` invocations: groups, mutual exclusion by name, and several runs in one command.

use std::io::Read;
use std::process::Stdio;

use prism_e2e::{Server, TIMEOUT, TestEnv, until};
use rustix::process::Signal;

use super::SMALL;

#[test]
fn a_group_counts_alike_with_and_without_a_server() {
    let (alone, server) = (TestEnv::new(), Server::start());
    for place in [&alone, &server.place] {
        let report = format!("job: report\nafter: [loads]\ncommand: echo done\n{SMALL}");
        let report = place.write("report.yaml", report);
        let night = |loads: &[(&str, &str, i32)]| {
            for (name, table, end) in loads {
                let text = format!(
                    "job: {name}\ngroup: loads\ncommand: echo {table}; exit {end}\n{SMALL}"
                );
                place
                    .ctl(&["run", &place.write("load.yaml", text)])
                    .expect(*end);
            }
            place
                .ctl(&["run", "--new", &report])
                .stdout
                .contains("COMPLETED")
        };
        assert!(
            !night(&[("mon", "orders", 1), ("mon", "items", 0)]),
            "one of a name failed"
        );
        assert!(night(&[("tue", "orders", 0)]), "the next night");
        assert!(!night(&[("wed", "orders", 1)]));
        assert!(night(&[("wed", "mended", 0)]));
        place.ctl(&["job", "wait", "--group", "loads"]).expect(1);
    }
}

#[test]
fn single_instances_of_one_name_take_turns_whatever_their_variables() {
    let place = TestEnv::new();
    std::fs::create_dir(place.work().join("out")).expect("a folder is made");
    let line = "echo begin $HOUR >>out/log; until [ -e out/go ]; do sleep 0.1; done; echo end $HOUR >>out/log";
    let text =
        format!("job: import\nsingle_instance: true\nvolumes: [out]\ncommand: {line}\n{SMALL}");
    let file = place.write("import.yaml", text);
    let log = || std::fs::read_to_string(place.work().join("out/log")).unwrap_or_default();
    let runs = [1, 2, 3].map(|hour| {
        let run = place.start(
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
    place.write("out/go", "");
    for run in runs {
        run.wait(TIMEOUT).expect(0);
    }
    assert_eq!(log(), "begin 1\nend 1\nbegin 2\nend 2\nbegin 3\nend 3\n");
}

#[test]
fn several_runs_without_a_server_are_waited_for_and_ended_in_one_command() {
    let place = TestEnv::new();
    let runs = ["one", "two", "three"].map(|name| {
        let text = format!("job: {name}\ngroup: all\ncommand: sleep 600\n{SMALL}");
        let file = place.write(&format!("{name}.yaml"), text);
        let run = place.start("prismctl", &["run", &file]);
        until("it runs", || {
            run.stderr().contains("1 running").then_some(())
        });
        run
    });
    let limited = ["job", "wait", "one", "two", "--time-limit", "1s"];
    place.ctl(&limited).expect(124);
    place.ctl(&["job", "cancel", "one", "two"]).expect(0);
    place.ctl(&["job", "cancel", "--group", "all"]).expect(0);
    for run in runs {
        run.wait(TIMEOUT).expect(1);
    }
    let over = place.ctl(&["job", "wait", "one", "three", "-o", "csv"]);
    assert_eq!(over.expect(1).stdout.matches("CANCELLED").count(), 2);
}

#[test]
fn runs_that_begin_anew_at_once_are_a_job_each() {
    let server = Server::start();
    let text = format!("job: sim\ncommand: echo\n{SMALL}");
    let file = server.place.write("sim.yaml", text);
    let runs = [(); 6].map(|()| server.place.start("prismctl", &["run", "--new", &file]));
    let ids = runs.map(|run| run.wait(TIMEOUT).expect(0).stderr);
    let ids = ids.map(|said| {
        said.lines()
            .find(|line| line.starts_with("job sim"))
            .map(str::to_owned)
    });
    assert_eq!(std::collections::BTreeSet::from(ids).len(), 6);
}

#[test]
fn what_failed_last_night_is_not_gone_on_with_after_a_newer_job_before_it() {
    let (alone, server) = (TestEnv::new(), Server::start());
    for place in [&alone, &server.place] {
        let load = format!("job: load\nafter: [fetch]\narray: 2\ncommand: exit {{index}}\n{SMALL}");
        let load = place.write("load.yaml", load);
        let night = |end: i32| {
            let fetch = format!("job: fetch\ncommand: exit {end}\n{SMALL}");
            place
                .ctl(&["run", "--new", &place.write("fetch.yaml", fetch)])
                .expect(end);
            place.ctl(&["run", &load])
        };
        night(0).expect(3);
        assert!(night(0).expect(3).stderr.contains("starting a new run"));
        assert!(!night(1).stdout.contains("COMPLETED"));
    }
}

#[test]
fn a_run_that_waits_is_seen_and_cancelled_as_any_other() {
    let place = TestEnv::new();
    let text = format!("job: sync\nsingle_instance: true\ncommand: sleep 600\n{SMALL}");
    let file = place.write("sync.yaml", text);
    let runs = ["1 running", "waiting for an earlier run"].map(|said| {
        let run = place.start("prismctl", &["run", "--new", &file]);
        until(said, || run.stderr().contains(said).then_some(()));
        run
    });
    let listed = place.ctl(&["job", "ls"]).expect(0).stdout;
    assert!(
        listed.contains("QUEUED") && listed.contains("RUNNING"),
        "{listed}"
    );
    let why = place.ctl(&["explain", "sync"]).expect(0).stdout;
    assert!(why.contains("an earlier run"), "{why}");
    place.ctl(&["job", "cancel", "sync", "--all"]).expect(0);
    for run in runs {
        run.wait(TIMEOUT).expect(1);
    }
}

#[test]
fn a_log_that_is_open_in_a_pager_holds_up_no_run() {
    let place = TestEnv::new();
    let text = format!("job: night\nsingle_instance: true\ncommand: seq 300000\n{SMALL}");
    let file = place.write("night.yaml", text);
    place.ctl(&["run", &file]).expect(0);
    let mut logs = place.command("prismctl");
    logs.args(["job", "logs", "night"]).stdout(Stdio::piped());
    let mut pager = logs.spawn().expect("it starts");
    let mut text = pager.stdout.take().expect("its output");
    text.read_exact(&mut [0]).expect("it prints");
    place.ctl(&["run", &file]).expect(0);
    drop(text);
    pager.wait().expect("it ends");
    place.ctl(&["run", &file]).expect(0);
    let listed = place.ctl(&["job", "ls"]).expect(0).stdout;
    assert_eq!(listed.matches("COMPLETED").count(), 3, "{listed}");
}

#[test]
fn a_run_that_is_suspended_paused_or_interrupted_leaves_a_way_on() {
    let place = TestEnv::new();
    let prepare = |line: &str| {
        place.write(
            "a.yaml",
            format!("job: a\ngroup: prep\ncommand: {line}\n{SMALL}"),
        )
    };
    let file = prepare("sleep 600");
    let start = || {
        let run = place.start("prismctl", &["run", &file]);
        until("it runs", || {
            run.stderr().contains("1 running").then_some(())
        });
        run
    };
    let run = start();
    run.signal(Signal::STOP);
    assert!(place.ctl(&["job", "ls"]).expect(0).stdout.contains("array"));
    assert!(
        place
            .ctl(&["job", "get", "a"])
            .stderr
            .contains("kill -CONT")
    );
    run.signal(Signal::CONT);
    place.ctl(&["job", "pause", "a"]).expect(0);
    run.signal(Signal::INT);
    run.wait(TIMEOUT).expect(130);
    let run = start();
    run.signal(Signal::INT);
    run.wait(TIMEOUT).expect(130);

    let report = format!("job: report\nafter: [prep]\ncommand: echo\n{SMALL}");
    let report = place.write("report.yaml", report);
    assert!(
        place
            .ctl(&["run", &report])
            .stderr
            .contains("was interrupted")
    );
    place.ctl(&["run", &prepare("echo mended")]).expect(0);
    place.ctl(&["run", &report]).expect(0);
}

#[test]
fn a_slow_follower_reads_on_after_the_run_has_ended() {
    let place = TestEnv::new();
    std::fs::create_dir(place.work().join("out")).expect("a folder is made");
    let line = "echo 0; until [ -e out/go ]; do sleep 0.1; done; seq 300000";
    let text = format!("job: long\narray: 2\nvolumes: [out]\ncommand: {line}\n{SMALL}");
    let run = place.start("prismctl", &["run", &place.write("long.yaml", text)]);
    until("it runs", || {
        run.stderr().contains(" running").then_some(())
    });
    let mut logs = place.command("prismctl");
    logs.args(["job", "logs", "long", "--all", "--follow"]);
    let mut pager = logs.stdout(Stdio::piped()).spawn().expect("it starts");
    let (mut pipe, mut text) = (pager.stdout.take().expect("its output"), String::new());
    pipe.read_exact(&mut [0; 2]).expect("it prints");
    place.write("out/go", "");
    run.wait(TIMEOUT).expect(0);
    pipe.read_to_string(&mut text).expect("the rest");
    assert!(pager.wait().expect("it ends").success());
    assert_eq!(text.lines().count(), 600_001);
}

#[test]
fn more_memory_keeps_what_completed_on_every_day() {
    let place = TestEnv::new();
    let line = "[ {index} = 0 ] || [ $PRISM_TASK_ATTEMPT -gt 1 ]";
    for _day in 0..2 {
        for (memory, end) in [("32Mi", 3), ("64Mi", 0)] {
            place
                .ctl(&["run", "--array", "2", "--memory", memory, "--", line])
                .expect(end);
        }
    }
}

#[test]
fn an_interrupted_run_does_not_wake_up_beside_the_one_that_takes_its_place() {
    let place = TestEnv::new();
    std::fs::create_dir(place.work().join("out")).expect("a folder is made");
    let line = "until [ {index} = 0 -o -e out/go ]; do sleep 0.1; done; echo {index} >>out/rows";
    let text = format!(
        "job: load\nafter: [fetch]\narray: 3\nconcurrency: 1\nvolumes: [out]\ncommand: {line}\n{SMALL}"
    );
    let file = place.write("load.yaml", &text);
    let fetch = || {
        place
            .ctl(&["run", "--name", "fetch", "--", "true"])
            .expect(0)
    };
    fetch();
    let run = place.start("prismctl", &["run", &file]);
    until("a task is done", || {
        run.stderr().contains("1/3").then_some(())
    });
    run.signal(Signal::INT);
    run.wait(TIMEOUT).expect(130);
    fetch();
    place.write("out/go", "");
    place.write("load.yaml", text.replace("32Mi", "64Mi"));
    place.ctl(&["run", &file]).expect(0);
    let rows = std::fs::read_to_string(place.work().join("out/rows"));
    assert_eq!(rows.expect("the rows"), "0\n0\n1\n2\n");
    assert!(!place.ctl(&["job", "ls"]).stdout.contains("RUNNING"));
}
