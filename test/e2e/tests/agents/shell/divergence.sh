# The new writer comes first on the replay, and must let the recorded one pass.
program() {
    if [ "$PRISM_FENCE" = 2 ]; then once late '"writes": true' & sleep 0.3; fi
    once mail:11111111 '"writes": true, "preview": "brief"'; step one '"receive": {}'; wait; step two '"receive": {}'
}
start_server; launch app 'idle_after: 200ms'; waits_in app one
agent send app go; waits_in app two; same "$(effects)" 'mail:11111111 late'

program() { once mail:22222222 '"preview": "kind"'; }
write_spec app; agent upgrade app.yaml; agent send app go; settles app PARKED
same "$(effects)" 'mail:11111111 late'
agent get app | grep 'recorded: mail:11111111 (local) brief'
prismctl explain app -o json | grep 'new: mail:22222222 (local) kind'

agent resume app --accept-divergence; completes app
same "$(effects)" 'mail:11111111 late mail:22222222'
