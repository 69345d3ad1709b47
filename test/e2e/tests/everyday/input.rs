//! Tests that standard input and files next to a script reach the task, or that a hint explains how to pass them.

use std::process::{Command, Stdio};

use prism_e2e::{Output, Server, TIMEOUT, TestEnv};

/// A line for the shell in the place's working directory; `$0` is `prismctl`.
fn shell(place: &TestEnv, line: &str) -> Output {
    let prismctl = place.command("prismctl");
    let mut command = Command::new("sh");
    command.args(["-c", line]).arg(prismctl.get_program());
    for (name, value) in prismctl.get_envs() {
        command.env(name, value.unwrap_or_default());
    }
    command.current_dir(place.work()).stdin(Stdio::null());
    place.launch(command).wait(TIMEOUT)
}

#[test]
fn a_command_gets_what_is_handed_to_it() {
    let place = TestEnv::new();
    place.write("data.csv", "1\n3\n2\n");
    place.write(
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
        shell(&place, &format!("{line} >/dev/null")).expect(0);
        let name = if line.contains("sum") {
            "sum"
        } else {
            "command"
        };
        let logs = place.ctl(&["job", "logs", name, "--all"]).expect(0);
        assert_eq!(logs.stdout, printed, "{line}");
    }
}

#[test]
fn input_of_any_size_is_taken_without_a_server() {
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
fn a_byte_order_mark_hides_no_first_line() {
    TestEnv::new().bash(
        r#"printf '\xef\xbb\xbf#!/bin/bash\r\necho {1..2}\r\n' > a.slurm
same "$(prismctl run a.slurm)" '1 2'"#,
    );
}

#[test]
fn a_loop_around_a_command_keeps_its_list() {
    let server = Server::start();
    let place = &server.place;
    place.write("list", "a\nb\nc\n");
    let submit = "\"$0\" job submit --cpu 100m --memory 32Mi --wait";
    for list in ["done <list", "done"] {
        let from = if list == "done" { "cat list | " } else { "" };
        let line = format!("{from}while read x; do {submit} -- echo $x; {list}");
        let said = shell(place, &line).expect(0);
        assert_eq!(said.stdout.matches("COMPLETED").count(), 3, "{line}");
        assert!(
            said.stderr.contains("use --stdin to send it"),
            "{}",
            said.stderr
        );
    }
    let line = format!("{{ read first; {submit} --name rest --stdin -- cat; }} <list");
    shell(place, &line).expect(0);
    let rest = server.ctl(&["job", "logs", "rest"]).expect(0).stdout;
    assert_eq!(rest, "b\nc\n");
}

#[test]
fn what_lies_beside_a_script_is_named_as_it_is_sent() {
    let place = TestEnv::new();
    place.write("data.csv", "1\n");
    place.write("helpers.py", "mean = 1\n");
    place.write("read.py", "open('data.csv')\n");
    place.write("fit.py", "from helpers import mean\n");
    for (script, flag) in [
        ("read.py", "--file data.csv"),
        ("fit.py", "--file helpers.py"),
    ] {
        let said = place.ctl(&["run", script]).expect(1).stderr;
        assert!(
            said.contains("exists locally but was not uploaded"),
            "{said}"
        );
        assert!(said.contains(flag), "{said}");
        let name = script.trim_end_matches(".py");
        let said = place.ctl(&["explain", name]).expect(0).stderr;
        assert!(said.contains(flag), "{said}");
        let flags = flag.split(' ').chain([script]);
        place
            .ctl(&["run"].into_iter().chain(flags).collect::<Vec<_>>())
            .expect(0);
    }
}

#[test]
fn a_folder_that_is_a_link_is_sent_where_it_was_typed() {
    let place = TestEnv::new();
    let disk = place.path().join("disk");
    std::fs::create_dir(&disk).expect("a folder");
    std::fs::write(disk.join("one.csv"), "1\n").expect("a file");
    std::os::unix::fs::symlink(&disk, place.work().join("data")).expect("a link");
    let run = ["run", "--file", "data", "--", "cat", "data/one.csv"];
    place.ctl(&run).expect(0);
    let text = "job: a\ncommand: cat data/one.csv\nfiles: [data]\n";
    let said = place.ctl(&["run", &place.write("a.yaml", text)]).expect(2);
    let target = disk.join("one.csv").display().to_string();
    assert!(said.stderr.contains(&target), "{}", said.stderr);
}

#[test]
fn a_run_that_never_was_is_not_there() {
    let place = TestEnv::new();
    let said = place.ctl(&["job", "logs", "gone"]).expect(4).stderr;
    assert!(said.contains("there is no local run of gone"), "{said}");
    let said = place.ctl(&["run", "--", "true"]).expect(0).stderr;
    assert!(said.contains("files that tasks write"), "{said}");
    let said = place.ctl(&["run", "--", "true"]).expect(0).stderr;
    assert!(!said.contains("files that tasks write"), "{said}");
}

#[test]
fn what_runs_once_prints_as_it_does_by_hand() {
    let place = TestEnv::new();
    let ran = place.ctl(&[
        "run",
        "--",
        "sh",
        "-c",
        "printf 'a\\nb'; echo no >&2; exit 4",
    ]);
    assert_eq!((ran.expect(1).stdout.as_str()), "a\nb");
    let ran = place.ctl(&["run", "--new", "--", "sh", "-c", "seq 70000; echo said >&2"]);
    let ran = ran.expect(0);
    let numbers: Vec<String> = (1..=70_000).map(|n| n.to_string()).collect();
    assert_eq!(ran.stdout.lines().collect::<Vec<_>>(), numbers);
    assert!(ran.stderr.contains("said\n"), "{}", ran.stderr);
}

/// As Node gives its children one, into which it may write later.
#[test]
fn a_silent_socket_is_said_not_to_be_sent() {
    let place = TestEnv::new();
    let (_kept, given) = std::os::unix::net::UnixStream::pair().expect("sockets");
    let mut command = place.command("prismctl");
    command.args(["run", "--", "wc", "-l"]);
    let ran = command.stdin(std::os::fd::OwnedFd::from(given)).output();
    let said = String::from_utf8_lossy(&ran.expect("prismctl runs").stderr).into_owned();
    assert!(said.contains("use --stdin to send it"), "{said}");
}

#[test]
fn with_input_too_a_missing_interpreter_is_named() {
    TestEnv::new().bash(
        r#"printf '#!/bin/nowhere -f\ncat\n' > a.csh
fails 'program not found: /bin/nowhere, which' prismctl run a.csh < a.csh"#,
    );
}

#[test]
fn filters_with_equal_input_run_side_by_side() {
    TestEnv::new().bash(
        r#"echo a | tee 1 > 2; touch 3 4
for n in 1 2 3 4; do prismctl run -- wc -l < $n > $n.out & done; wait
same "$(cat ?.out | xargs)" '1 1 0 0'"#,
    );
}

#[test]
fn large_input_stays_the_same_when_its_file_is_written_over() {
    TestEnv::new().bash(
        r#"mkdir v; seq 2500000 > v/log
prismctl run --array 2 --concurrency 1 --volume v -- 'echo > v/log; wc -l' < v/log
same "$(prismctl job logs command --all | xargs)" '2500000 2500000'"#,
    );
}

#[test]
fn line_ends_of_windows_in_a_command_do_not_matter() {
    TestEnv::new().bash(r#"same "$(prismctl run -- $'a=1\r\necho "$a"2\r\n')" 12"#);
}
