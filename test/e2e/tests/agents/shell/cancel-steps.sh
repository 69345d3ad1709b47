program() {
    step build '"wait": false, "command": {"argv": ["sh", "-c", "echo half > /agent/built; sleep 987 & wait"]}'
    for _ in $(seq 600); do [ -s /agent/built ] && break; sleep 0.1; done
    call cancel_steps '{"steps": ["build"]}'
    step test '"timeout": 0.2, "command": {"argv": ["sleep", "987"]}'
    grep -aqs '^sleep.987' /proc/[0-9]*/cmdline && effect survivor
    if begin hang "$retry"', "timeout": 0.1, "max_attempts": 1, "on_exhausted": "raise"'; then
        effect hang
        hold never
    fi
    effect "$(cat /agent/built)"
    for _ in 1 2; do
        begin flaky '"writes": true, "backoff": {"initial": "1h"}'
        call finish '{"name": "flaky", "error": {"message": "unavailable"}}'
    done
}
start_server; launch worker 'idle_after: 1s'

soon has worker '[state, instance]' '["WAITING",null]'
same "$(effects)" 'hang half'
step_has worker build error.code step_cancelled
step_has worker test error.code timeout
step_has worker hang error.code timeout
step_has worker flaky state RETRYING
