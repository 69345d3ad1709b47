# One function for each test of python.rs. The stand-in model logs its prompts to ./prompts.
frameworks=/opt/prism-test/agents
python3 stand_in.py > prompts 2> model.log &
start_server; soon grep -q Listening model.log

# submit_python NAME ENVIRONMENT ARGUMENTS [FLAGS]
submit_python() {
    # Only the frameworks call the model. A network would need access to /dev/net/tun.
    local network=; [ "$2" = none ] || network="network: ['host.prism.internal:8399'],"
    echo "{agent: $1, python: $2, command: [python3, $3], files: ['*.py'], idle_after: 500ms,
        env: {MODEL_URL: 'http://host.prism.internal:8399/v1', MODEL: stand-in, DO_NOT_TRACK: '1', LANGSMITH_TRACING: 'false'},
        $network volumes: [{name: shared, at: /outside}], resources: {cpu: 500m, memory: 512Mi}}" > "$1.yaml"
    agent run "$1.yaml" "${@:4}"
}
scenario() { submit_python "$1" none "scenarios.py, $1" "${@:2}"; }
distinct_prompts() { same "$(sort prompts | uniq -d)" ''; same "$(wc -l < prompts)" "$1"; }

research() {
    says 'Summarise these 4 notes' agent run research.yaml
    has research '[fence, usage.tokens]' '[2,60]'; distinct_prompts 6
}

approval() {
    echo 'idle_after: 200ms' >> approval.yaml; agent run approval.yaml --detach
    soon has approval '[state, instance]' '["WAITING",null]'
    agent approve approval; completes approval
    has approval result published; distinct_prompts 1
}

orchestrator() {
    agent run orchestrator.yaml
    has orchestrator '[found.strategy for found in result.findings if found.loss < 0.1]' '["grid","random","climb"]'
    for runner in grid random climb; do
        agent state orchestrator/$runner agent.db --out $runner.db
        same "$(sqlite-query $runner.db 'SELECT count(*) FROM trials')" 12
    done
    distinct_prompts 1
}

replay() {
    submit_python tour none tour.py
    same "$(wc -l < outside/effects) $(sort -u outside/effects | wc -l)" '2 1'
    says 'héllo world' agent logs tour --step speak
}

races() {
    submit_python races none races.py --detach
    waits_in races last; agent send races hello; completes races
    has races result 'TimeoutError StepCancelled FileNotFoundError StepTimeout TimeoutError hello'
}

actor() {
    scenario counter --detach
    same "$(agent call counter add '{"amount": 2}')" 2
    settles counter WAITING
    if agent call counter add '{"amount": "two"}'; then false; fi
    same "$(agent call counter add '{"amount": 2}')" 4
}

shadowed() {
    python3 -m venv --without-pip venv
    echo 'raise SystemExit("another project")' > "$(echo venv/lib/*/site-packages)/prism.py"
    mkdir app; printf 'import prism\nprism.agent(lambda: "the SDK").run()\n' > app/main.py
    says 'the SDK' agent run installed --python venv -- python3 app/main.py
    deploy_app() { agent deploy app --dry-run --python none "$@" -- python3 app/main.py 2>&1; }
    same "$(deploy_app --file app | grep -c 'import prism' || true)" 0
    touch app/prism.py
    says 'will load app/prism.py' deploy_app --file app
    says 'will load app/prism.py' deploy_app --file app/prism.py
}

queries() {
    history() { same "$(agent call chat history | field it)" "$1"; }
    sleeps() { soon has chat '[state, instance]' '["WAITING",null]'; }
    submit_python chat none queries.py --detach
    agent send chat '{"text": "hi"}' --subject say
    held_at draft; history hi; release draft
    sleeps; local before; before=$(api agents/chat/steps)
    history 'hi drafted'
    sleeps; same "$(api agents/chat/steps)" "$before"
    agent approve chat; history 'hi drafted approved'; same "$(effects)" drafted
}

daemon_restart() {
    scenario patient --detach
    held_at step; crash s1; release step; serve s1
    completes patient; has patient fence 1; same "$(effects)" 'held after'
}

