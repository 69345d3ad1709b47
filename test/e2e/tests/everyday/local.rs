//! Tests that local runs can be inspected like server jobs, both while active and long after finishing.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use prism_e2e::{Server, TIMEOUT, TestEnv, until};

use super::SMALL;

fn on_disk(path: &Path) -> u64 {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata().expect("it is there") {
        meta if meta.is_dir() => on_disk(&entry.path()),
        meta => meta.blocks() * 512,
    });
    sizes.sum()
}

#[test]
fn results_stay_for_long_and_who_asks_for_one_that_is_gone_is_told() {
    let place = TestEnv::new();
    let run = |name: &str| {
        let text = format!("job: {name}\ncommand: echo {name}\n{SMALL}");
        let file = place.write(&format!("{name}.yaml"), text);
        place.ctl(&["run", &file]).expect(0);
    };
    run("first");
    place.ctl(&["job", "get", "first"]).expect(0);
    let runs = place.path().join("state/prism/run");
    let bytes = on_disk(&runs);
    assert!(bytes < 1 << 20, "a small run takes {bytes} bytes");
    let dirs = std::fs::read_dir(&runs).expect("runs").flatten();
    let mut locks = dirs.map(|dir| dir.path().join("lock"));
    let lock = std::fs::File::open(locks.next().expect("a run")).expect("its lock");
    let long_ago = SystemTime::now() - Duration::from_secs(100 * 24 * 3_600);
    lock.set_modified(long_ago).expect("its time");
    run("second");
    let printed = place.ctl(&["job", "logs", "second"]).expect(0);
    assert_eq!(printed.stdout, "second\n");
    let gone = place.ctl(&["job", "logs", "first"]).expect(1);
    assert!(
        gone.stderr.contains("to free disk space"),
        "{}",
        gone.stderr
    );
}

#[test]
fn a_run_is_looked_at_from_elsewhere_while_it_goes_on() {
    let place = TestEnv::new();
    let epochs = "for n in 1 2 3; do echo epoch $n; sleep 1; done";
    let text = format!("job: train\ncommand: '{epochs}'\n{SMALL}");
    let file = place.write("train.yaml", text);
    let run = place.start("prismctl", &["run", &file]);
    until("a job that runs", || {
        let got = place.ctl(&["job", "get", "train"]);
        got.stdout.contains("RUNNING").then_some(())
    });
    let listed = place.ctl(&["job", "ls"]).expect(0);
    assert!(listed.stdout.contains("train"), "{}", listed.stdout);
    let followed = place.ctl(&["job", "logs", "train", "--follow"]).expect(0);
    assert_eq!(followed.stdout, "epoch 1\nepoch 2\nepoch 3\n");
    run.wait(Duration::from_secs(30)).expect(0);

    // The same command again, and ended from elsewhere.
    let again = place.start("prismctl", &["run", "--new", &file]);
    until("a job that can be ended", || {
        let got = place.ctl(&["job", "cancel", "train"]);
        (got.code == Some(0)).then_some(())
    });
    again.wait(Duration::from_secs(30)).expect(1);
}

#[test]
fn who_follows_a_run_that_is_interrupted_is_told() {
    let place = TestEnv::new();
    let text = format!("job: long\ncommand: 'echo begun; sleep 600'\n{SMALL}");
    let file = place.write("long.yaml", text);
    let run = place.start("prismctl", &["run", &file]);
    until("a job that runs", || {
        let got = place.ctl(&["job", "get", "long"]);
        got.stdout.contains("RUNNING").then_some(())
    });
    let follows = place.start("prismctl", &["job", "logs", "long", "--follow"]);
    until("its first line", || {
        (follows.stdout() == "begun\n").then_some(())
    });
    run.signal(rustix::process::Signal::INT);
    run.wait(Duration::from_secs(30)).expect(130);
    let told = follows.wait(Duration::from_secs(20)).expect(1).stderr;
    let next = format!("resume it with: prismctl run {file}");
    assert!(told.contains(&next), "{told}");
    let listed = place.ctl(&["job", "ls"]).expect(0).stdout;
    assert!(listed.contains("PAUSED"), "{listed}");
}

