//! Tests that local runs can be inspected like server jobs, both while active and long after finishing.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use prism_e2e::{Server, TIMEOUT, TestEnv, until};
use prism_test_kit::{assert_contains, long};

use super::SMALL;

fn disk_usage(path: &Path) -> u64 {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata().expect("it is there") {
        meta if meta.is_dir() => disk_usage(&entry.path()),
        meta => meta.blocks() * 512,
    });
    sizes.sum()
}

#[test]
#[long]
fn old_runs_are_removed_and_reading_one_says_so() {
    let env = TestEnv::new();
    let run = |name: &str| {
        let text = format!("job: {name}\ncommand: echo {name}\n{SMALL}");
        let file = env.write(&format!("{name}.yaml"), text);
        env.ctl(&["run", &file]).expect(0);
    };
    run("first");
    env.ctl(&["job", "get", "first"]).expect(0);
    let runs = env.path().join("state/prism/run");
    let bytes = disk_usage(&runs);
    assert!(bytes < 1 << 20, "a small run takes {bytes} bytes");
    let dirs = std::fs::read_dir(&runs).expect("runs").flatten();
    let mut locks = dirs.map(|dir| dir.path().join("lock"));
    let lock = std::fs::File::open(locks.next().expect("a run")).expect("its lock");
    let long_ago = SystemTime::now() - Duration::from_secs(100 * 24 * 3_600);
    lock.set_modified(long_ago).expect("its time");
    run("second");
    let printed = env.ctl(&["job", "logs", "second"]).expect(0);
    assert_eq!(printed.stdout, "second\n");
    let gone = env.ctl(&["job", "logs", "first"]).expect(1);
    assert_contains!(gone.stderr, "to free disk space");
}

#[test]
#[long]
fn another_process_can_inspect_and_cancel_an_active_run() {
    let env = TestEnv::new();
    let epochs = "for n in 1 2 3; do echo epoch $n; sleep 1; done";
    let text = format!("job: train\ncommand: '{epochs}'\n{SMALL}");
    let file = env.write("train.yaml", text);
    let run = env.start("prismctl", &["run", &file]);
    until("a job that runs", || {
        let got = env.ctl(&["job", "get", "train"]);
        got.stdout.contains("RUNNING").then_some(())
    });
    let listed = env.ctl(&["job", "ls"]).expect(0);
    assert_contains!(listed.stdout, "train");
    let followed = env.ctl(&["job", "logs", "train", "--follow"]).expect(0);
    assert_eq!(followed.stdout, "epoch 1\nepoch 2\nepoch 3\n");
    run.wait(Duration::from_secs(30)).expect(0);

    // Run the command again and cancel it from another process.
    let again = env.start("prismctl", &["run", "--new", &file]);
    until("a job that can be ended", || {
        let got = env.ctl(&["job", "cancel", "train"]);
        (got.code == Some(0)).then_some(())
    });
    again.wait(Duration::from_secs(30)).expect(1);
}

#[test]
#[long]
fn a_log_follower_is_notified_of_an_interrupted_run() {
    let env = TestEnv::new();
    let text = format!("job: long\ncommand: 'echo begun; sleep 600'\n{SMALL}");
    let file = env.write("long.yaml", text);
    let run = env.start("prismctl", &["run", &file]);
    until("a job that runs", || {
        let got = env.ctl(&["job", "get", "long"]);
        got.stdout.contains("RUNNING").then_some(())
    });
    let follower = env.start("prismctl", &["job", "logs", "long", "--follow"]);
    until("its first line", || {
        (follower.stdout() == "begun\n").then_some(())
    });
    run.signal(rustix::process::Signal::INT);
    run.wait(Duration::from_secs(30)).expect(130);
    let stderr = follower.wait(Duration::from_secs(20)).expect(1).stderr;
    let next = format!("resume it with: prismctl run {file}");
    assert_contains!(stderr, &next);
    let listed = env.ctl(&["job", "ls"]).expect(0).stdout;
    assert_contains!(listed, "PAUSED");
}

