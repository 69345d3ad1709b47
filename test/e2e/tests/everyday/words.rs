//! Tests that items, scripts and directories mean the same as in a shell, or that the difference is reported.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::{assert_contains, long};

use super::submit_and_wait;

#[test]
#[long]
fn an_item_is_escaped_for_nested_shells() {
    let env = TestEnv::new();
    let item = r#"R&D's "$2026" `x` \n;"#;
    env.write("list", format!("{item}\n"));
    let lines = [
        r#"bash -o pipefail -c 'printf "%s\n" "{item}" | cat'"#,
        r#"cd . && A=1 timeout 50 sh -c "printf '%s\n' \"$(true){item}\"""#,
        r#"sh -c 'printf "%s\n" "'{item}'"'"#,
        r#"sh -c 'sh -c "printf \"%s\n\" \"{item}\""'"#,
        r#"sh -c 'printf "%s\n" "$1"' _ "{item}""#,
        r#"find /usr -prune -exec sh -c : \; -exec sh -c 'printf "%s\n" "{item}"' \;"#,
        r#"flock lock -c 'printf "%s\n" "{item}"'"#,
    ];
    let all = lines.join("; ");
    env.ctl(&["run", "--map", "list", "--", &all]).expect(0);
    let printed = env.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, format!("{item}\n").repeat(lines.len()));
}

#[test]
#[long]
fn an_item_that_is_a_whole_nested_script_runs_as_a_command() {
    let env = TestEnv::new();
    env.write("list", "echo a | tr a b\n");
    let line = ["run", "--map", "list", "--", "bash -c \"{item}\""];
    env.ctl(&line).expect(0);
    let printed = env.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "b\n");
}

#[test]
fn a_shebang_selects_the_shell_for_a_command() {
    let server = Server::start();
    let text = "job: two\ncommand: |\n  #!/usr/bin/env bash\n  all=(1 2); echo ${all[1]}{index}";
    submit_and_wait(&server, text).expect(0);
    assert_eq!(server.ctl(&["job", "logs", "two"]).expect(0).stdout, "20\n");
}

#[test]
#[long]
fn warns_about_syntax_from_other_tools() {
    let env = TestEnv::new();
    env.write("list", "a.csv\n");
    for (line, expected) in [
        ("echo {item} ${item%.csv}", "are unset shell variables"),
        ("echo {item} {.}", "{.} is not substituted"),
    ] {
        let flags = ["run", "--timeout", "50s", "--map", "list", "--", line];
        let output = env.ctl(&flags).expect(0).stderr;
        assert_contains!(output, expected, "--time-limit");
    }
}

#[test]
#[long]
fn volumes_with_the_same_base_name_keep_their_paths() {
    let env = TestEnv::new();
    for dir in ["data", "results/data", "train/images", "test/images"] {
        std::fs::create_dir_all(env.work().join(dir)).expect("a folder");
        env.write(&format!("{dir}/a"), format!("{dir} "));
    }
    let volumes = ["results/data", "train/images", "test/images"].map(|v| ["--volume", v]);
    let command = [
        "--file",
        "data",
        "--",
        "cat data/a results/data/a t*/images/a",
    ];
    let line = [&["run"], &volumes.concat()[..], &command].concat();
    let printed = env.ctl(&line).expect(0).stdout;
    assert_eq!(printed, "data results/data test/images train/images ");
}

#[test]
#[long]
fn json_embedded_in_text_is_reported_as_ignored() {
    let server = Server::start();
    let text =
        "job: last\ncommand: |\n  echo '{\"acc\": 0.1}'; echo 'Final: {\"acc\": 0.9} in 3 s'";
    submit_and_wait(&server, text).expect(0);
    let output = server.ctl(&["job", "get", "last"]).expect(0).stdout;
    assert_contains!(output, "its result comes from an earlier line");
}

#[test]
#[long]
fn apostrophes_in_an_item_are_preserved() {
    let env = TestEnv::new();
    env.write("list", "5'UTR_3'UTR.fa\n");
    let line = "f={item}; echo \"$f\" {item}";
    env.ctl(&["run", "--map", "list", "--", line]).expect(0);
    let printed = env.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "5'UTR_3'UTR.fa 5'UTR_3'UTR.fa\n");
}

#[test]
#[long]
fn warns_about_bash_only_syntax() {
    let env = TestEnv::new();
    env.write("list", "echo '&>'\ntrue &> log\n");
    let output = env.ctl(&["run", "--map", "list", "--", "{item}"]).stderr;
    assert_contains!(output, "&> runs the command in the back");
    let output = env.ctl(&["run", "--", "echo '&>' {1..3}"]).stderr;
    assert_contains!(output, "{1..3} is not expanded");
}

