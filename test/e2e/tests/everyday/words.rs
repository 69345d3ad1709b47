//! Tests that items, scripts and directories mean the same as in a shell, or that the difference is reported.

use prism_e2e::{Server, TestEnv};

use super::submitted;

#[test]
fn an_item_is_data_also_to_a_shell_within_the_line() {
    let place = TestEnv::new();
    let item = r#"R&D's "$2026" `x` \n;"#;
    place.write("list", format!("{item}\n"));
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
    place.ctl(&["run", "--map", "list", "--", &all]).expect(0);
    let printed = place.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, format!("{item}\n").repeat(lines.len()));
}

#[test]
fn an_item_that_is_all_of_an_inner_line_is_a_command() {
    let place = TestEnv::new();
    place.write("list", "echo a | tr a b\n");
    let line = ["run", "--map", "list", "--", "bash -c \"{item}\""];
    place.ctl(&line).expect(0);
    let printed = place.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "b\n");
}

#[test]
fn a_command_is_read_by_the_shell_of_its_first_line() {
    let server = Server::start();
    let text = "job: two\ncommand: |\n  #!/usr/bin/env bash\n  all=(1 2); echo ${all[1]}{index}";
    submitted(&server, text).expect(0);
    assert_eq!(server.ctl(&["job", "logs", "two"]).expect(0).stdout, "20\n");
}

#[test]
fn spellings_of_other_tools_are_named() {
    let place = TestEnv::new();
    place.write("list", "a.csv\n");
    for (line, told) in [
        ("echo {item} ${item%.csv}", "are unset shell variables"),
        ("echo {item} {.}", "{.} is not substituted"),
    ] {
        let flags = ["run", "--timeout", "50s", "--map", "list", "--", line];
        let said = place.ctl(&flags).expect(0).stderr;
        assert!(
            said.contains(told) && said.contains("--time-limit"),
            "{said}"
        );
    }
}

#[test]
fn folders_of_one_name_keep_their_paths() {
    let place = TestEnv::new();
    for folder in ["data", "results/data", "train/images", "test/images"] {
        std::fs::create_dir_all(place.work().join(folder)).expect("a folder");
        place.write(&format!("{folder}/a"), format!("{folder} "));
    }
    let volumes = ["results/data", "train/images", "test/images"].map(|v| ["--volume", v]);
    let command = [
        "--file",
        "data",
        "--",
        "cat data/a results/data/a t*/images/a",
    ];
    let line = [&["run"], &volumes.concat()[..], &command].concat();
    let printed = place.ctl(&line).expect(0).stdout;
    assert_eq!(printed, "data results/data test/images train/images ");
}

#[test]
fn an_object_beside_text_is_said_not_to_count() {
    let server = Server::start();
    let text =
        "job: last\ncommand: |\n  echo '{\"acc\": 0.1}'; echo 'Final: {\"acc\": 0.9} in 3 s'";
    submitted(&server, text).expect(0);
    let said = server.ctl(&["job", "get", "last"]).expect(0).stdout;
    assert!(
        said.contains("its result comes from an earlier line"),
        "{said}"
    );
}

#[test]
fn apostrophes_within_a_name_stay() {
    let place = TestEnv::new();
    place.write("list", "5'UTR_3'UTR.fa\n");
    let line = "f={item}; echo \"$f\" {item}";
    place.ctl(&["run", "--map", "list", "--", line]).expect(0);
    let printed = place.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "5'UTR_3'UTR.fa 5'UTR_3'UTR.fa\n");
}

#[test]
fn what_only_bash_knows_is_named() {
    let place = TestEnv::new();
    place.write("list", "echo '&>'\ntrue &> log\n");
    let said = place.ctl(&["run", "--map", "list", "--", "{item}"]).stderr;
    assert!(said.contains("&> runs the command in the back"), "{said}");
    let said = place.ctl(&["run", "--", "echo '&>' {1..3}"]).stderr;
    assert!(said.contains("{1..3} is not expanded"), "{said}");
}

