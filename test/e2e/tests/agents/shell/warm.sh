program() {
    effect "start$PRISM_FENCE"
    for turn in 1 2 3 4 5; do echo $turn > /agent/turn; step "mail$turn" '"receive": {}'; done
}
frozen_in() { soon step_has chat "$1" state WAITING; soon has chat '[state, instance is not None]' '["WAITING",true]'; }
start_server; launch chat 'idle_after: 100ms, keep_warm: 1h'

frozen_in mail1; agent send chat go
frozen_in mail2; same "$(agent state chat turn) $(effects)" '2 start1'

crash s1; serve s1; healthy s1 s1; agent send chat go
frozen_in mail3; same "$(effects)" start1

# The job fits the quota only without the frozen process.
prismctl namespace set default --memory 256Mi
submit s1 --wait -- true; waits_in chat mail3; no_process
agent send chat go; frozen_in mail4

agent pause chat; soon no_process; agent resume chat
agent send chat go; frozen_in mail5; agent send chat go
completes chat; same "$(effects)" 'start1 start2 start3'