#[test]
fn a_sweep_is_shown_again_the_next_day() {
    let place = TestEnv::new();
    let text = format!(
        "sweep: valley\ncommand: 'echo \"{{\\\"depth\\\": $PRISM_PARAM_X}}\"'\nspace: {{x: [3, 1, 2]}}\nobjective: {{minimize: depth}}\n{SMALL}"
    );
    let file = place.write("valley.yaml", text);
    let first = place.ctl(&["run", &file]).expect(0);
    let again = place.ctl(&["sweep", "get", "valley"]).expect(0);
    assert_eq!(again.stdout, first.stdout);
    for look in [
        &["sweep", "ls"][..],
        &["job", "ls", "--state", "completed"],
        &["explain", "valley"],
        &["explain", "valley.1"],
    ] {
        let told = place.ctl(look).expect(0).stdout;
        assert!(told.contains("COMPLETED"), "{look:?}: {told}");
    }
}

#[test]
fn a_run_without_a_server_is_found_beside_one() {
    let server = Server::start();
    let text = format!("job: alone\ncommand: echo here\n{SMALL}");
    let file = server.place.write("alone.yaml", text);
    server.ctl(&["run", "--local", &file]).expect(0);
    let printed = server.ctl(&["job", "logs", "alone"]).expect(0);
    assert_eq!(printed.stdout, "here\n");
    let wrong = server.ctl(&["job", "logs", "nothing"]).expect(1).stderr;
    assert!(wrong.contains("nothing"), "{wrong}");
}

#[test]
fn arguments_and_variables_reach_a_script_and_lost_files_are_told_of() {
    let place = TestEnv::new();
    let script = place.write("score.sh", "echo $SEED $(cat \"$1\")\n");
    place.write("data.txt", "12\n");
    let name = Path::new(&script).file_name().and_then(|n| n.to_str());
    let mut command = place.command("prismctl");
    command.current_dir(Path::new(&script).parent().expect("a folder"));
    command.args(["run", "--file", "data.txt", "--env", "SEED=7"]);
    command.args([name.expect("a name"), "data.txt"]);
    let out = place.launch(command).wait(TIMEOUT).expect(0);
    assert!(out.stdout.contains("7 12"), "{}", out.stdout);
    let pack = place.write(
        "pack.yaml",
        format!("job: pack\ncommand: touch x.gz\n{SMALL}"),
    );
    let said = place.ctl(&["run", &pack]).expect(0).stderr;
    assert!(said.contains("files that tasks write"), "{said}");
}

#[test]
fn each_plain_task_has_a_directory_of_its_own() {
    let place = TestEnv::new();
    let text = format!(
        "job: two\narray: 2\nisolation: none\ncommand: echo {{index}} > mine; sleep 1; echo \"reads $(cat mine) in $HOME\"\n{SMALL}"
    );
    place
        .ctl(&["run", &place.write("two.yaml", text)])
        .expect(0);
    let said = place.ctl(&["job", "logs", "two", "--all"]).expect(0).stdout;
    assert!(
        said.contains("reads 0") && said.contains("reads 1"),
        "{said}"
    );
    let place = place.path().display().to_string();
    assert_eq!(said.matches(&place).count(), 2, "{said}");
}

#[test]
fn what_is_printed_is_that_of_the_try_which_succeeded() {
    let place = TestEnv::new();
    let script = "echo row $PRISM_TASK_ATTEMPT\n[ $PRISM_TASK_ATTEMPT = 2 ]\n";
    let file = place.write("fetch.sh", script);
    let printed = place.ctl(&["run", "--retries", "1", &file]).expect(0);
    assert_eq!(printed.stdout, "row 2\n");
}

#[test]
fn each_run_of_the_same_script_can_be_read_afterwards() {
    let place = TestEnv::new();
    let file = place.write("anneal.sh", "echo $PRISM_JOB_ID\n");
    let run = || place.ctl(&["run", &file]).expect(0).stdout;
    let ids = [run(), run()];
    let listed = place.ctl(&["job", "ls"]).expect(0).stdout;
    for id in &ids {
        assert!(listed.contains(id.trim()), "{listed}");
        let printed = place.ctl(&["job", "logs", id.trim()]).expect(0);
        assert_eq!(printed.stdout, *id);
    }
}

/// A sparse file takes no room, and is larger than what a task may have of the disk.
#[test]
fn folders_of_the_machine_have_no_limit_of_a_task() {
    let place = TestEnv::new();
    std::fs::create_dir(place.work().join("out")).expect("a folder");
    let file = place.write("grid.sh", "truncate -s 20G out/grid\n");
    let run = ["run", "--disk", "1Gi", "--volume", "out", &file];
    place.ctl(&run).expect(0);
    let grid = place.work().join("out/grid").metadata().expect("a file");
    assert_eq!(grid.len(), 20 << 30);
}