#[test]
#[long]
fn individually_uploaded_files_keep_their_mtimes() {
    let env = TestEnv::new();
    env.write("source", "");
    env.write("target", "");
    let target = std::fs::File::open(env.work().join("target")).expect("it opens");
    let long_ago = std::time::UNIX_EPOCH + std::time::Duration::from_secs(86_400);
    target.set_modified(long_ago).expect("its time is set");
    let line = "run --file source --file target -- stat -c %Y target";
    let printed = env.ctl(&Vec::from_iter(line.split(' '))).expect(0).stdout;
    assert_eq!(printed, "86400\n");
}

#[test]
#[long]
fn a_symlink_out_of_a_volume_suggests_a_working_mount() {
    let env = TestEnv::new();
    for dir in ["data/day", "store"] {
        std::fs::create_dir_all(env.work().join(dir)).expect("a folder");
    }
    env.write("store/a", "rows\n");
    let link = env.work().join("data/day/a");
    std::os::unix::fs::symlink("../../store/a", link).expect("a link");
    let read = ["--", "cat data/day/a || true"];
    let line = [&["run", "--volume", "data"], &read[..]].concat();
    let output = env.ctl(&line).expect(0).stderr;
    let advice = output
        .split_once("which tasks cannot access: add the target to `volumes`, or use --volume ");
    let suggested = advice
        .and_then(|(_, rest)| rest.lines().next())
        .expect(&output);
    let line = [
        &["run", "--volume", "data", "--volume", suggested],
        &read[..],
    ]
    .concat();
    let result = env.ctl(&line).expect(0);
    assert_eq!(result.stdout, "rows\n");
    assert!(!result.stderr.contains("is a link"), "{}", result.stderr);
}

#[test]
#[long]
fn tasks_have_distinct_pids() {
    let env = TestEnv::new();
    let line = ["run", "--array", "20", "--", "echo $$; sh -c 'echo $$'"];
    env.ctl(&line).expect(0);
    let printed = env.ctl(&["job", "logs", "command", "--all"]).expect(0);
    let pids = std::collections::BTreeSet::from_iter(printed.stdout.lines());
    assert!(pids.len() >= 20, "{pids:?}");
}

#[test]
#[long]
fn command_items_inside_a_longer_command_suggest_eval() {
    let env = TestEnv::new();
    env.write("list", "echo \"a  b\" | tr a c\n");
    let output = env.ctl(&["run", "--map", "list", "--", "cd /tmp && {item}"]);
    assert_contains!(output.stderr, "eval \"{item}\"");
    let line = "cd /tmp && eval \"{item}\"";
    let output = env.ctl(&["run", "--map", "list", "--", line]).expect(0);
    assert!(
        !output.stderr.contains("as a literal argument"),
        "{}",
        output.stderr
    );
    let printed = env.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "c  b\n");
}

#[test]
#[long]
fn tmpdir_exists_and_an_unset_user_variable_causes_a_hint() {
    let line = "test -d \"$TMPDIR\" && echo \"[$USER]\"";
    let result = TestEnv::new().ctl(&["run", "--", line]).expect(0);
    assert_eq!(result.stdout, "[]\n");
    assert_contains!(result.stderr, "--env USER");
}

#[test]
#[long]
fn combined_logs_report_failed_tasks() {
    let env = TestEnv::new();
    env.ctl(&["run", "--array", "2", "--", "echo part; exit {index}"]);
    let all = env.ctl(&["job", "logs", "command", "--all"]).expect(0);
    assert_eq!(all.stdout, "part\npart\n");
    assert_contains!(all.stderr, "1 task failed");
}

#[test]
#[long]
fn warns_when_a_program_uses_index_as_its_own_placeholder() {
    let env = TestEnv::new();
    let code = "for index in 'ab': print(f'{index}')";
    let output = env.ctl(&["run", "--", "python3", "-c", code]).stderr;
    assert_contains!(output, "write {{index}}");
    let code = code.replace("{index}", "{{index}}");
    let result = env.ctl(&["run", "--", "python3", "-c", &code]).expect(0);
    assert_eq!(result.stdout, "a\nb\n");
    assert!(
        !result.stderr.contains("Prism substitutes"),
        "{}",
        result.stderr
    );
}

