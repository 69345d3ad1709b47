# The second run exits with status 0 before it has replayed its receive.
program() { once first; [ "$PRISM_FENCE" != 2 ] || exit 0; step one '"receive": {}'; once second; }
start_server; launch app 'idle_after: 200ms'; waits_in app one
agent send app go; settles app PARKED; same "$(get app reason)" diverged
agent resume app; completes app
same "$(effects)" 'first second'