cancellation() {
    scenario booking --detach; settles booking WAITING
    agent cancel booking; settles booking CANCELLED
    same "$(effects)" 'booked released'
}

resume() {
    ends 1 scenario fragile; has fragile state PARKED
    release transient; agent resume fragile; settles fragile FAILED
    release permanent; agent resume fragile; completes fragile
    same "$(effects)" 'transient transient transient permanent permanent'
}

external() {
    # The node unpacks the SDK for its first agent.
    submit_python unpack none '-c, pass'
    local sdk; sdk=$(find s1/data -path '*/prism/py.typed' -printf %h/.. -quit)
    outside() { PYTHONPATH=$sdk PRISM_API=$(context api) PRISM_TOKEN=$1 python3 -B scenarios.py remote; }
    echo '{agent: remote, external: true}' > remote.yaml; agent run remote.yaml --detach
    ends 137 outside "$(context token)"
    agent send remote hello; outside "$(agent token remote --for program)"
    has remote result hello; same "$(effects)" '0 1 2 3'
}

conformance() {
    submit_python suite $frameworks conformance.py
    has suite 'result >= 58' true
}

langgraph() {
    submit_python graph $frameworks graph.py
    has graph result '[4,8]'; distinct_prompts 8
    same "$(find outside/*.killed | wc -l)" 3
}

pydantic_ai() {
    submit_python assistant $frameworks assistant.py
    has assistant '[result.output, usage.tokens == result.tokens]' '["Reply to: shipped",true]'; distinct_prompts 4
    same "$(sort outside/effects | paste -sd ' ')" 'charged shipped streamed'
    same "$(find outside/*.killed | wc -l)" 2
}

typed() {
    submit_python typed none typed.py --detach; soon step_has typed outside state WAITING
    same "$(agent call typed/holder swap '{"choice": {"path": "y"}}' | field it)" '{"path":"x"}'
    agent send typed bye; completes typed
}

# say AGENT TEXT...
say() { local text; for text in "${@:2}"; do agent send "$1" "$text" --subject chat; done; }
# edit AGENT FILE SED_SCRIPT
edit() { sed -i "$3" "$2"; agent upgrade "$1.yaml"; }

pinned() {
    submit_python pinned none pinned.py --detach; say pinned 1 2; settles pinned WAITING
    edit pinned pinned.py 's/"brief"/prism.pin("style", "kind", before="brief")/'
    say pinned 3; settles pinned WAITING
    edit pinned pinned.py 's/"kind", before="brief"/"formal"/'
    say pinned 4 bye; completes pinned
    same "$(effects)" 'brief-1 brief-2 kind-3 formal-4'
}

# Runs the turns that both frameworks share. chat PROGRAM
chat() {
    submit_python chat $frameworks "$1" --detach
    say chat one stopped; held_at stopped; agent send chat now --subject stop
    say chat late missing outage
}
# Replays with the same program and with an edited prompt. end_chat ANSWERS
end_chat() {
    settles chat WAITING; say chat two; settles chat WAITING
    edit chat conversation.py s/brief/kind/; say chat styles bye; completes chat
    has chat '",".join(result)' "one,CancelledError,TimeoutError,FileNotFoundError,outage,$1,two,brief one/kind styles/kind"
    lacks 'an earlier run cancelled' agent logs chat
}

assistant_chat() {
    chat assistant_chat.py; say chat deadline; end_chat RunTimedOut
    same "$(effects)" 'one outage two'
}

graph_chat() {
    chat graph_chat.py; say chat broken slow ask
    soon says ask agent approvals; agent send chat now --subject stop
    end_chat KeyError,slow,CancelledError
    same "$(effects)" 'one once outage broken slow two'
}

graph_resume() {
    ends 1 submit_python graph $frameworks graph_resume.py
    release node; agent resume graph; held_at step; settles graph FAILED
    release step; agent resume graph; completes graph
    same "$(effects)" once
}

upgrades() {
    submit_python mailer none 'mailer.py, first' --detach
    agent send mailer one; agent send mailer two; soon has mailer '[state, steps]' '["WAITING",5]'
    sed -i s/first/renamed/ mailer.yaml; agent upgrade mailer.yaml; agent send mailer three
    settles mailer PARKED; has mailer reason diverged
    sed -i s/renamed/patched/ mailer.yaml; agent upgrade mailer.yaml; agent resume mailer
    soon has mailer state WAITING; agent send mailer bye; completes mailer
    same "$(effects)" 'one two THREE'
}

