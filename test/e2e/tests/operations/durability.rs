//! Tests that a command fails or warns when its data is at risk.

use prism_test_kit::{long, needs};

use super::run;

#[test]
fn work_is_refused_until_its_files_reach_another_server() {
    run(r#"first; servers s1 s2; healthy s1 s2
mkdir app; echo only-copy > app/a
printf '%s\n' 'workload: web' 'project: .' 'python: none' 'command: sleep 600' > app/web.yaml
printf '%s\n' 'job: nightly' 'project: .' 'python: none' 'command: cat a' 'schedule: {cron: "0 3 * * *"}' > app/nightly.yaml
contents=s2/data/worker/contents; rm -rf $contents; touch $contents
refused() { fails 'server s2 could not store' "$@"; }
refused submit s1 --name once --project app --python none -- cat a & job=$!
refused on s1 workload apply app/web.yaml & workload=$!
refused on s1 job submit app/nightly.yaml; wait $job; wait $workload
lacks once on s1 job ls; lacks web on s1 workload ls; lacks nightly on s1 schedule ls
rm $contents; submit s1 --project app --python none --queue --gpu 60 -- cat a
grep -rq only-copy $contents"#);
}

#[test]
fn a_quorum_accepts_uploads_without_a_warning() {
    run(
        r#"first; servers s1 s2 s3; healthy s1 s2; healthy s1 s3; crash s3
mkdir app; echo only-copy > app/a
submit s1 --project app --python none --queue --gpu 60 -- cat a 2> said
lacks 'uploaded files' cat said; grep -rq only-copy s2/data/worker/contents"#,
    );
}

#[test]
#[long]
#[needs(etcd)]
fn the_last_server_on_etcd_accepts_uploads_with_a_warning() {
    let etcd = super::Etcd::start(&[]);
    run(&format!(
        r#"store=(--store=etcd --etcd-endpoints={})
export PRISM_NODE_LEASE=8s PRISM_TIMEOUT=30s; first; servers s1 s2; healthy s1 s2; crash s2
mkdir app; echo only-copy > app/a
submit s1 --project app --python none --queue --gpu 60 -- cat a 2> said
says 'warning: .*1 of 2 servers' cat said
serve s2; soon grep -rq only-copy s2/data/worker/contents"#,
        etcd.url
    ));
}

#[test]
#[long]
fn a_submission_waits_for_a_slow_copy() {
    run(r#"first; servers s1 s2; healthy s1 s2
mkdir app; echo only-copy > app/a; submit s1 --project app --python none --queue --gpu 60 -- cat a
exec 9< "$(echo s2/data/worker/contents/default/trees/*)"; flock 9
PRISM_TIMEOUT=30s submit s1 --name slow --project app --python none --queue --gpu 60 -- cat a 2> said & job=$!
soon grep -q 'waiting for the other servers' said; lacks slow on s1 job ls
flock -u 9; wait $job; says slow on s1 job ls"#);
}

#[test]
fn backup_and_restore_name_the_data_that_they_omit() {
    run(r#"first; on s1 backup empty 2> said; lacks warning cat said
echo value | on s1 secret set key; on s1 volume create data --size 1Mi
on s1 backup used 2> said; says 'warning: .*volumes.*worker/keys' cat said
serve new --bootstrap; on new restore used 2> said; says 'warning: .*volumes.*worker/keys' cat said"#);
}
