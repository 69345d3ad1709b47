# Helpers for tests of one workload, `web`.
export PRISM_PRESSURE_THRESHOLD=1
wl() { prismctl workload "$@"; }
# apply FIELDS [FLAGS]. $kind and $cpu are optional.
apply() {
    echo "--- {workload: web, ${kind:+kind: $kind,} resources: {${cpu:+cpu: $cpu,} memory: 32Mi}, grace: ${grace:-1s}, $1}" |
        wl apply - "${@:2}"
}
logs() { wl logs web "$@" 2>&1; }
in_web() { wl exec web -- sh -ec "$1"; }
get() { wl get web -o json | field "$1"; }
has() { same "$(get "$1")" "$2"; }
# The Docker containers of `web`, without its network containers.
containers() { docker ps -aq --filter label=prism.workload=web; }
# A command that no other test runs, and its PIDs.
nap="sleep 600.$$"
naps() { find-pids -x "$nap"; }