#[test]
#[long]
fn a_command_list_given_as_a_job_file_gets_a_usage_hint() {
    let env = TestEnv::new();
    env.write("lines", "echo {1..2}\n");
    let output = env.ctl(&["run", "lines"]).expect(2).stderr;
    assert_contains!(output, "--map lines -- '{item}'");
    env.write("lines.sh", "echo {1..2}\n");
    let output = env.ctl(&["run", "lines.sh"]).expect(0).stderr;
    assert_contains!(output, "make #!/bin/bash its first line");
}

#[test]
#[long]
fn a_queued_job_names_its_pending_dependency() {
    let server = Server::start();
    let submit = |line: &str| server.ctl(&Vec::from_iter(line.split(' '))).expect(0);
    submit("job submit --name first -- sleep 100");
    submit("job submit --name second -- true");
    submit("job submit --name last --after first,second -- true");
    let output = server.ctl(&["job", "get", "last"]).expect(0);
    let output = output.stdout + &output.stderr;
    assert_contains!(output, "first");
}

#[test]
#[long]
fn a_volume_is_also_mounted_at_a_symlinked_path_in_the_command() {
    TestEnv::new().bash(r#"mkdir -p disk/out; ln -s disk project; cd project
prismctl run --volume out -- "mkdir -p $PWD/out; echo kept > $PWD/out/a"; same "$(cat out/a)" kept"#);
}

#[test]
#[long]
fn a_read_only_volume_inside_a_writable_one_stays_read_only() {
    TestEnv::new().bash(r#"mkdir -p data/raw; echo original > data/raw/a
for order in 'data --volume data/raw:ro' 'data/raw:ro --volume data'; do
    prismctl run --volume $order -- "echo lost | tee data/raw/a $PWD/data/raw/a; echo kept > $PWD/data/out"
    same "$(cat data/raw/a data/out | xargs)" 'original kept'; rm data/out
done"#);
}

#[test]
#[long]
fn warns_that_a_private_umask_does_not_apply_on_the_server() {
    Server::start().place.bash(
        r#"mkdir out
said() { prismctl job submit --volume out -- "$1" 2>&1 | grep -c 'umask 0077' || true; }
umask 022; same "$(said 'date > out/a')" 0
umask 077; same "$(said 'date > out/a')" 1; same "$(said 'umask 77; date > out/a')" 0"#,
    );
}

#[test]
#[long]
fn logs_of_a_failed_task_include_the_reason() {
    Server::start().place.bash(r#"ends 3 prismctl job submit --name cut --array 2 -w --time-limit 2s -- 'echo half; sleep {index}00'
same "$(prismctl job logs cut.1 2>said)" half; grep 'task 1 is FAILED: timeout' said
same "$(prismctl job logs cut.0 2>&1)" half"#);
}

#[test]
#[long]
fn an_error_is_still_reported_after_a_hundred_others() {
    Server::start().place.bash(r#"echo '{job: many, array: 110, retries: 1, backoff: {initial: 1h, max: 1h}, concurrency: 1, command: "cat lock-{index}"}' >many.yaml
prismctl job submit many.yaml
for _ in $(seq 600); do prismctl explain many.109 >said; grep -q 'will retry' said && break; sleep 0.1; done
grep 'lock-109: No such file' said"#);
}

#[test]
#[long]
fn a_cancel_hides_neither_an_earlier_error_nor_a_kill() {
    Server::start().place.bash(
        r#"ends 1 prismctl job submit --name a -w -- python3 -c 1/0
prismctl job retry a --memory 900Gi; prismctl job cancel a
prismctl job results a | grep 'attempt 1 had failed: ZeroDivisionError'
prismctl job submit --name b -- 'trap "" TERM; echo "{\"epoch\": 1}"; sleep 100'
for _ in $(seq 600); do prismctl job logs b | grep epoch && break; sleep 0.1; done
prismctl job cancel b; ends 1 prismctl job wait b
prismctl job results b | grep 'grace.*epoch=1'"#,
    );
}

#[test]
#[long]
fn warns_that_the_home_of_an_unsandboxed_task_is_temporary() {
    TestEnv::new().bash(
        r#"prismctl run --isolation none -- 'mkdir ~/archive; echo saved' 2>said
grep '~/archive is in the task.s temporary home.*--env HOME' said; grep 'are deleted when they finish' said"#,
    );
}

#[test]
#[long]
fn a_glob_passed_to_map_is_rejected() {
    TestEnv::new().bash(r#"echo 'echo ran' | tee a.sh b.sh
same "$(prismctl run --map *.sh -- bash -n {item} 2>said || echo $?)" 2; grep 'one file with a list' said"#);
}

#[test]
#[long]
fn warns_when_items_are_local_files_that_tasks_cannot_see() {
    TestEnv::new().bash(r#"touch a.tmp; echo a.tmp | prismctl run --map - -- rm -f {item} 2>said; grep 'a.tmp are local files' said"#);
}

#[test]
#[long]
fn a_signal_reaches_a_command_whose_reader_pauses() {
    Server::start().place.bash(r#"sb create --name box; mkfifo out; exec 3<>out
prismctl sandbox exec box -- sh -c 'trap "touch ended; exit" TERM; seq 100000; sleep 1; touch begun; sleep 100 & wait' >out 3<&- &
has() { inside "for _ in {1..300}; do test -e $1 && exit; sleep 0.1; done; false"; }
has begun; kill $!; has ended"#);
}

#[test]
fn warns_when_yaml_folds_a_command_into_a_comment() {
    TestEnv::new().bash(r#"printf 'job: a\ncommand: >\n  # say it\n  echo hi\n' >a.yaml; prismctl run a.yaml 2>said; grep 'is a comment' said"#);
}

#[test]
#[long]
fn a_task_of_an_interrupted_run_is_explained() {
    TestEnv::new().bash(
        r#"prismctl run --name e --array 2 --concurrency 1 -- 'sleep {index}00; cat lock' &
for _ in $(seq 600); do prismctl job results e | grep FAILED && break; sleep 0.1; done
kill $!; wait $! || true; prismctl explain e.0 | grep 'lock: No such file'
prismctl explain e | grep 'was interrupted.*lock: No such file'; prismctl explain e.1 | grep 'was interrupted'"#,
    );
}

#[test]
#[long]
fn warns_when_a_command_assumes_it_runs_on_the_host() {
    TestEnv::new().bash(r#"mkdir share
same "$(prismctl run --volume share -- find share -nouser 2>said || echo $?)" 2; grep /etc/passwd:ro said
prismctl run --volume share --volume /etc/passwd:/etc/passwd:ro -- find share -nouser
prismctl run --volume /var/tmp:ro -- 'echo mountpoint /var/tmp' 2>said
grep "the host's is mounted at /work/tmp" said; grep 'every volume is a mount point' said"#);
}

#[test]
#[long]
fn a_run_with_blocked_stdout_still_handles_signals() {
    TestEnv::new().bash(
        r#"mkfifo out; exec 3<>out; mkdir v
prismctl run --volume v -- 'seq 100000; sleep 1; touch v/begun; sleep 900' >out 3<&- &
soon test -e v/begun; kill $!; soon test ! -e /proc/$!"#,
    );
}

#[test]
#[long]
fn dev_shm_is_a_real_directory() {
    TestEnv::new().bash(r#"for disk in 0 8Mi; do same "$(prismctl run --disk $disk -- 'touch /dev/shm/x; find /dev/shm -name x')" /dev/shm/x; done"#);
}

#[test]
fn warns_when_a_sqlite_file_is_mounted_without_its_wal() {
    TestEnv::new().bash("touch a.db a.db-wal; prismctl run --volume a.db -- true 2>said; grep 'mount its directory' said");
}

#[test]
#[long]
fn exponents_are_valid_in_every_yaml_version() {
    TestEnv::new().bash(r#"prismctl run --name a -- echo '{"x": 1e-8}'; prismctl job results a -o yaml | grep 'x: 1.0e-8'"#);
}

#[test]
#[long]
fn items_are_escaped_across_line_continuations() {
    TestEnv::new().bash(r#"echo 'a; echo RAN' >list
for line in 'true && @ f={item} && echo "$f"' 'true > @ {item}; ls' 'bash @ -c @"echo {item}"' 'if true; then@ f={item}; fi; echo "$f"'; do
    prismctl run --name a --map list -- "${line//@/$'\\\n'}"; same "$(prismctl job logs a)" 'a; echo RAN'
done"#);
}

#[test]
#[long]
fn map_in_a_job_file_is_parsed_like_the_flag() {
    Server::start().bash(
        r#"printf 'job: f\nmap: list\ncommand: echo "{item}"\n' >j.yaml
echo >list; same "$(prismctl job submit --allow-empty j.yaml)" ''
printf 'a\nb\0c\0' >list; prismctl job submit -w j.yaml; same "$(prismctl job logs f.0)" $'a\nb'"#,
    );
}

#[test]
#[long]
fn a_utf16_list_is_not_parsed_as_nul_separated() {
    TestEnv::new().bash(r#"printf 'job: f\nmap: list\ncommand: echo "{item}"\n' >j.yaml; printf 'a\0b\0\n\0c\0\n\0' >list
fails NUL prismctl run j.yaml; fails NUL prismctl run --map list -- echo {item}"#);
}
