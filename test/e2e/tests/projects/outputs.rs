//! Tests task output files.

use prism_test_kit::long;

use super::bash;

#[test]
fn outputs_are_deduplicated_and_support_ranges_after_a_restart() {
    bash(
        r#"server
job 'array: 3' 'outputs: [out, "{index}.txt"]' 'command: mkdir out; seq 100000 > out/same; echo {index} > {index}.txt'
kill -9 $!; wait; server
prismctl job files it -d got
same "$(cat got/*/*.txt | xargs)" '0 1 2'; seq 100000 | cmp - got/2/out/same
same "$(find $XDG_DATA_HOME -size 588895c -printf '%i\n' | sort -u | wc -l)" 1
api=$(grep -o 'http://127[0-9.:]*' ~/first.log | tail -1); token=$(prismctl token create reader --role viewer)
same "$(http-request -f -H 'Range: bytes=2-5' -H "Authorization: Bearer $token" "$api/api/v1/jobs/it/file?task=1&path=out/same" | xargs)" '2 3'"#,
    );
}

#[test]
#[long]
fn outputs_of_a_failed_task_are_kept_with_on_failure() {
    bash(
        r#"ends 1 job 'outputs: [a]' 'command: echo 1 > a; false'
fails on_failure prismctl job files it
ends 1 job 'outputs: {paths: [a], on_failure: true}' 'command: echo 2 > a; false'
prismctl job files it -d got; same "$(cat got/a)" 2"#,
    );
}

#[test]
#[long]
fn a_link_out_of_the_sandbox_is_skipped() {
    bash(
        r#"echo of-the-host > ~/mine
job 'outputs: [a, b]' "command: ln -s $HOME/mine a; touch b" 2> said; grep 'a link to' said
job 'outputs: [a/mine, b]' "command: ln -s $HOME a; touch b" 2> said; grep 'a link to' said
job 'outputs: [a, b]' 'command: ln -s ../etc/passwd a; touch b' 2> said; grep skipped said
job 'outputs: [a, b]' 'command: ln -s pruned a; touch b' 2> said; grep 'a link to "pruned"' said
fails outputs job 'outputs: [../a]' 'command: ls'
ends 1 grep -rs of-the-host . $XDG_STATE_HOME/prism/cache"#,
    );
}

#[test]
#[long]
fn outputs_in_a_bucket_survive_the_loss_of_their_node() {
    bash(
        r#"registry; export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b PRISM_BUCKET=http://$at/bucket/team
server; worker far; prismctl node cordon first
job 'outputs: [a]' 'command: seq 2000000 > a'
echo '{job: bad, outputs: {paths: [a], on_failure: true}, command: "touch a; false"}' > bad.yaml; ends 1 prismctl run bad.yaml
kill -9 $!; prismctl node rm far; prismctl job files bad
prismctl job files it -d got; seq 2000000 | cmp - got/a"#,
    );
}

#[test]
#[long]
fn output_dirs_exist_without_files_from_manual_runs() {
    bash(
        r#"mkdir -p out/{plots,step-5} models; touch out/{plots,step-5}/old models/a.pt last.ckpt; echo models > .gitignore
same "$(job 'project: .' 'outputs: [out, "models/*.pt", last.ckpt]' 'command: find out models; touch out/a' 2> ~/said | xargs)" 'out out/plots models'
grep 'last.ckpt matches `outputs`' ~/said
prismctl job files it -d kept/best; touch kept/mine kept/best/old
prismctl job files it -d kept/best 2>&1 | grep kept/best/old
same "$(job 'project: .' 'command: ls kept')" mine"#,
    );
}

#[test]
fn a_project_dir_moved_into_outputs_is_saved_or_reported() {
    bash(
        r#"mkdir data; touch data/a
job 'project: .' 'outputs: [out]' 'command: mkdir out; mv data out; touch out/log' 2> ~/said
test -e prism-outputs/*/out/data/a || grep 'out/data.*not saved' ~/said"#,
    );
}
