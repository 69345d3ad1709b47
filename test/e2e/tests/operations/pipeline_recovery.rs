//! Tests which tasks a run repeats when outputs are lost, and which tokens can cancel it.

use prism_test_kit::long;

use super::run;

/// The stage `gate` holds `read` back until `open_gate`, so that a test can lose outputs first.
const GATED: &str = r#"first
pipeline() {
    printf '%s\n' 'pipeline: p' 'resources: {cpu: 50m, memory: 32Mi}' 'retries: 0' 'stages:' "  - $1" \
        '  - {job: gate, command: sleep 600}' "  - {job: read, after: ['any:gate'], $2}" > p.yaml
}
of() { on s1 pipeline get p -o json | field "next(it.$2 for it in stages if it.name == '$1')"; }
produce() { on s1 pipeline submit p.yaml; soon says COMPLETED of write status; soon says RUNNING of gate status; }
lose() { rm s1/data/worker/kept/*/files/"$(echo "$1" | sha256sum | cut -d' ' -f1)"; }
open_gate() { on s1 job cancel "$(of gate job)"; soon says COMPLETED of read status; }
"#;

const SWEEP: &str = r#"echo 'echo $1 > out; echo "{\"acc\": $1}"' > write.sh
pipeline '{sweep: write, files: [write.sh], command: [sh, write.sh, "{x}"], space: {x: [1, 2]}, objective: {maximize: acc}, outputs: [out]}' \
    'inputs: [{sweep: write, best: true, at: /in}], command: grep 2 /in/out'
produce; before=$(of write job)
"#;

#[test]
fn a_sweep_is_not_repeated_for_the_outputs_of_a_losing_trial() {
    let script = r#"lose 1; open_gate; same "$(of write job)" "$before""#;
    run(&[GATED, SWEEP, script].concat());
}

#[test]
fn a_sweep_repeats_its_best_trial_if_those_outputs_are_lost() {
    let script = r#"lose 2; open_gate; says 'outputs of 1 task are gone' of write reason"#;
    run(&[GATED, SWEEP, script].concat());
}

#[test]
fn a_stage_without_the_cache_repeats_only_its_lost_tasks() {
    let script = r#"printf '%s\n' a b > lines; echo 'echo $1 > out' > write.sh
pipeline '{job: write, cache: false, files: [write.sh], command: [sh, write.sh, "{item}"], map: lines, outputs: [out]}' \
    'inputs: [{job: write, at: /in}], command: cat /in/0/out /in/1/out'
produce; lose b; open_gate
same "$(of write reason)" 'the outputs of 1 task are gone; 1 of 2 tasks reused'"#;
    run(&[GATED, script].concat());
}

#[test]
fn cancelling_a_run_needs_the_scope_that_cancels_its_sweep_as_a_job() {
    let script = r#"first
echo '{pipeline: p, stages: [{sweep: s, command: "sleep {x}", space: {x: [600]}, resources: {cpu: 50m, memory: 32Mi}}]}' > p.yaml
give only-sweeps --resource sweeps; give only-jobs --resource jobs
status() { on s1 pipeline get p -o json | field stages.0.status; }
on s1 pipeline submit p.yaml; soon says RUNNING status
fails jobs as only-sweeps pipeline cancel p; same "$(status)" RUNNING
as only-jobs job cancel s; soon says CANCELLED status
on s1 pipeline submit p.yaml; soon says RUNNING status
as only-jobs pipeline cancel p; soon says CANCELLED status"#;
    run(&[include_str!("teams.sh"), script].concat());
}

#[test]
#[long]
fn a_stage_never_combines_new_outputs_with_results_of_the_lost_ones() {
    let script = r#"for random in '' '; od -An -N8 -tx8 /dev/urandom > id'; do
    pipeline "{job: write, command: 'echo lost > out; touch id$random', outputs: [out, id]}" \
        'inputs: [{job: write}, {job: fit}], command: cmp write/id fit/model'
    echo '  - {job: fit, inputs: [{job: write}], command: cp write/id model, outputs: [model]}' >> p.yaml
    produce; soon says COMPLETED of fit status; lose lost; open_gate
    [ -n "$random" ] || same "$(of fit status)" CACHED
done
same "$(of fit reason)" 'input /work/write changed'"#;
    run(&[GATED, script].concat());
}
