//! Tests the settings of the node score, and what `node info` shows of it.

use prism_e2e::TestEnv;

use crate::workloads::script;

#[test]
fn node_info_counts_handled_tasks() {
    TestEnv::new().bash(&script(
        r#"first --pressure-threshold=1; healthy s1 s1
submit s1 --array 3 --wait -- true
says '^tasks handled +3 ' on s1 node info s1; says '^reliability +1.00' on s1 node info s1
same "$(on s1 node info s1 -o json | field tasks_handled)" 3"#,
    ));
}

#[test]
fn a_mistyped_command_does_not_lower_a_nodes_reliability() {
    TestEnv::new().bash(&script(
        r#"first --pressure-threshold=1; healthy s1 s1
if submit s1 --wait -- /no/such/program; then false; fi
says '^tasks handled +[1-9]' on s1 node info s1; says '^reliability +1.00' on s1 node info s1"#,
    ));
}

#[test]
fn the_pack_weight_decides_whether_jobs_share_a_node() {
    for (pack, expected) in [(100, "0 2"), (-100, "1 1")] {
        TestEnv::new().bash(&script(&format!(
            r#"export PRISM_PRESSURE_THRESHOLD=1
first --score-weights pack={pack},load=0,rtt=0,queue=0; healthy s1 s1; worker s1 w1
for name in one two; do
    on s1 job submit --name $name --cpu 200m --memory 32Mi -- sleep 600; soon says RUNNING on s1 job get $name
done
tasks() {{ on s1 node info $1 -o json | field tasks; }}
same "$({{ tasks s1; tasks w1; }} | sort | xargs)" '{expected}'
for name in one two; do on s1 job cancel $name; done"#
        )));
    }
}