blocking() {
    submit_python blocking none blocking.py --detach; soon has blocking state WAITING
    agent send blocking go --subject first; completes blocking
}

backend() {
    submit_python unpack none '-c, pass'
    local sdk; sdk=$(find s1/data -path '*/prism/py.typed' -printf %h/.. -quit)
    sed 's/unpack/shop/; s/-c, pass/shop.py/' unpack.yaml > shop.yaml; agent deploy shop.yaml
    PYTHONPATH=$sdk PRISM_API=$(context api) PRISM_TOKEN=$(context token) python3 -B backend.py
    same "$(effects)" 'book pen invalid invalid piano crash ink map cup'
}

turns() {
    deploy() {
        echo "{agent: chat, python: none, command: [python3, turns.py], files: [turns.py], env: {VERSION: '$1'},
            idle_after: 200ms, keep_warm: 0s, volumes: [{name: shared, at: /outside}]}" > turns.yaml
        agent deploy turns.yaml
    }
    turn() { agent turns chat/ann "$1" -o json | field "$2"; }
    deploy 1; same "$(agent send chat/ann one --wait)" '["1:one"]'
    ends 1 agent send chat/ann raise --wait 2> error; says 'turn 2 failed: ValueError: refused' cat error
    agent send chat/ann ask; soon has chat/ann '[state, instance, turn_in_progress]' '["WAITING",null,true]'
    says 'move after the current turn' deploy 2; agent approve chat/ann
    same "$(agent call chat/ann chat two)" '["1:one","1:ask","2:two"]'
    same "$(turn 3 version) $(turn 4 '[version, step_count, body]')" '1 [2,2,"two"]'

    agent send chat/ann crash; soon has chat/ann state PARKED
    agent send chat/ann three 2> notice; says 'is PARKED.*outcome is unknown' cat notice
    agent resume chat/ann --skip-turn; soon has chat/ann turns 6
    same "$(turn 5 state) $(turn 6 result)" 'FAILED ["1:one","1:ask","2:two","2:three"]'
    same "$(effects)" '1:one 1:raise 1:ask 2:two sms 2:crash 2:three sms'
    says '"turn":6' api 'agents/chat%2Fann/feed?follow=false'
}

cancelled_turns() {
    echo "{agent: chat, python: none, command: [python3, cancelled_turns.py], files: [cancelled_turns.py],
        grace: 1h, volumes: [{name: shared, at: /outside}]}" > chat.yaml
    agent deploy chat.yaml --a2a; says 'https?://.*/a2a/default/chat' agent types chat
    agent send chat/ann one --wait; agent send chat/ann hang; held_at hang
    agent cancel chat/ann --message "$(agent send chat/ann queued -o json | field id)"
    agent cancel chat/ann --turn
    same "$(agent send chat/ann two --wait)" '["one","two"]'
    same "$(agent turns chat/ann 2 -o json | field error.code) $(effects)" 'cancelled one hang two'

    local task; task=$(api agent-types/chat/tasks -d '{"key": "k", "body": "opaque"}' | field id)
    same "$(api "agent-types/chat/tasks/$task?wait=60s" | field state)" FAILED
}

commits() {
    http-request -H "Authorization: Bearer $(context token)" "$(context api)/metrics" | sed -n 's/^prism_control_commits_total //p'
}
# Without tickets, each step costs two commits. A stalled machine lets some tickets expire.
# A run also commits its CPU time once a second.
costs_one_commit_each() {
    local before started=$SECONDS; before=$(commits)
    agent call tickets run "$1" && [ $(($(commits) - before)) -le $(($1 * 5 / 4 + 10 + SECONDS - started)) ]
}
tickets() {
    submit_python tickets none tickets.py --detach
    soon costs_one_commit_each 30; soon costs_one_commit_each 300
    agent send tickets null; completes tickets
    local key; key=$(sed -n 's/^1 //p' outside/effects)
    same "$(effects)" "1 $key 2 $key"
}
