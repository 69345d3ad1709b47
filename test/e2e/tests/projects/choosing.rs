//! Tests sweeps in a project: resuming the example, choosing the best point across seeds, the HTML
//! report, and reusing beams (trials) when a sweep changes.

use prism_test_kit::{long, needs};

use super::bash;

#[test]
#[long]
#[needs(jq, python_venv, scikit_learn)]
fn the_example_resumes_after_a_kill_and_matches_a_manual_run() {
    bash(
        r#"prismctl example turbine; cd turbine
ln -s /opt/prism-test/venv .venv
[ -e .venv ] || { rm .venv; python3 -m venv .venv; .venv/bin/pip install -q -r requirements.txt; }
.venv/bin/python simulate.py
prismctl run sweep.yaml &
some() { prismctl job get turbine -o json | jq -e '.counts.completed > 1'; }
soon some || soon some; kill -9 $!; wait
prismctl run sweep.yaml -o json > ../sweep.json
same "$(prismctl job ls -o json | jq -c '[.items[].counts.completed]')" '[18]'
read -r lr depth seed < <(jq -r '.best.point | "\(.lr) \(.depth) \(.seed)"' ../sweep.json)
PRISM_SEED=$seed OMP_NUM_THREADS=1 .venv/bin/python train.py --lr $lr --depth $depth
prismctl sweep files turbine --best -d best
cmp out/curve.png best/out/curve.png; cmp prism-outputs/*/out/model.pkl best/out/model.pkl
prismctl sweep report turbine ../report.html
same "$(grep -o data:image/png ../report.html | wc -l)" 18"#,
    );
}

#[test]
#[long]
fn the_best_point_has_the_best_mean_and_not_the_luckiest_seed() {
    bash(
        r#"echo 'case $1$PRISM_SEED in lucky0) v=9;; lucky*) v=0;; *) v=$((3 + PRISM_SEED));; esac; echo $1 > who; echo "{\"v\": $v, \"note\": \"<script>\"}"' > a.sh
echo '{sweep: s, project: ., command: "sh a.sh {way}", space: {way: [lucky, steady]}, repeat: 3, objective: {maximize: v}, outputs: [who]}' > s.yaml
prismctl run s.yaml
same "$(cat prism-outputs/*/who)" steady
prismctl sweep compare s s | grep -F '4 +/-1'
prismctl sweep ls | grep way=steady
prismctl sweep get s -o csv | tee /dev/stderr | sed -n 2p | grep -E 'steady,.*4(.0)?,1(.0)?,'
prismctl sweep report s r.html; grep -q 'v by way</figcaption><prism-chart' r.html; ends 1 grep '<script>' r.html"#,
    );
}

#[test]
fn extending_a_sweep_with_a_virtualenv_reuses_its_trials() {
    bash(
        r#"/usr/bin/python3 -m venv --without-pip venv
it() { echo "{sweep: it, project: ., command: venv/bin/python -V, space: {x: $1}}" > it.yaml; prismctl run it.yaml 2>&1; }
it [1,2]; it [1,2,3] | grep '2 beams kept'"#,
    );
}

#[test]
#[long]
fn changing_the_aggregate_or_adding_job_files_keeps_the_beams() {
    bash(
        r#"echo 'echo "{\"v\": $1}" | tee a' > beam.sh; echo false > sum.sh
echo '{sweep: it, project: ., command: "sh beam.sh {x}", space: {x: [1]}, objective: {maximize: v}, outputs: [a], aggregate: {script: sum.sh}}' > it.yaml
sed 's/, aggregate.*/}/' it.yaml > first.yaml; prismctl run first.yaml
fails '1 beam kept' prismctl run it.yaml; echo 'echo sum > a' > sum.sh
prismctl run it.yaml 2>&1 | grep '1 beam kept'; same "$(cat prism-outputs/*.aggregate/a)" sum
sed 's/\[1]/[2]/' it.yaml > more.yaml; echo mine > notes; fails 'newest file is notes' prismctl sweep extend it more.yaml
echo notes > .prismignore; prismctl sweep extend it more.yaml"#,
    );
}