#[test]
fn files_that_are_sent_one_by_one_keep_their_times() {
    let place = TestEnv::new();
    place.write("source", "");
    place.write("target", "");
    let target = std::fs::File::open(place.work().join("target")).expect("it opens");
    let long_ago = std::time::UNIX_EPOCH + std::time::Duration::from_secs(86_400);
    target.set_modified(long_ago).expect("its time is set");
    let line = "run --file source --file target -- stat -c %Y target";
    let printed = place.ctl(&Vec::from_iter(line.split(' '))).expect(0).stdout;
    assert_eq!(printed, "86400\n");
}

#[test]
fn a_link_that_leaves_its_volume_is_named_with_what_shows_it() {
    let place = TestEnv::new();
    for folder in ["data/day", "store"] {
        std::fs::create_dir_all(place.work().join(folder)).expect("a folder");
    }
    place.write("store/a", "rows\n");
    let link = place.work().join("data/day/a");
    std::os::unix::fs::symlink("../../store/a", link).expect("a link");
    let read = ["--", "cat data/day/a || true"];
    let line = [&["run", "--volume", "data"], &read[..]].concat();
    let said = place.ctl(&line).expect(0).stderr;
    let advice =
        said.split_once("which tasks cannot access: add the target to `volumes`, or use --volume ");
    let more = advice
        .and_then(|(_, rest)| rest.lines().next())
        .expect(&said);
    let line = [&["run", "--volume", "data", "--volume", more], &read[..]].concat();
    let ran = place.ctl(&line).expect(0);
    assert_eq!(ran.stdout, "rows\n");
    assert!(!ran.stderr.contains("is a link"), "{}", ran.stderr);
}

#[test]
fn tasks_have_process_numbers_of_their_own() {
    let place = TestEnv::new();
    let line = ["run", "--array", "20", "--", "echo $$; sh -c 'echo $$'"];
    place.ctl(&line).expect(0);
    let printed = place.ctl(&["job", "logs", "command", "--all"]).expect(0);
    let numbers = std::collections::BTreeSet::from_iter(printed.stdout.lines());
    assert!(numbers.len() >= 20, "{numbers:?}");
}

#[test]
fn a_list_of_commands_within_a_longer_line_is_told_how_to_run() {
    let place = TestEnv::new();
    place.write("list", "echo \"a  b\" | tr a c\n");
    let said = place.ctl(&["run", "--map", "list", "--", "cd /tmp && {item}"]);
    assert!(said.stderr.contains("eval \"{item}\""), "{}", said.stderr);
    let line = "cd /tmp && eval \"{item}\"";
    let said = place.ctl(&["run", "--map", "list", "--", line]).expect(0);
    assert!(
        !said.stderr.contains("as a literal argument"),
        "{}",
        said.stderr
    );
    let printed = place.ctl(&["job", "logs", "command"]).expect(0).stdout;
    assert_eq!(printed, "c  b\n");
}

#[test]
fn a_task_has_a_folder_for_temporary_files_and_is_told_that_it_has_no_user() {
    let line = "test -d \"$TMPDIR\" && echo \"[$USER]\"";
    let ran = TestEnv::new().ctl(&["run", "--", line]).expect(0);
    assert_eq!(ran.stdout, "[]\n");
    assert!(ran.stderr.contains("--env USER"), "{}", ran.stderr);
}

#[test]
fn the_output_of_all_tasks_says_that_some_failed() {
    let place = TestEnv::new();
    place.ctl(&["run", "--array", "2", "--", "echo part; exit {index}"]);
    let all = place.ctl(&["job", "logs", "command", "--all"]).expect(0);
    assert_eq!(all.stdout, "part\npart\n");
    assert!(all.stderr.contains("1 task failed"), "{}", all.stderr);
}

#[test]
fn a_programs_own_index_is_said_to_be_filled_in() {
    let place = TestEnv::new();
    let code = "for index in 'ab': print(f'{index}')";
    let said = place.ctl(&["run", "--", "python3", "-c", code]).stderr;
    assert!(said.contains("write {{index}}"), "{said}");
    let code = code.replace("{index}", "{{index}}");
    let ran = place.ctl(&["run", "--", "python3", "-c", &code]).expect(0);
    assert_eq!(ran.stdout, "a\nb\n");
    assert!(!ran.stderr.contains("Prism substitutes"), "{}", ran.stderr);
}

