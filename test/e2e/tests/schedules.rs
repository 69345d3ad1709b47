//! Tests scheduled jobs against the real clock.

use prism_test_kit::{every_test, long};

use crate::workloads::on_one_node;

every_test!(also_with_remote_cli);

#[test]
#[long]
fn a_schedule_runs_its_job_when_it_is_due() {
    on_one_node(
        r#"mkdir -m 777 data
echo "{job: tick, command: touch /data/ran, volumes: ['data:/data'], schedule: {cron: '* * * * *', time_zone: Europe/Berlin}}" > tick.yaml
prismctl job submit tick.yaml; soon test -e data/ran
prismctl schedule rm tick; ends 1 prismctl schedule get tick"#,
    );
}

#[test]
fn a_manual_run_uses_the_files_uploaded_with_the_schedule() {
    on_one_node(
        r#"mkdir -m 777 data; echo hello > input
echo "{job: leap, command: cp input /data, files: [input], volumes: ['data:/data'], schedule: {cron: '0 3 29 2 *'}}" > leap.yaml
prismctl job submit leap.yaml; rm input; says '^leap ' prismctl schedule ls
prismctl schedule run leap; soon grep hello data/input; prismctl schedule rm leap"#,
    );
}
