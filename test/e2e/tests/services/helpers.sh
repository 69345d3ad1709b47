# Helpers for tests of the service network. Each test has its own network namespace, so ports are fixed.
export PRISM_ALLOW_PLAIN=true PRISM_HTTP_LISTEN=127.0.0.1:8880 PRISM_HTTPS_LISTEN=127.0.0.1:8443
start_server() { first "$@"; export XDG_CONFIG_HOME=$PWD/s1; healthy s1 s1; }
fetch() { http-request -f "$@"; }
# For TLS, cookies and other features that only curl has.
curl_fetch() { curl -fsS --max-time 60 "$@"; }
# Stops a node's daemon, instances, proxy and router, and notes the time in milliseconds.
declare -A powered_off_at
power_off() { halt "$1"; prismd end --data-dir="$1/data"; powered_off_at[$1]=$(date +%s%3N); }

# workload NAME FIELDS [FLAGS]
# Without cgroups, the memory limit also counts the stacks of the server's threads.
workload() {
    echo "--- {workload: $1, python: none, files: [server.py, client.py, http-request], resources: {memory: 512Mi}, grace: 1s,
        update: {min_healthy: 100ms}, $2}" | wl apply - "${@:3}"
}
# web VERSION FIELDS [FLAGS]. $startup is an optional command to run first.
web() {
    workload web "command: '${startup:-true}; exec python3 server.py', env: {VERSION: $1},
        health: {tcp: 8000, start_interval: 100ms, start_period: 1m}, $2" "${@:3}"
}
exposed="publish: ['8080:8000'], routes: [{host: web.test, port: 8000}]"
start_client() { workload client "command: exec sleep 900${1:+, $1}"; }
in_client() { wl exec client -- "$@"; }
client_gets() { same "$(in_client ./http-request -f "$1")" "$2"; }

# start_load MODE ADDRESS [PREFIX...] runs client.py until stop_load, which fails if any request failed.
loads=()
start_load() {
    local answers=answers-${#loads[@]}
    "${@:3}" python3 client.py "$1" "$2" > "$answers" & loads+=($!)
    soon test -s "$answers"
}
stop_load() {
    touch stop; in_client touch stop
    for load in "${loads[@]}"; do wait "$load"; done
}
# twenty_updates FIELDS. Every client must see every version.
twenty_updates() {
    web v0 "replicas: 2, $exposed, $1"
    for mode in fresh keep-alive; do start_load $mode 127.0.0.1:8080; start_load $mode 127.0.0.1:8880; done
    start_load fresh web:8000 in_client
    for version in v{1..20}; do
        web "$version" "replicas: 2, $exposed, $1"
        for load in "${!loads[@]}"; do kill -0 "${loads[$load]}"; soon grep -x "$version" "answers-$load"; done
    done
    stop_load; has revision 21
}