#[test]
fn a_command_in_the_place_of_a_file_is_told_its_own() {
    let place = TestEnv::new();
    place.write("train.py", "print(1)\n");
    let said = place.ctl(&["run", "python3", "train.py"]).expect(2).stderr;
    assert!(said.contains("prismctl run -- python3 train.py"), "{said}");
}

#[test]
fn what_an_interrupted_run_leaves_can_be_removed_as_any_folder() {
    let place = TestEnv::new();
    let file = place.write("long.sh", "echo begun; sleep 600\n");
    let mut run = place.command("prismctl");
    run.args(["run", "--disk", "100Mi", &file]);
    let run = place.launch(run);
    prism_e2e::until("it runs", || run.stdout().contains("begun").then_some(()));
    run.signal(rustix::process::Signal::INT);
    run.wait(prism_e2e::TIMEOUT);
    let removed = std::process::Command::new("find")
        .arg(place.path())
        .args(["-type", "d", "!", "-perm", "-u=rwx"])
        .output()
        .expect("find runs");
    assert_eq!(String::from_utf8_lossy(&removed.stdout), "");
}

#[test]
fn a_script_from_elsewhere_writes_where_one_stands() {
    let place = TestEnv::new();
    let tool = place.write("tools/fit.sh", "echo slope > results/fit.txt\n");
    std::fs::create_dir_all(place.work().join("results")).expect("a folder");
    place.ctl(&["run", "--volume", "results", &tool]).expect(0);
    let fit = std::fs::read_to_string(place.work().join("results/fit.txt"));
    assert_eq!(fit.expect("a file"), "slope\n");
}

/// More than a log keeps.
#[test]
fn a_long_table_is_whole_also_where_it_could_be_tried_again() {
    let place = TestEnv::new();
    let file = place.write("export.sh", "seq 3000000\n");
    let printed = place
        .ctl(&["run", "--retries", "2", &file])
        .expect(0)
        .stdout;
    assert_eq!(printed.lines().count(), 3_000_000);
    assert!(printed.starts_with("1\n2\n") && printed.ends_with("\n3000000\n"));
}

#[test]
fn a_run_whose_reader_has_gone_is_over_and_the_next_one_is_new() {
    let place = TestEnv::new();
    let line = [
        "run",
        "--volume",
        "word",
        "--",
        "yes $(cat word) | head -n 200000",
    ];
    place.write("word", "old");
    let mut first = place.command("prismctl");
    let mut first = first
        .args(line)
        .stdout(std::process::Stdio::piped())
        .spawn()
        .expect("it starts");
    // Like `head`. A result of which nothing was read would be kept for the next run.
    let mut reader = first.stdout.take().expect("stdout is piped");
    std::io::Read::read_exact(&mut reader, &mut [0]).expect("the run prints");
    drop(reader);
    let ended = first.wait().expect("it ends");
    let is_cancelled = place.ctl(&["job", "ls"]).stdout.contains("CANCELLED");
    assert_eq!(ended.code(), Some(if is_cancelled { 141 } else { 0 }));
    place.write("word", "new");
    assert!(place.ctl(&line).expect(0).stdout == "new\n".repeat(200_000));
}

#[test]
fn an_interrupted_list_is_read_and_cancelled_and_what_was_saved_of_it_stays() {
    let place = TestEnv::new();
    let run = place.start(
        "prismctl",
        &[
            "run",
            "--array",
            "3",
            "--concurrency",
            "1",
            "--",
            "echo {index}; sleep {index}00",
        ],
    );
    let results = || place.ctl(&["job", "results", "command"]);
    until("a first result", || {
        results().stdout.contains("COMPLETED").then_some(())
    });
    run.signal(rustix::process::Signal::INT);
    run.wait(TIMEOUT).expect(130);
    let told = results().expect(0).stderr;
    assert!(
        told.contains("prismctl run --array 3 --concurrency 1 -- 'echo"),
        "{told}"
    );
    place.write("2.out", "saved");
    place
        .ctl(&["job", "logs", "command", "--out", "."])
        .expect(3);
    let read = |name: &str| std::fs::read_to_string(place.work().join(name)).expect("it is there");
    assert_eq!([read("0.out"), read("2.out")], ["0\n", "saved"]);
    place.ctl(&["job", "cancel", "command"]).expect(0);
    assert!(place.ctl(&["job", "ls"]).stdout.contains("CANCELLED"));
}

