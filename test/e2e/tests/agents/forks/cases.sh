# One function for each test of forks.rs.
echo base > project.txt

# write_python NAME PROGRAM [FIELDS]
write_python() {
    echo "{agent: $1, python: none, command: [python3, $2], files: [$2, project.txt], idle_after: 200ms, keep_warm: 0s,
        volumes: [{name: shared, at: /outside}], resources: {cpu: 100m, memory: 256Mi}, ${3:-}}" > "$1.yaml"
}
start_coder() { write_python coder editor.py "$@"; agent run coder.yaml --detach; }
# edits AGENT WORD ALL_WORDS checks the state, /agent and the working directory.
edits() { same "$(agent send "$1" "$2" --wait)" "[\"$3\",\"$3\",\"base $3\"]"; }
# The effects without the constructor's, which must have happened once.
turn_effects() { same "$(grep -c ^start: outside/effects)" 1; grep -v ^start: outside/effects | paste -sd ' '; }
sleeps() { soon has "$1" '[state, instance]' '["WAITING",null]'; }

past_turn() {
    start_server; start_coder
    edits coder one one; edits coder two 'one two'
    agent fork coder --at 1 --as other; has other '[state, fence, turns, forked_from.turn]' '["WAITING",0,1,1]'
    edits other three 'one three'; edits coder four 'one two four'
    same "$(turn_effects)" '1:one 1:two 1:three 1:four'

    write_python fixed editor.py "env: {VERSION: '2'}"
    ends 2 agent fork coder --at 1 --as fixed --spec fixed.yaml --resend < /dev/null 2> listed
    says 'effect.*1:four' cat listed; ends 1 agent get fixed
    says '"base one two four five"' agent fork coder --at 1 --as fixed --spec fixed.yaml --resend --yes --message five --wait
    same "$(turn_effects)" '1:one 1:two 1:three 1:four 2:two 2:four 2:five'
}

approval() {
    start_server; start_coder; edits coder one one
    agent send coder ask; soon agent approve coder; soon has coder turns 2
    agent fork coder --at 1 --as other --resend --yes
    soon agent approve other --deny; soon has other turns 2
    same "$(turn_effects)" '1:one 1:approved 1:denied'
}

secrets() {
    start_server; local secret=not-a-real-key; echo $secret | prismctl secret set api-key
    start_coder 'secrets: [api-key]'; edits coder one one
    echo another-value | prismctl secret set api-key
    agent fork coder --as child; edits child two 'one two'
    agent fork child --as grandchild; agent call grandchild reveal
    says "keys:$secret:$secret" effects
    for path in state steps turns; do lacks real-key api agents/grandchild/$path; done
    says '\*\*\*' api agents/grandchild/state
}

metrics() { http-request -H "Authorization: Bearer $(context token)" "$(context api)/metrics"; }
# cold_agents COUNT
cold_agents() { soon says "^prism_cold_records.kind=\"agent\". $1\$" metrics; }
cold_type() {
    export PRISM_COOL_AFTER=0s; start_server
    write_python chat editor.py; agent deploy chat.yaml
    edits chat/ada one one; edits chat/ada two 'one two'
    cold_agents 1; agent fork chat/ada --at 1 --as chat/eve; cold_agents 2
    crash s1; serve s1; healthy s1 s1
    has chat/ada forks 1; says chat/eve api 'agents?forked_from=chat%2Fada'
    edits chat/eve three 'one three'; has chat/eve agent_type chat
    same "$(agent call chat/eve identify)" '"chat/eve ada forbidden"'; has chat/ada '[turns, mailbox]' '[2,0]'
}

# Collection takes several passes, 30 seconds apart.
deleted_original() {
    start_server; start_coder
    edits coder one one; edits coder unshared 'one unshared'
    agent fork coder --at 1 --as other
    stored() { grep -rlx unshared s1/data/worker/agent-data; }
    stored; agent rm coder
    for _ in $(seq 300); do stored > /dev/null || break; sleep 1; done
    ends 1 stored
    edits other two 'one two'; has other forked_from.agent coder
}

disk_quota() {
    start_server; start_coder; edits coder one one
    agent call coder fill '{"size": 2000000}'; sleeps coder
    local before; before=$(blobs s1 | wc -l)
    prismctl namespace set default --disk 5Mi
    agent fork coder --as second; fails quota agent fork coder --as third
    # The files have 31 chunks. Archiving may add a few objects meanwhile.
    [ "$(blobs s1 | wc -l)" -lt $((before + 10)) ]
}

start_solver() { start_server; write_python solver solver.py "$@"; agent run solver.yaml --detach; }
has_adopted_the_best() {
    same "$(agent call solver report)" '"9 prepared tried-9"'
    same "$(sort outside/effects | paste -sd ' ')" '3 5 9'; has solver children 3
}

best_of_three() {
    start_solver; same "$(agent call solver solve)" 9; has_adopted_the_best
    soon has solver/t1-try-3 '[state, forked_from.agent]' '["CANCELLED","solver"]'
    fails 'changed its files since it created solver/t3-later' agent call solver meddle
    same "$(agent call solver report)" '"9 late"'
}

killed_parent() {
    start_solver "env: {CRASHES: 'yes'}"; same "$(agent call solver solve)" 9
    test -e outside/crashed; has_adopted_the_best
}

shared_budget() {
    start_solver 'budget: {cost: 2.5}'; agent send solver '{}' --subject solve
    soon has solver '[state, reason]' '["PAUSED","budget_reached"]'
    agent resume solver --max-cost 10; soon has solver turns 1
    has_adopted_the_best; has solver 'usage.cost == 3' true
}
