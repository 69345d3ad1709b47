//! Tests that a job reads other jobs' outputs.

use super::bash;

#[test]
fn outputs_reach_another_node_whole_or_not_at_all() {
    bash(
        r#"server; worker far
submit() { local name=$1; printf '%s\n' "$@" > spec.yaml; prismctl "${name%%:*}" "$verb" spec.yaml "${flags[@]}"; }
on() { echo "constraints: {node.name: $1}"; }
verb=submit flags=()
submit 'job: prep' "$(on far)" 'array: 11' 'outputs: [n, "big*"]' 'command: echo {index} > n; [ {index} != 1 ] || seq 700000 > big'
submit 'job: lazy' "$(on far)" 'outputs: [a, b]' 'command: touch a'
verb=run flags=(-d)
submit 'sweep: tune' "$(on far)" 'space: {x: [1, 3, 2]}' 'objective: {maximize: x}' 'outputs: [model]' 'command: |' "  echo {x} > model; printf '{\"x\": %s}\\n' {x}"
reader=("$(on first)" 'retries: 0')
inputs='inputs: [{job: prep}, {sweep: tune, best: true, at: /best}]'
same "$(job "${reader[@]}" "$inputs" 'command: cat prep/0/n prep/2/n prep/10/n /best/model && seq 700000 | cmp - prep/1/big && ! touch /best/model 2> /dev/null' | xargs)" '0 2 10 3'
prismctl job get it | grep 'beam 1 of tune'
fails 'did not write b' job "${reader[@]}" 'inputs: [{job: lazy}]' 'command: ls'
fails 'no job or sweep' job 'inputs: [{job: typo}]' 'command: ls'
kill -9 $!; prismctl node rm far --accept-data-loss
fails 'outputs of prep' job "${reader[@]}" "$inputs" 'command: ls'"#,
    );
}