#[test]
#[long]
fn a_finished_sweep_can_be_shown_again() {
    let env = TestEnv::new();
    let text = format!(
        "sweep: valley\ncommand: 'echo \"{{\\\"depth\\\": $PRISM_PARAM_X}}\"'\nspace: {{x: [3, 1, 2]}}\nobjective: {{minimize: depth}}\n{SMALL}"
    );
    let file = env.write("valley.yaml", text);
    let first = env.ctl(&["run", &file]).expect(0);
    let again = env.ctl(&["sweep", "get", "valley"]).expect(0);
    assert_eq!(again.stdout, first.stdout);
    for args in [
        &["sweep", "ls"][..],
        &["job", "ls", "--state", "completed"],
        &["explain", "valley"],
        &["explain", "valley.1"],
    ] {
        let stdout = env.ctl(args).expect(0).stdout;
        assert!(stdout.contains("COMPLETED"), "{args:?}: {stdout}");
    }
}

#[test]
#[long]
fn a_local_run_is_found_when_a_server_is_configured() {
    let server = Server::start();
    let text = format!("job: alone\ncommand: echo here\n{SMALL}");
    let file = server.place.write("alone.yaml", text);
    server.ctl(&["run", "--local", &file]).expect(0);
    let printed = server.ctl(&["job", "logs", "alone"]).expect(0);
    assert_eq!(printed.stdout, "here\n");
    let wrong = server.ctl(&["job", "logs", "nothing"]).expect(1).stderr;
    assert_contains!(wrong, "nothing");
}

#[test]
#[long]
fn scripts_get_args_and_env_and_discarded_files_cause_a_hint() {
    let env = TestEnv::new();
    let script = env.write("score.sh", "echo $SEED $(cat \"$1\")\n");
    env.write("data.txt", "12\n");
    let name = Path::new(&script).file_name().and_then(|n| n.to_str());
    let mut command = env.command("prismctl");
    command.current_dir(Path::new(&script).parent().expect("a folder"));
    command.args(["run", "--file", "data.txt", "--env", "SEED=7"]);
    command.args([name.expect("a name"), "data.txt"]);
    let out = env.launch(command).wait(TIMEOUT).expect(0);
    assert_contains!(out.stdout, "7 12");
    let pack = env.write(
        "pack.yaml",
        format!("job: pack\ncommand: touch x.gz\n{SMALL}"),
    );
    let stderr = env.ctl(&["run", &pack]).expect(0).stderr;
    assert_contains!(stderr, "files that tasks write");
}

#[test]
#[long]
fn each_unsandboxed_task_has_its_own_directory() {
    let env = TestEnv::new();
    let text = format!(
        "job: two\narray: 2\nisolation: none\ncommand: echo {{index}} > mine; sleep 1; echo \"reads $(cat mine) in $HOME\"\n{SMALL}"
    );
    env.ctl(&["run", &env.write("two.yaml", text)]).expect(0);
    let logs = env.ctl(&["job", "logs", "two", "--all"]).expect(0).stdout;
    assert_contains!(logs, "reads 0", "reads 1");
    let env = env.path().display().to_string();
    assert_eq!(logs.matches(&env).count(), 2, "{logs}");
}

#[test]
#[long]
fn only_the_successful_attempt_is_printed() {
    let env = TestEnv::new();
    let script = "echo row $PRISM_TASK_ATTEMPT\n[ $PRISM_TASK_ATTEMPT = 2 ]\n";
    let file = env.write("fetch.sh", script);
    let printed = env.ctl(&["run", "--retries", "1", &file]).expect(0);
    assert_eq!(printed.stdout, "row 2\n");
}

#[test]
#[long]
fn each_run_of_the_same_script_can_be_read_afterwards() {
    let env = TestEnv::new();
    let file = env.write("anneal.sh", "echo $PRISM_JOB_ID\n");
    let run = || env.ctl(&["run", &file]).expect(0).stdout;
    let ids = [run(), run()];
    let listed = env.ctl(&["job", "ls"]).expect(0).stdout;
    for id in &ids {
        assert_contains!(listed, id.trim());
        let printed = env.ctl(&["job", "logs", id.trim()]).expect(0);
        assert_eq!(printed.stdout, *id);
    }
}

/// The sparse file exceeds the task's disk limit without using real space.
#[test]
#[long]
fn the_task_disk_limit_does_not_apply_to_host_volumes() {
    let env = TestEnv::new();
    std::fs::create_dir(env.work().join("out")).expect("a folder");
    let file = env.write("grid.sh", "truncate -s 20G out/grid\n");
    let run = ["run", "--disk", "1Gi", "--volume", "out", &file];
    env.ctl(&run).expect(0);
    let grid = env.work().join("out/grid").metadata().expect("a file");
    assert_eq!(grid.len(), 20 << 30);
}

