program() {
    once first
    step mail '"receive": {}'
    step permit '"approval": {"prompt": "Ship it?"}'
    step nap '"sleep": {"for": "3s"}'
    once last
}
start_server; launch sleeper 'idle_after: 200ms'

waits_in sleeper mail; no_process; agent send sleeper '{"order": 7}'
waits_in sleeper permit; no_process
says 'Ship it' agent approvals; agent approve sleeper -m fine

completes sleeper; has sleeper fence 4
step_has sleeper mail result.body.order 7
step_has sleeper permit '[result.outcome, result.comment]' '["approved","fine"]'
step_has sleeper nap 'finished - started >= 3000' true
same "$(effects)" 'first last'; same "$(agent state sleeper steps)" $'first\nlast'
