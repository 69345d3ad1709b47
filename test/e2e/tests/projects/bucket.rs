//! Tests inputs, snapshots and credential renewal against a mock S3 server on loopback.

use prism_test_kit::long;

const SETUP: &str = include_str!("bucket.sh");

fn bash(script: &str) {
    let env = prism_e2e::TestEnv::new();
    env.write("../home/bucket.py", include_str!("bucket.py"));
    env.bash(&[include_str!("words.sh"), SETUP, script].concat());
}

#[test]
fn a_job_reads_only_the_inputs_of_its_namespace() {
    bash(
        r#"own=$objects/inputs/default; mkdir -p $own/set/deep
echo 1 > $own/a; echo 2 > "$own/set/b c"; echo 3 > $own/set/deep/d; echo 4 > $objects/inputs/lab/private
server
same "$(job 'inputs: [a, {key: set/, at: /data}]' 'command: cat a /data/b* /data/deep/d && ! touch a 2> /dev/null' | xargs)" '1 2 3'
fails inputs/default/private job 'inputs: [private]' 'retries: 0' 'command: ls'
fails 'not a valid key' job 'inputs: [../lab/private]' 'command: ls'"#,
    );
}

#[test]
fn a_stage_is_cached_until_its_object_changes() {
    bash(
        r#"own=$objects/inputs/default; mkdir $own/set; echo 1 | tee $own/a $own/set/b; server
printf '%s\n' 'pipeline: p' 'stages: [{job: it, inputs: [a, set/], command: cat a set/b}]' > p.yaml
why() { prismctl pipeline submit p.yaml >&2; prismctl pipeline wait p >&2; prismctl pipeline get p -o json | field stages.0.reason; }
same "$(why) / $(why)" 'first run / cached'
echo 2 > $own/a; same "$(why)" 'input /work/a changed'
echo 2 > $own/set/b; same "$(why)" 'input /work/set changed'"#,
    );
}

#[test]
fn a_stage_reads_the_outputs_of_a_removed_node_from_the_bucket() {
    bash(
        r#"server; worker far; far=$!
printf '%s\n' 'pipeline: p' 'resources: {cpu: 50m, memory: 32Mi}' 'stages:' \
    '  - {job: write, constraints: {node.name: far}, command: echo kept > out, outputs: [out]}' \
    '  - {job: gate, constraints: {node.name: first}, command: sleep 600}' \
    '  - {job: read, after: ["any:gate"], inputs: [{job: write, at: /in}], command: grep kept /in/out}' > p.yaml
of() { prismctl pipeline get p -o json | field "next(it.$2 for it in stages if it.name == '$1')"; }
is() { same "$(of "$1" status)" "$2"; }
prismctl pipeline submit p.yaml; soon is write COMPLETED; soon is gate RUNNING; before=$(of write job)
kill $far; wait $far; soon prismctl node rm far
prismctl job cancel gate; soon is read COMPLETED
same "$(of write job)" "$before""#,
    );
}

#[test]
fn rejected_credentials_are_renewed_from_the_endpoint() {
    bash(
        r#"server --bucket-credentials-url=$url/latest/meta-data/iam/security-credentials/
for key in one two; do
    echo $key | tee ~/access-key > $objects/inputs/default/a
    same "$(job 'inputs: [a]' 'command: cat a')" $key
done"#,
    );
}

#[test]
#[long]
fn a_snapshot_outlives_its_node() {
    bash(
        r#"server; worker far; far=$!; prismctl node cordon first
prismctl sandbox create --name box; prismctl sandbox exec box -- sh -c 'echo kept > /root/a'
prismctl sandbox snapshot box --name base; prismctl sandbox rm box
kill -9 $far; soon prismctl node rm far; prismctl node uncordon first
prismctl sandbox create --snapshot base --name twin
same "$(prismctl sandbox exec twin -- cat /root/a)" kept
same "$(prismctl sandbox snapshot --ls | grep -cw base)" 1
prismctl sandbox snapshot rm base; same "$(find $objects/snapshots -type f)" ''"#,
    );
}

const OUTAGE: &str = include_str!("bucket-outage.sh");

#[test]
#[long]
fn an_input_outlasts_an_outage() {
    bash(&format!(
        "{OUTAGE}{}",
        r#"echo 1 > $objects/inputs/default/a; server
outlasts job 'inputs: [a]' 'retries: 0' 'command: grep 1 a'
grep 'inputs of job .*waiting for the bucket' ~/first.log"#
    ));
}

#[test]
#[long]
fn a_snapshot_download_outlasts_an_outage() {
    bash(&format!(
        "{OUTAGE}{}",
        r#"server; worker far; far=$!; prismctl node cordon first
prismctl sandbox create --name box; prismctl sandbox snapshot box --name base; prismctl sandbox rm box
kill -9 $far; soon prismctl node rm far; prismctl node uncordon first; prismctl sandbox snapshot --ls
outlasts prismctl sandbox create --snapshot base --name twin
prismctl sandbox exec twin -- true"#
    ));
}

#[test]
fn an_input_that_is_newer_than_its_job_causes_a_warning() {
    bash(
        r#"own=$objects/inputs/default; mkdir $own/set; echo 1 | tee $own/set/{a,b}; server
warnings() { job 'inputs: [set/]' 'array: 2' 'command: ls' >&2; prismctl job get it | grep -c -m1 'input set/ changed' || :; }
same "$(warnings)" 0
touch -d '1 hour' $own/set/a; same "$(warnings)" 1"#,
    );
}

#[test]
fn a_failed_snapshot_upload_causes_a_warning() {
    bash(
        r#"server; prismctl sandbox create --name box; touch ~/read-only
prismctl sandbox snapshot box 2> said; grep 'warning: .*only on its node' said"#,
    );
}

const REPOSITORY: &str = include_str!("bucket-repository.sh");

#[test]
fn a_backup_uses_the_nodes_credentials_and_fails_at_once_if_refused() {
    bash(&format!(
        "{REPOSITORY}{}",
        r#"prismctl volume backup notes; touch ~/read-only
fails 403 prismctl volume backup notes
fails 403 add $url/bucket/other"#
    ));
}

#[test]
#[long]
fn a_backup_outlasts_an_outage_but_does_not_block_a_move() {
    bash(&format!(
        "{REPOSITORY}{}",
        r#"has_failed() { [ "$(wc -l < ~/failed-uploads)" -ge $1 ]; }
touch ~/outage; prismctl volume backup notes & backup=$!
soon has_failed 7; rm ~/outage; wait $backup

worker far; date > new; tar -c new | prismctl volume import notes -
rm ~/failed-uploads; touch ~/outage; fails 'stopped for the move' prismctl volume backup notes & backup=$!
soon has_failed 1; prismctl volume move notes --to far; wait $backup"#
    ));
}

#[test]
#[long]
fn a_backup_outlasts_an_outage_during_the_leaders_first_listing() {
    bash(&format!(
        "{REPOSITORY}{}",
        r#"is_waiting() { prismctl volume operations > operations; grep -q 'waiting for the bucket' operations; }
touch ~/listing-outage; prismctl volume backup notes & backup=$!
soon is_waiting; rm ~/listing-outage; wait $backup"#
    ));
}
