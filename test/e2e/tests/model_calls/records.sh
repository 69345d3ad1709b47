# One function for each test of model_records.rs. It needs cases.sh.
hub=s1/data/worker/model-calls
has_served() { same "$(wc -l < served)" "$1"; }
is_empty() { [ -d "$1" ] && same "$(ls "$1")" ''; }

refused_task() {
    start_server
    ends 1 prismctl run --name it "${mock[@]}" --max-model-tokens 1 --file ask.py -- \
        'python3 ask.py; python3 ask.py 2> /dev/null; false' &> said
    says 'a model call was refused' cat said
    same "$(used model_calls)" 1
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
    same "$(prismctl sweep get it -o json | field best.result.model_tokens) $(used model_calls)" '90 3'
    soon is_empty $hub/unrecorded
    crash s1; serve s1; healthy s1 s1
    same "$(used model_calls)" 3
}
