# One function for each test of a2a.rs. The clients get the agent's URL and tokens in variables.
python_client() { /opt/prism-test/a2a/python/bin/python -B python_client.py "$1"; }
javascript_client() {
    ln -s /opt/prism-test/a2a/node/node_modules .
    /opt/prism-test/node/bin/node javascript_client.mjs "$1"
}

deploy_desk() {
    echo '{agent: desk, type: {a2a: true, description: Answers questions}, command: [python3, desk.py], files: [desk.py],
        python: none, volumes: [{name: shared, at: /outside}], resources: {cpu: 50m, memory: 128Mi}}' > desk.yaml
    agent deploy desk.yaml
    AGENT_URL=$(context api)/a2a/default/desk
    ADA_TOKEN=$(agent token desk --for caller --as ada --approve)
    BOB_TOKEN=$(agent token desk --for caller --as bob)
    export AGENT_URL ADA_TOKEN BOB_TOKEN
}

plain_http() {
    start_server; deploy_desk
    python3 -B plain_client.py
    same "$(effects)" ada
}

# operations CLIENT
operations() {
    start_server; deploy_desk
    "$1" operations
    same "$(effects)" 'streamed left cancelled approved polled'
}

# failures CLIENT. The client talks to a follower, and creates NAME.ready when it wants each failure.
failures() {
    short_timeouts; start_server; servers s1 s2 s3
    for node in s1 s2 s3; do healthy s1 $node; prismctl node cordon $node; done
    worker s1 w1; use s2; deploy_desk
    local api client; api=$(context api)
    "$1" failures & client=$!

    soon test -e worker.ready; worker s1 w2; power_off w1; release worker
    soon test -e leader.ready; says '^s1 .*leader' prismctl peer ls; power_off s1; release leader
    soon test -e restart.ready; crash s2; start s2 --api="${api##*/}"; touch restart.done
    wait $client
    same "$(effects)" 'worker leader restart'
}
