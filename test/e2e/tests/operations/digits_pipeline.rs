//! Tests the example `digits-pipeline` on a server and a worker, without a bucket or a volume.

use prism_e2e::is_long;

use super::run;

/// The constraints make the data cross to the server, and the best weights cross back.
const ON_TWO_NODES: &str = r#"is_over() { on s1 pipeline get digits -o json | field status | grep -vx RUNNING; }
states() { on s1 pipeline get digits -o json | field '" ".join(stage.status for stage in stages)'; }
nodes() { on s1 job results "$1" -o ndjson | grep -o '"node": *"[^"]*"' | cut -d'"' -f4 | sort -u; }
report() { rm -rf out; on s1 job files evaluate -d out > /dev/null; field "$1" < out/report.json; }
pin() { sed -i "/^  - [a-z]*: $1\$/a\\    constraints: {node.name: $2}" pipeline.yaml; }
first; worker s1 w1
prismctl example digits-pipeline; mv digits-pipeline/* .
pin prepare w1; pin train s1; pin evaluate w1

on s1 pipeline submit pipeline.yaml; on s1 pipeline wait digits
same "$(states)" 'COMPLETED COMPLETED COMPLETED'
same "$(nodes prepare) $(nodes train) $(nodes evaluate)" 'w1 s1 w1'
same "$(report 'accuracy > 0.9')" true

sed -i 's/"missed"/"errors"/' evaluate.py
on s1 pipeline submit pipeline.yaml; on s1 pipeline wait digits
same "$(states)" 'CACHED CACHED COMPLETED'
says 'evaluate.py' on s1 pipeline get digits
same "$(on s1 job ls -o ndjson | wc -l)" 4
same "$(report 'len(vars(errors)) > 0')" true
"#;

/// The killed worker has a running trial, and the only copies of the data and of five trials'
/// weights. The trial waits in a `sleep` until the test kills that.
const WITH_A_KILLED_WORKER: &str = r#"sed -i /constraints/d pipeline.yaml
sed -i 's/Random(1797)/Random(1)/' prepare.py
cat >> train.py << END
if (params["lr"], params["epochs"]) == (0.001, 6):
    import subprocess
    subprocess.run(["sleep", "600.$$"])
END
on s1 node cordon s1; on s1 pipeline submit pipeline.yaml
five_completed() { [ "$(on s1 pipeline get digits -o json | field stages.1.counts.completed)" = 5 ]; }
soon five_completed; soon find-pids -x "sleep 600.$$"
crash w1; on s1 node uncordon s1; offline s1 w1

release() { if held=$(find-pids -x "sleep 600.$$"); then kill $held; fi; is_over; }
soon release || soon release
same "$(states)" 'COMPLETED COMPLETED COMPLETED'
same "$(nodes prepare) $(nodes evaluate)" 's1 s1'
same "$(report 'accuracy > 0.9')" true
"#;

#[test]
fn the_example_runs_on_two_nodes_and_repeats_only_edited_or_lost_work() {
    match is_long() {
        true => run(&["short_timeouts\n", ON_TWO_NODES, WITH_A_KILLED_WORKER].concat()),
        false => run(ON_TWO_NODES),
    }
}
