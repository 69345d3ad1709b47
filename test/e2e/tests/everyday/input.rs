//! Tests that standard input and files next to a script reach the task, or that a hint explains how to pass them.

use std::process::{Command, Stdio};

use prism_e2e::{Output, Server, TIMEOUT, TestEnv};
use prism_test_kit::{assert_contains, long};

/// Runs a shell command in the test's working directory, with `$0` set to `prismctl`.
fn shell(env: &TestEnv, line: &str) -> Output {
    let prismctl = env.command("prismctl");
    let mut command = Command::new("sh");
    command.args(["-c", line]).arg(prismctl.get_program());
    for (name, value) in prismctl.get_envs() {
        command.env(name, value.unwrap_or_default());
    }
    command.current_dir(env.work()).stdin(Stdio::null());
    env.launch(command).wait(TIMEOUT)
}

#[test]
#[long]
fn stdin_reaches_the_command() {
    let env = TestEnv::new();
    env.write("data.csv", "1\n3\n2\n");
    env.write(
        "sum.py",
        "import sys\nprint(sum(int(n) for n in sys.stdin))\n",
    );
    for (line, printed) in [
        ("\"$0\" run sum.py <data.csv", "6\n"),
        ("\"$0\" run -- wc -l <data.csv", "3\n"),
        ("cat data.csv | \"$0\" run -- sort -r", "3\n2\n1\n"),
        ("cat data.csv | timeout 60 \"$0\" run -- cat", "1\n3\n2\n"),
        (
            "cat data.csv | \"$0\" run -- 'ls -A; read a; sort /dev/stdin'",
            "2\n3\n",
        ),
        (
            "seq 99999 | \"$0\" run -- '[ -p /dev/stdin ] && head -n 1'",
            "1\n",
        ),
        ("(sleep 1; cat data.csv) | \"$0\" run -- sort", "1\n2\n3\n"),
        (
            "\"$0\" run --map data.csv -- sh -c 'grep -c {item}' <data.csv",
            "1\n1\n1\n",
        ),
    ] {
        shell(&env, &format!("{line} >/dev/null")).expect(0);
        let name = if line.contains("sum") {
            "sum"
        } else {
            "command"
        };
        let logs = env.ctl(&["job", "logs", name, "--all"]).expect(0);
        assert_eq!(logs.stdout, printed, "{line}");
    }
}

#[test]
#[long]
fn local_runs_accept_input_of_any_size() {
    Server::start().bash(
        r#"seq 2500000 > long; sum=$(cksum < long)
fails 'standard input is too large' prismctl run -- cksum < long
head -c 10000000 long > half; same "$(prismctl run --file half -- wc -c < half)" 10000000
for how in sandbox none; do
    same "$(prismctl run --local --isolation $how -- cksum < long)" "$sum"
    same "$(cat long | prismctl run --local --isolation $how -- cksum)" "$sum"
done
same "$(prismctl run --local --volume .:all -- cksum < long)" "$sum"
same "$(ls "$XDG_STATE_HOME/prism/input" 2>&1)" ''"#,
    );
}

#[test]
fn a_byte_order_mark_does_not_hide_the_shebang() {
    TestEnv::new().bash(
        r#"printf '\xef\xbb\xbf#!/bin/bash\r\necho {1..2}\r\n' > a.slurm
same "$(prismctl run a.slurm)" '1 2'"#,
    );
}

#[test]
#[long]
fn submit_does_not_consume_the_stdin_of_a_shell_loop() {
    let server = Server::start();
    let env = &server.place;
    env.write("list", "a\nb\nc\n");
    let submit = "\"$0\" job submit --cpu 100m --memory 32Mi --wait";
    for list in ["done <list", "done"] {
        let from = if list == "done" { "cat list | " } else { "" };
        let line = format!("{from}while read x; do {submit} -- echo $x; {list}");
        let output = shell(env, &line).expect(0);
        assert_eq!(output.stdout.matches("COMPLETED").count(), 3, "{line}");
        assert_contains!(output.stderr, "use --stdin to send it");
    }
    let line = format!("{{ read first; {submit} --name rest --stdin -- cat; }} <list");
    shell(env, &line).expect(0);
    let rest = server.ctl(&["job", "logs", "rest"]).expect(0).stdout;
    assert_eq!(rest, "b\nc\n");
}

