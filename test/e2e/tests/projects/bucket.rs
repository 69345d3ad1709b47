//! Tests inputs, snapshots and credential renewal against a mock S3 server on loopback.

use prism_test_kit::long;

const SETUP: &str = r#"objects=~/bucket/team; mkdir -p $objects/inputs/{default,lab}; echo one > ~/access-key
(cd && exec /usr/bin/python3 bucket.py) & soon test -s ~/bucket-url; url=$(< ~/bucket-url)
export PRISM_BUCKET=$url/bucket/team PRISM_BUCKET_CREDENTIALS_URL=$url/credentials AWS_CONTAINER_AUTHORIZATION_TOKEN=pod
"#;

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
