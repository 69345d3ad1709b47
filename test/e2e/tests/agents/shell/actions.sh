program() {
    small='"resources": {"cpu": "100m", "memory": "32Mi"}'
    step command '"command": {"argv": ["sh", "-c", "echo ran >> runs; echo $WORD; echo oops >&2; exit 3"], "cwd": "/agent", "env": {"WORD": "hello"}}'
    step slow '"command": {"argv": ["sleep", "600"], "timeout": "200ms"}'
    step job '"job": {"job": "answer", "command": ["echo", "{\"answer\": 42}"], '"$small}"
    step broken '"job": {"job": "broken", "command": ["false"], "retries": 0, '"$small}"
    step sweep '"sweep": {"sweep": "tune", "command": ["printf", "{\"loss\": %s}\\n", "{x}"], "space": {"x": {"choice": [3, 1, 2]}}, "search": "grid", "objective": {"minimize": "loss"}, '"$small}"
    hold end
}
start_server; launch runner 'idle_after: never'
held_at end; kill_program; release end; completes runner

step_has runner command '[result.exit_code, result.stdout, result.stderr]' '[3,"hello\n","oops\n"]'
step_has runner slow result.timed_out true
step_has runner job result.results '[{"answer":42}]'
step_has runner broken error.code step_failed
step_has runner sweep result.best.point.x 1
same "$(agent state runner runs)" ran; same "$(api jobs | field 'len(items)')" 3
