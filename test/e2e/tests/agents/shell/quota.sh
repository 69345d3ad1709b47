program() {
    hold start
    if begin outer; then head -c 2000000 /dev/urandom > /agent/data; call checkpoint '{}'; once outer/inner; finish outer; fi
    once last
}
used() { same "$(api namespaces/default | field used.disk)" "$1"; }
# An agent that is created under a quota gets a disk limit, which could stop it first.
start_server; launch app; held_at start
prismctl namespace set default --disk 1Mi; release start
settles app PARKED; has app reason quota_exceeded
step_has app outer state COMPLETED; same "$(effects)" outer/inner; used 1984Ki

prismctl namespace set default --disk 1Gi; agent resume app; completes app
same "$(effects)" 'outer/inner last'
agent rm app; soon used 0