#[test]
#[long]
fn a_missing_sibling_file_suggests_the_file_flag() {
    let env = TestEnv::new();
    env.write("data.csv", "1\n");
    env.write("helpers.py", "mean = 1\n");
    env.write("read.py", "open('data.csv')\n");
    env.write("fit.py", "from helpers import mean\n");
    for (script, flag) in [
        ("read.py", "--file data.csv"),
        ("fit.py", "--file helpers.py"),
    ] {
        let stderr = env.ctl(&["run", script]).expect(1).stderr;
        assert_contains!(stderr, "exists locally but was not uploaded");
        assert_contains!(stderr, flag);
        let name = script.trim_end_matches(".py");
        let stderr = env.ctl(&["explain", name]).expect(0).stderr;
        assert_contains!(stderr, flag);
        let flags = flag.split(' ').chain([script]);
        env.ctl(&["run"].into_iter().chain(flags).collect::<Vec<_>>())
            .expect(0);
    }
}

#[test]
#[long]
fn a_symlinked_directory_is_uploaded_only_from_the_command_line() {
    let env = TestEnv::new();
    let disk = env.path().join("disk");
    std::fs::create_dir(&disk).expect("a folder");
    std::fs::write(disk.join("one.csv"), "1\n").expect("a file");
    std::os::unix::fs::symlink(&disk, env.work().join("data")).expect("a link");
    let run = ["run", "--file", "data", "--", "cat", "data/one.csv"];
    env.ctl(&run).expect(0);
    let text = "job: a\ncommand: cat data/one.csv\nfiles: [data]\n";
    let output = env.ctl(&["run", &env.write("a.yaml", text)]).expect(2);
    let target = disk.join("one.csv").display().to_string();
    assert_contains!(output.stderr, &target);
}

#[test]
#[long]
fn an_unknown_run_is_reported_and_the_files_hint_appears_once() {
    let env = TestEnv::new();
    let stderr = env.ctl(&["job", "logs", "gone"]).expect(4).stderr;
    assert_contains!(stderr, "there is no local run of gone");
    let stderr = env.ctl(&["run", "--", "true"]).expect(0).stderr;
    assert_contains!(stderr, "files that tasks write");
    let stderr = env.ctl(&["run", "--", "true"]).expect(0).stderr;
    assert!(!stderr.contains("files that tasks write"), "{stderr}");
}

#[test]
#[long]
fn a_single_task_prints_its_output_unchanged() {
    let env = TestEnv::new();
    let output = env.ctl(&[
        "run",
        "--",
        "sh",
        "-c",
        "printf 'a\\nb'; echo no >&2; exit 4",
    ]);
    assert_eq!((output.expect(1).stdout.as_str()), "a\nb");
    let output = env.ctl(&["run", "--new", "--", "sh", "-c", "seq 70000; echo said >&2"]);
    let output = output.expect(0);
    let numbers: Vec<String> = (1..=70_000).map(|n| n.to_string()).collect();
    assert_eq!(output.stdout.lines().collect::<Vec<_>>(), numbers);
    assert_contains!(output.stderr, "said\n");
}

/// Node.js gives child processes a socket as standard input, and may write to it later.
#[test]
fn an_idle_stdin_socket_suggests_the_stdin_flag() {
    let env = TestEnv::new();
    let (_parent_end, child_end) = std::os::unix::net::UnixStream::pair().expect("sockets");
    let mut command = env.command("prismctl");
    command.args(["run", "--", "wc", "-l"]);
    let output = command
        .stdin(std::os::fd::OwnedFd::from(child_end))
        .output();
    let stderr = String::from_utf8_lossy(&output.expect("prismctl runs").stderr).into_owned();
    assert_contains!(stderr, "use --stdin to send it");
}

#[test]
#[long]
fn a_missing_interpreter_is_reported_with_redirected_stdin() {
    TestEnv::new().bash(
        r#"printf '#!/bin/nowhere -f\ncat\n' > a.csh
fails 'program not found: /bin/nowhere, which' prismctl run a.csh < a.csh"#,
    );
}

#[test]
#[long]
fn filters_with_identical_input_run_concurrently() {
    TestEnv::new().bash(
        r#"echo a | tee 1 > 2; touch 3 4
for n in 1 2 3 4; do prismctl run -- wc -l < $n > $n.out & done; wait
same "$(cat ?.out | xargs)" '1 1 0 0'"#,
    );
}

#[test]
#[long]
fn large_input_is_unaffected_by_overwriting_its_file() {
    TestEnv::new().bash(
        r#"mkdir v; seq 2500000 > v/log
prismctl run --array 2 --concurrency 1 --volume v -- 'echo > v/log; wc -l' < v/log
same "$(prismctl job logs command --all | xargs)" '2500000 2500000'"#,
    );
}

#[test]
#[long]
fn a_command_may_have_crlf_line_endings() {
    TestEnv::new().bash(r#"same "$(prismctl run -- $'a=1\r\necho "$a"2\r\n')" 12"#);
}
