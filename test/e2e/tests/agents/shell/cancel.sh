program() {
    if [ "$PRISM_AGENT" = boss/stubborn ]; then trap '' TERM; hold forever; fi
    step spawn '"spawn": {"name": "stubborn"}' || true
    step job '"job": {"job": "long", "command": ["sleep", "600"], "resources": {"cpu": "100m", "memory": "32Mi"}}' || true
    step more || true
    reply_has '"reason":"cancelled"'
    once refund '"cleanup": true'
}
start_server; launch boss 'idle_after: 200ms, grace: 8s'
held_at forever; waits_in boss job; soon says RUNNING prismctl job get long

agent cancel boss
settles boss CANCELLED; settles boss/stubborn CANCELLED; soon says CANCELLED prismctl job get long
same "$(effects)" refund; soon no_process