#[test]
fn a_command_given_as_a_file_suggests_the_double_dash() {
    let env = TestEnv::new();
    env.write("train.py", "print(1)\n");
    let stderr = env.ctl(&["run", "python3", "train.py"]).expect(2).stderr;
    assert_contains!(stderr, "prismctl run -- python3 train.py");
}

#[test]
#[long]
fn an_interrupted_run_leaves_only_removable_directories() {
    let env = TestEnv::new();
    let file = env.write("long.sh", "echo begun; sleep 600\n");
    let mut run = env.command("prismctl");
    run.args(["run", "--disk", "100Mi", &file]);
    let run = env.launch(run);
    prism_e2e::until("it runs", || run.stdout().contains("begun").then_some(()));
    run.signal(rustix::process::Signal::INT);
    run.wait(prism_e2e::TIMEOUT);
    let unremovable = std::process::Command::new("find")
        .arg(env.path())
        .args(["-type", "d", "!", "-perm", "-u=rwx"])
        .output()
        .expect("find runs");
    assert_eq!(String::from_utf8_lossy(&unremovable.stdout), "");
}

#[test]
fn volume_flags_resolve_against_the_working_directory() {
    let env = TestEnv::new();
    let tool = env.write("tools/fit.sh", "echo slope > results/fit.txt\n");
    std::fs::create_dir_all(env.work().join("results")).expect("a folder");
    env.ctl(&["run", "--volume", "results", &tool]).expect(0);
    let fit = std::fs::read_to_string(env.work().join("results/fit.txt"));
    assert_eq!(fit.expect("a file"), "slope\n");
}

/// The output exceeds the log size limit. The task waits until `run` has buffered each part, because
/// a reader that falls a whole log behind loses output, and exits with 3.
#[test]
#[long]
fn long_output_is_complete_with_retries_enabled() {
    const PART: u64 = 2_000_000;
    let env = TestEnv::new();
    env.write("read/0", "");
    let script = "for part in $(seq 0 9); do
        until test -e read/$part; do sleep 0.05; done; yes $part | head -n 1000000
    done";
    let file = env.write("export.sh", script);
    let mut run = env.command("prismctl");
    run.args(["run", "--retries", "2", "--volume", "read", &file]);
    let run = env.launch(run);
    for part in 1..10 {
        prism_e2e::until("the part is buffered", || {
            let open = std::fs::read_dir(format!("/proc/{}/fd", run.pid())).ok()?;
            let mut files = open.filter_map(|it| std::fs::metadata(it.ok()?.path()).ok());
            let is_unnamed = |it: &_| std::os::unix::fs::MetadataExt::nlink(it) == 0;
            files.find(|it| is_unnamed(it) && it.len() == part * PART)
        });
        env.write(&format!("read/{part}"), "");
    }
    let printed = run.wait(prism_e2e::TIMEOUT).expect(0).stdout;
    let expected = String::from_iter((0..10).map(|part| format!("{part}\n").repeat(1_000_000)));
    assert!(printed == expected, "{} bytes were printed", printed.len());
}

#[test]
#[long]
fn a_run_whose_stdout_closed_is_not_resumed() {
    let env = TestEnv::new();
    let line = [
        "run",
        "--volume",
        "word",
        "--",
        "yes $(cat word) | head -n 200000",
    ];
    env.write("word", "old");
    let mut first = env.command("prismctl");
    let mut first = first
        .args(line)
        .stdout(std::process::Stdio::piped())
        .spawn()
        .expect("it starts");
    // Like `head`. A result of which nothing was read would be kept for the next run.
    let mut reader = first.stdout.take().expect("stdout is piped");
    std::io::Read::read_exact(&mut reader, &mut [0]).expect("the run prints");
    drop(reader);
    let status = first.wait().expect("it ends");
    let is_cancelled = env.ctl(&["job", "ls"]).stdout.contains("CANCELLED");
    assert_eq!(status.code(), Some(if is_cancelled { 141 } else { 0 }));
    env.write("word", "new");
    assert!(env.ctl(&line).expect(0).stdout == "new\n".repeat(200_000));
}