#[test]
fn commands_in_place_of_a_job_file_are_told_how_to_run() {
    let place = TestEnv::new();
    place.write("lines", "echo {1..2}\n");
    let said = place.ctl(&["run", "lines"]).expect(2).stderr;
    assert!(said.contains("--map lines -- '{item}'"), "{said}");
    place.write("lines.sh", "echo {1..2}\n");
    let said = place.ctl(&["run", "lines.sh"]).expect(0).stderr;
    assert!(said.contains("make #!/bin/bash its first line"), "{said}");
}

#[test]
fn a_job_that_has_not_begun_says_why() {
    let server = Server::start();
    let submit = |line: &str| server.ctl(&Vec::from_iter(line.split(' '))).expect(0);
    submit("job submit --name first -- sleep 100");
    submit("job submit --name second -- true");
    submit("job submit --name last --after first,second -- true");
    let said = server.ctl(&["job", "get", "last"]).expect(0);
    let said = said.stdout + &said.stderr;
    assert!(said.contains("first"), "{said}");
}

#[test]
fn a_volume_is_also_where_the_command_names_it_through_a_link() {
    TestEnv::new().bash(r#"mkdir -p disk/out; ln -s disk project; cd project
prismctl run --volume out -- "mkdir -p $PWD/out; echo kept > $PWD/out/a"; same "$(cat out/a)" kept"#);
}

#[test]
fn a_read_only_volume_within_a_writable_one_stays_so() {
    TestEnv::new().bash(r#"mkdir -p data/raw; echo original > data/raw/a
for order in 'data --volume data/raw:ro' 'data/raw:ro --volume data'; do
    prismctl run --volume $order -- "echo lost | tee data/raw/a $PWD/data/raw/a; echo kept > $PWD/data/out"
    same "$(cat data/raw/a data/out | xargs)" 'original kept'; rm data/out
done"#);
}

#[test]
fn a_private_umask_that_a_server_does_not_have_is_named() {
    Server::start().place.bash(
        r#"mkdir out
said() { prismctl job submit --volume out -- "$1" 2>&1 | grep -c 'umask 0077' || true; }
umask 022; same "$(said 'date > out/a')" 0
umask 077; same "$(said 'date > out/a')" 1; same "$(said 'umask 77; date > out/a')" 0"#,
    );
}

#[test]
fn the_output_of_a_task_that_failed_comes_with_the_reason() {
    Server::start().place.bash(r#"ends 3 prismctl job submit --name cut --array 2 -w --time-limit 2s -- 'echo half; sleep {index}00'
same "$(prismctl job logs cut.1 2>said)" half; grep 'task 1 is FAILED: timeout' said
same "$(prismctl job logs cut.0 2>&1)" half"#);
}

#[test]
fn an_error_is_told_after_a_hundred_others() {
    Server::start().place.bash(r#"echo '{job: many, array: 110, retries: 1, backoff: {initial: 1h, max: 1h}, concurrency: 1, command: "cat lock-{index}"}' >many.yaml
prismctl job submit many.yaml
for _ in $(seq 600); do prismctl explain many.109 >said; grep -q 'will retry' said && break; sleep 0.1; done
grep 'lock-109: No such file' said"#);
}

#[test]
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
fn what_a_plain_task_leaves_in_its_home_is_said_to_go_with_it() {
    TestEnv::new().bash(
        r#"prismctl run --isolation none -- 'mkdir ~/archive; echo saved' 2>said
grep '~/archive is in the task.s temporary home.*--env HOME' said; grep 'are deleted when they finish' said"#,
    );
}

#[test]
fn a_pattern_in_place_of_a_list_runs_nothing() {
    TestEnv::new().bash(r#"echo 'echo ran' | tee a.sh b.sh
same "$(prismctl run --map *.sh -- bash -n {item} 2>said || echo $?)" 2; grep 'one file with a list' said"#);
}

#[test]
fn items_that_are_files_out_of_sight_are_named() {
    TestEnv::new().bash(r#"touch a.tmp; echo a.tmp | prismctl run --map - -- rm -f {item} 2>said; grep 'a.tmp are local files' said"#);
}

#[test]
fn a_signal_reaches_a_command_whose_reader_pauses() {
    Server::start().place.bash(r#"sb create --name box; mkfifo out; exec 3<>out
prismctl sandbox exec box -- sh -c 'trap "touch ended; exit" TERM; seq 100000; sleep 1; touch begun; sleep 100 & wait' >out 3<&- &
has() { inside "for _ in {1..300}; do test -e $1 && exit; sleep 0.1; done; false"; }
has begun; kill $!; has ended"#);
}

#[test]
fn a_command_that_is_folded_into_a_comment_is_named() {
    TestEnv::new().bash(r#"printf 'job: a\ncommand: >\n  # say it\n  echo hi\n' >a.yaml; prismctl run a.yaml 2>said; grep 'is a comment' said"#);
}

#[test]
fn a_task_of_an_interrupted_run_is_explained() {
    TestEnv::new().bash(
        r#"prismctl run --name e --array 2 --concurrency 1 -- 'sleep {index}00; cat lock' &
for _ in $(seq 600); do prismctl job results e | grep FAILED && break; sleep 0.1; done
kill $!; wait $! || true; prismctl explain e.0 | grep 'lock: No such file'
prismctl explain e | grep 'was interrupted.*lock: No such file'; prismctl explain e.1 | grep 'was interrupted'"#,
    );
}

#[test]
fn a_sandbox_is_not_taken_for_the_machine_in_silence() {
    TestEnv::new().bash(r#"mkdir share
same "$(prismctl run --volume share -- find share -nouser 2>said || echo $?)" 2; grep /etc/passwd:ro said
prismctl run --volume share --volume /etc/passwd:/etc/passwd:ro -- find share -nouser
prismctl run --volume /var/tmp:ro -- 'echo mountpoint /var/tmp' 2>said
grep "the host's is mounted at /work/tmp" said; grep 'every volume is a mount point' said"#);
}

#[test]
fn a_run_whose_reader_pauses_heeds_a_signal() {
    TestEnv::new().bash(
        r#"mkfifo out; exec 3<>out; mkdir v
prismctl run --volume v -- 'seq 100000; sleep 1; touch v/begun; sleep 900' >out 3<&- &
soon test -e v/begun; kill $!; soon test ! -e /proc/$!"#,
    );
}

#[test]
fn shared_memory_is_a_folder() {
    TestEnv::new().bash(r#"for disk in 0 8Mi; do same "$(prismctl run --disk $disk -- 'touch /dev/shm/x; find /dev/shm -name x')" /dev/shm/x; done"#);
}

#[test]
fn a_database_without_its_log_is_warned_of() {
    TestEnv::new().bash("touch a.db a.db-wal; prismctl run --volume a.db -- true 2>said; grep 'mount its directory' said");
}

#[test]
fn small_numbers_are_numbers_in_every_yaml() {
    TestEnv::new().bash(r#"prismctl run --name a -- echo '{"x": 1e-8}'; prismctl job results a -o yaml | grep 'x: 1.0e-8'"#);
}

#[test]
fn a_continued_line_reads_as_one() {
    TestEnv::new().bash(r#"echo 'a; echo RAN' >list
for line in 'true && @ f={item} && echo "$f"' 'true > @ {item}; ls' 'bash @ -c @"echo {item}"' 'if true; then@ f={item}; fi; echo "$f"'; do
    prismctl run --name a --map list -- "${line//@/$'\\\n'}"; same "$(prismctl job logs a)" 'a; echo RAN'
done"#);
}

#[test]
fn the_list_of_a_job_file_is_read_as_that_of_the_flag() {
    Server::start().bash(
        r#"printf 'job: f\nmap: list\ncommand: echo "{item}"\n' >j.yaml
echo >list; same "$(prismctl job submit --allow-empty j.yaml)" ''
printf 'a\nb\0c\0' >list; prismctl job submit -w j.yaml; same "$(prismctl job logs f.0)" $'a\nb'"#,
    );
}

#[test]
fn a_list_in_utf16_is_not_taken_for_one_of_letters() {
    TestEnv::new().bash(r#"printf 'job: f\nmap: list\ncommand: echo "{item}"\n' >j.yaml; printf 'a\0b\0\n\0c\0\n\0' >list
fails NUL prismctl run j.yaml; fails NUL prismctl run --map list -- echo {item}"#);
}
