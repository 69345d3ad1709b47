program() {
    if [ "$PRISM_AGENT" = boss ]; then
        step spawn '"spawn": {"name": "helper"}'; step join '"join": {"agent": "boss/helper"}'
        return
    fi
    if begin ask; then effect ask; finish ask null '"usage": {"tokens": 150}'; fi
    once think
    step spin '"job": {"job": "spin", "volumes": [{"name": "shared", "at": "/outside"}], "resources": {"cpu": 1, "memory": "32Mi"},
        "command": ["flock", "/outside/spinning", "sh", "-c", "until test -e /outside/spin.released; do :; done"]}'
    reply_has '"state":"COMPLETED"'
}
tree_pauses() {
    soon has boss '[state, reason]' '["PAUSED","budget_reached"]'
    settles boss/helper PAUSED; soon no_process
}
start_server; launch boss 'budget: {tokens: 100}'
tree_pauses; has boss usage.tokens 150; same "$(effects)" ask

# Only the sub-agent's job uses this much CPU time.
limit=$(($(get boss usage.cpu_ms) + 1500))
agent resume boss --max-tokens 200 --max-cpu-time ${limit}ms
soon test -e outside/spinning; tree_pauses; has boss "usage.cpu_ms >= $limit" true
soon flock -n outside/spinning true

release spin; agent resume boss --max-cpu-time 1h
completes boss; completes boss/helper; same "$(effects)" 'ask think'