#[test]
#[long]
fn an_interrupted_array_can_be_read_and_cancelled_without_losing_saved_logs() {
    let env = TestEnv::new();
    let run = env.start(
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
    let results = || env.ctl(&["job", "results", "command"]);
    until("a first result", || {
        results().stdout.contains("COMPLETED").then_some(())
    });
    run.signal(rustix::process::Signal::INT);
    run.wait(TIMEOUT).expect(130);
    let stderr = results().expect(0).stderr;
    assert_contains!(stderr, "prismctl run --array 3 --concurrency 1 -- 'echo");
    env.write("2.out", "saved");
    env.ctl(&["job", "logs", "command", "--out", "."]).expect(3);
    let read = |name: &str| std::fs::read_to_string(env.work().join(name)).expect("it is there");
    assert_eq!([read("0.out"), read("2.out")], ["0\n", "saved"]);
    env.ctl(&["job", "cancel", "command"]).expect(0);
    assert!(env.ctl(&["job", "ls"]).stdout.contains("CANCELLED"));
}

#[test]
#[long]
fn warns_about_slurm_variables_and_a_missing_item_placeholder() {
    let line = ["run", "--map", "-", "--", "echo $SLURM_ARRAY_TASK_ID"];
    let stderr = TestEnv::new().ctl_with(b"a b\0c\0", &line).expect(0).stderr;
    for expected in ["2 tasks", "SLURM_ARRAY_TASK_ID is not set", "add {item}"] {
        assert_contains!(stderr, expected);
    }
}

#[test]
#[long]
fn ctrl_c_lets_a_task_save_state_and_resume_from_it() {
    let env = TestEnv::new();
    env.write("state", "");
    let script = "grep saved state || { trap 'sleep 1; echo saved > state; exit 0' TERM; echo begun; sleep 600 & wait; }";
    let line = ["run", "--volume", "state", "--", script];
    let run = env.start("prismctl", &line);
    until("its first line", || {
        run.stdout().contains("begun").then_some(())
    });
    run.signal(rustix::process::Signal::INT);
    run.wait(TIMEOUT).expect(130);
    assert_eq!(env.ctl(&line).expect(0).stdout, "saved\n");
}

#[test]
#[long]
fn a_volume_replaced_by_an_unsandboxed_task_is_written_back_or_fails_the_task() {
    let env = TestEnv::new();
    env.write("out/result", "old\n");
    env.write("data/table.csv", "old\n");
    let run = |command: &str| {
        let volumes = "[out, {path: data/table.csv, at: deep/table.csv}]";
        let job = format!("job: own\nisolation: none\nvolumes: {volumes}\ncommand: {command}\n");
        env.ctl(&["run", &env.write("own.yaml", job)])
    };
    run("rm -rf out; mkdir out; echo new > out/result; sed -i s/old/new/ deep/table.csv").expect(0);
    for name in ["out/result", "data/table.csv"] {
        let text = std::fs::read_to_string(env.work().join(name));
        assert_eq!(text.expect("a file"), "new\n", "{name}");
    }
    let failed = run("rm out; echo a file > out");
    let output = format!("{}{}", failed.stdout, failed.stderr);
    assert_contains!(output, "FAILED", "replaced");
}

#[test]
#[long]
fn a_missing_shell_variable_is_reported_and_can_be_passed_by_name() {
    let env = TestEnv::new();
    let run = |flags: &[&str]| {
        let mut command = env.command("prismctl");
        command.env("API_KEY", "secret").arg("run").args(flags);
        command.args(["--", "bash", "-uc", "echo $API_KEY"]);
        env.launch(command).wait(TIMEOUT)
    };
    let stderr = run(&[]).expect(1).stderr;
    assert_contains!(stderr, "--env API_KEY");
    assert_eq!(run(&["--env", "API_KEY"]).expect(0).stdout, "secret\n");
}

#[test]
fn writing_back_a_replaced_volume_does_not_follow_old_symlinks() {
    let env = TestEnv::new();
    env.write("out/result", "old\n");
    env.write("elsewhere", "precious\n");
    std::os::unix::fs::symlink("../elsewhere", env.work().join("out/latest")).expect("a link");
    let command = "rm -rf out; mkdir out; echo new > out/latest; ln -s latest out/result";
    let job = format!("job: own\nisolation: none\nvolumes: [out]\ncommand: {command}\n");
    env.ctl(&["run", &env.write("own.yaml", job)]).expect(0);
    let read = |name| std::fs::read_to_string(env.work().join(name)).expect("a file");
    assert_eq!(read("elsewhere"), "precious\n");
    assert_eq!(read("out/result"), "new\n");
}

#[test]
#[long]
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
