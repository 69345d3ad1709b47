program() {
    if begin outer; then head -c 2000000 /dev/urandom > /agent/data; call checkpoint '{}'; once outer/inner; finish outer; fi
    once last
}
used() { same "$(api namespaces/default | jq -r .used.disk)" "$1"; }
start_server; prismctl namespace set default --disk 1Mi
launch app; settles app PARKED; has app .reason quota_exceeded
step_has app outer .state COMPLETED; same "$(effects)" outer/inner; used 1984Ki

prismctl namespace set default --disk 1Gi; agent resume app; completes app
same "$(effects)" 'outer/inner last'
agent rm app; soon used 0

# A step that stays open cannot postpone the park while the files keep growing.
program() {
    begin server "$retry"
    for n in 1 2; do begin "write$n"; head -c 1500000 /dev/urandom > "/agent/$n"; finish "write$n"; done
    hold end
}
prismctl namespace set default --disk 1Mi
launch busy; settles busy PARKED; has busy .reason quota_exceeded
step_has busy write2 .state COMPLETED; has busy '.warnings | length' 1