#[test]
fn what_other_tools_would_have_set_or_added_is_named() {
    let line = ["run", "--map", "-", "--", "echo $SLURM_ARRAY_TASK_ID"];
    let told = TestEnv::new().ctl_with(b"a b\0c\0", &line).expect(0).stderr;
    for said in ["2 tasks", "SLURM_ARRAY_TASK_ID is not set", "add {item}"] {
        assert!(told.contains(said), "{told}");
    }
}

#[test]
fn ctrl_c_leaves_a_task_time_to_save_and_it_goes_on_from_that() {
    let place = TestEnv::new();
    place.write("state", "");
    let script = "grep saved state || { trap 'sleep 1; echo saved > state; exit 0' TERM; echo begun; sleep 600 & wait; }";
    let line = ["run", "--volume", "state", "--", script];
    let run = place.start("prismctl", &line);
    until("its first line", || {
        run.stdout().contains("begun").then_some(())
    });
    run.signal(rustix::process::Signal::INT);
    run.wait(TIMEOUT).expect(130);
    assert_eq!(place.ctl(&line).expect(0).stdout, "saved\n");
}

#[test]
fn what_a_plain_task_puts_in_the_place_of_a_volume_arrives_or_it_fails() {
    let place = TestEnv::new();
    place.write("out/result", "old\n");
    place.write("data/table.csv", "old\n");
    let run = |command: &str| {
        let volumes = "[out, {path: data/table.csv, at: deep/table.csv}]";
        let job = format!("job: own\nisolation: none\nvolumes: {volumes}\ncommand: {command}\n");
        place.ctl(&["run", &place.write("own.yaml", job)])
    };
    run("rm -rf out; mkdir out; echo new > out/result; sed -i s/old/new/ deep/table.csv").expect(0);
    for name in ["out/result", "data/table.csv"] {
        let text = std::fs::read_to_string(place.work().join(name));
        assert_eq!(text.expect("a file"), "new\n", "{name}");
    }
    let failed = run("rm out; echo a file > out");
    let said = format!("{}{}", failed.stdout, failed.stderr);
    assert!(
        said.contains("FAILED") && said.contains("replaced"),
        "{said}"
    );
}

#[test]
fn a_variable_of_the_shell_is_named_when_it_is_missed_and_passed_on_by_its_name() {
    let place = TestEnv::new();
    let run = |flags: &[&str]| {
        let mut command = place.command("prismctl");
        command.env("API_KEY", "secret").arg("run").args(flags);
        command.args(["--", "bash", "-uc", "echo $API_KEY"]);
        place.launch(command).wait(TIMEOUT)
    };
    let said = run(&[]).expect(1).stderr;
    assert!(said.contains("--env API_KEY"), "{said}");
    assert_eq!(run(&["--env", "API_KEY"]).expect(0).stdout, "secret\n");
}

#[test]
fn a_replaced_volume_is_not_written_through_the_links_that_it_had() {
    let place = TestEnv::new();
    place.write("out/result", "old\n");
    place.write("elsewhere", "precious\n");
    std::os::unix::fs::symlink("../elsewhere", place.work().join("out/latest")).expect("a link");
    let command = "rm -rf out; mkdir out; echo new > out/latest; ln -s latest out/result";
    let job = format!("job: own\nisolation: none\nvolumes: [out]\ncommand: {command}\n");
    place.ctl(&["run", &place.write("own.yaml", job)]).expect(0);
    let read = |name| std::fs::read_to_string(place.work().join(name)).expect("a file");
    assert_eq!(read("elsewhere"), "precious\n");
    assert_eq!(read("out/result"), "new\n");
}

#[test]
fn sigint_from_another_process_ends_the_loop_around_a_run() {
    TestEnv::new().bash(
        r#"python3 - <<'END'
import os, signal, subprocess
signal.signal(signal.SIGINT, signal.SIG_DFL)
loop = 'for s in 600 0; do prismctl run -- "echo up; sleep $s"; touch continued; done'
shell = subprocess.Popen(["bash", "-c", loop], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, start_new_session=True)
assert shell.stdout.readline() == b"up\n"
os.killpg(shell.pid, signal.SIGINT)
assert shell.wait(60) == -signal.SIGINT and not os.path.exists("continued")
END"#,
    );
}
