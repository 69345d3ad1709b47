# One function for each test of model_records.rs. It needs cases.sh.
hub=s1/data/worker/model-calls
has_served() { same "$(wc -l < served)" "$1"; }
is_empty() { [ -d "$1" ] && same "$(ls "$1")" ''; }

refused_task() {
    start_server
    ends 1 prismctl run --name it "${mock[@]}" --max-model-tokens 1 --file ask.py -- \
        'python3 ask.py; python3 ask.py 2> /dev/null; false' &> said
    says 'a model call was refused' cat said
    has_counted 1
    prismctl job rm it; soon is_empty $hub/journals
}

beam_outlives_daemon() {
    start_server
    echo 'python3 ask.py $1; until [ -e /outside/go ]; do sleep 0.1; done; python3 ask.py; touch /outside/done' > beam.sh
    echo "{sweep: it, command: 'sh beam.sh {calls}', files: [beam.sh, ask.py], python: none, space: {calls: [2]},
        objective: {minimize: model_tokens}, model_apis: ['${mock[1]}'],
        volumes: [{name: shared, at: /outside}], resources: {cpu: 100m, memory: 64Mi}}" > it.yaml
    prismctl sweep run it.yaml --detach; soon has_served 2
    crash s1; touch outside/go; soon test -e outside/done
    serve s1; prismctl sweep wait it
    same "$(prismctl sweep get it -o json | field best.result.model_tokens)" 90; has_counted 3
    soon is_empty $hub/unrecorded
    crash s1; serve s1; healthy s1 s1
    has_counted 3
}

higher_budget() {
    # Each call uses 30 tokens, so the first run completes two of four tasks.
    local common="command: 'python3 ask.py | grep -x 200 > /dev/null && echo 1', files: [ask.py], python: none, model_apis: ['${mock[1]}'], concurrency: 1"
    seq 4 > lines
    echo "{job: it, map: lines, $common}" > job.yaml
    echo "{sweep: them, space: {n: [1, 2, 3, 4]}, $common}" > sweep.yaml
    for file in job.yaml sweep.yaml; do
        : > served
        ends 3 prismctl run "$file" --max-model-tokens 60
        has_served 2
        prismctl run "$file" --max-model-tokens 120
        has_served 4
    done
}

deploy_after_override() {
    start_server
    mkdir web; echo 'worker: sleep 600' > web/Procfile; touch web/main.py
    prismctl deploy web --image host --build-network none "${mock[@]:0:2}" --max-model-usd 1
    prismctl model budget web --max-model-usd 50
    prismctl deploy web --no-build --max-model-usd 1
    same "$(prismctl model budget web -o json | field 'int(usd)')" 1
}

apply_after_override() {
    start_server
    echo "{workload: it, command: sleep 600, model_apis: ['${mock[1]}'], model_budget: {usd: 1}}" > it.yaml
    prismctl workload apply it.yaml
    prismctl model budget it --max-model-usd 50
    prismctl workload apply it.yaml 2> said
    says 'does not apply' cat said
}
