# One function for each test of a2a_calls.rs.
shared='{name: shared, at: /outside}'
language=python

# start_caller NAME INPUT FIELDS
start_caller() {
    local program="command: [python3, caller.py, '$PWD'], files: [caller.py, '*.pem'], volumes: [$shared]"
    [ "$language" = python ] || program="command: [/node/bin/node, caller.ts, '$PWD'], volumes: [{name: node, at: /node}],
        files: [caller.ts, '*.pem', package.json, node_modules/prism-runtime]"
    touch peer-ca.pem
    echo "{agent: $1, python: none, $program, input: $2, idle_after: 200ms, rights: {}, $3}" > "$1.yaml"
    agent run "$1.yaml" --detach
}
# The last argument of the command identifies this test's processes.
# shellcheck disable=SC2046 # A list of PIDs.
kill_caller() { kill -9 $(find-pids -x "\S+ caller\.(py|ts) $PWD"); }
answers() { completes "$1"; has "$1" result "$2"; }
# write_exchange NAME [FIELDS]
write_exchange() {
    echo "{agent: $1, python: none, command: [python3, exchange.py, $1], files: [exchange.py, peer-ca.pem], volumes: [$shared],
        rights: {}, ${2:-}}" > "$1.yaml"
}
# serve_type NAME [FIELDS]
serve_type() { write_exchange "$1" "type: {a2a: true}, ${2:-}"; agent deploy "$1.yaml"; }
# A server with TLS from the cluster's own certificate authority, which it writes to NAME-ca.pem.
start_cluster() { start "$1" --bootstrap --name="$1" --api="$2:8008" --serf="$2:7946"; healthy "$1" "$1"; }
new_cluster() { ip address add "$2/32" dev lo; start_cluster "$@"; on "$1" ca issue "$1" --role viewer; }
whole_log() { agent logs "$1" 2>&1; }
# hides AGENT TEXT
hides() { lacks "$2" agent get "$1" --steps -o json; lacks "$2" whole_log "$1"; }

other_namespace() {
    start_server; touch peer-ca.pem; prismctl namespace create books
    PRISM_NAMESPACE=books serve_type ledger
    PRISM_NAMESPACE=books agent token ledger --for caller --as shop | prismctl secret set peer-token
    local port; port=$(context api); port=${port##*:}
    local url=http://host.prism.internal:$port/a2a/books/ledger network="network: ['host.prism.internal:$port']"
    start_caller blocked "{url: '$url', texts: [a], timeout: 1s}" 'secrets: [peer-token]'
    start_caller anonymous "{url: '$url', texts: [b]}" "$network"
    start_caller allowed "{url: '$url', texts: [c]}" "$network, secrets: [peer-token]"
    answers blocked unreachable; answers anonymous denied; answers allowed 'booked c'
    same "$(effects)" book
}

# cancelled_turn LANGUAGE
cancelled_turn() {
    local program='command: [python3, relay.py], files: [relay.py]' port text
    if [ "$1" = python ]; then start_server; else
        "$repo/sdk/typescript/tools/install" .
        start_server --volume="shared=$PWD/outside" --volume="node=/opt/prism-test/node:ro"
        program='command: [/node/bin/node, relay.ts], volumes: [{name: node, at: /node}], files: [relay.ts, package.json, node_modules/prism-runtime]'
    fi
    touch peer-ca.pem; serve_type ledger; port=$(context api); port=${port##*:}
    agent token ledger --for caller --as shop | prismctl secret set peer-token
    echo "{agent: relay, python: none, $program, rights: {}, network: ['host.prism.internal:$port'], secrets: [peer-token],
        env: {PEER: 'http://host.prism.internal:$port/a2a/default/ledger'}}" > relay.yaml
    agent deploy relay.yaml
    # The remote context serves the next task only once the first has ended.
    cancels() {
        agent cancel "relay/$1" --turn
        same "$(agent send "relay/$1" next --wait)" '"booked next"'; lacks 'may still run' agent turns "relay/$1" -o json
    }
    for text in slow in-step; do
        : > outside/effects; agent send "relay/$text" "$text"; soon says wait effects
        cancels "$text"; same "$(effects)" 'wait book'
    done
    # The process is killed in a long step, so a replay has to create the handle.
    agent send relay/ask ask; soon says busy whole_log relay/ask; cancels ask

    agent send relay/down ask; soon says busy whole_log relay/down
    echo refused-token | prismctl secret set peer-token; agent cancel relay/down --turn
    soon says 'may still run: A2A task' agent turns relay/down -o json
}

two_clusters() {
    new_cluster east 10.77.0.1; new_cluster west 10.77.0.2
    calling() { echo "env: {PEER: 'https://$1:8008/a2a/default/$2'}, network: ['$1:8008'], secrets: [peer-token]"; }
    use west; cp east-ca.pem peer-ca.pem; serve_type ledger
    agent token ledger --for caller --as billing | on east secret set peer-token
    use east; cp west-ca.pem peer-ca.pem; serve_type billing "$(calling 10.77.0.2 ledger)"
    agent token billing --for caller --as shop --approve | on west secret set peer-token
    use west; cp east-ca.pem peer-ca.pem; write_exchange shop "$(calling 10.77.0.1 billing)"; agent run shop.yaml --detach

    # Billing's cluster is down before the request, during the work and before the answer.
    held_at order; power_off east; release order
    soon says 'still trying' whole_log shop; start_cluster east 10.77.0.1
    held_at reserve; power_off east; release reserve; start_cluster east 10.77.0.1
    held_at answer; power_off east; release answer; start_cluster east 10.77.0.1
    soon says '^COMPLETED$' state_of shop
    same "$(agent get shop -o json | field result)" 'Charge 42? booked 42'
    same "$(effects)" 'reserve charge book ship'
    same "$(find outside -name '*.lost' | wc -l)" 3
}
state_of() { agent get "$1" -o json | field state; }

# Header injection needs a name, and a server's certificate has its host name.
named_cluster() {
    echo 10.77.0.1 east.test > hosts; mount --bind hosts /etc/hosts
    echo 'echo east.test > /proc/sys/kernel/hostname; exec "$@"' > named.sh
    limited='unshare --uts sh named.sh' new_cluster east 10.77.0.1
}

hidden_token() {
    named_cluster; use east; touch peer-ca.pem; serve_type ledger
    agent token ledger --for caller --as shop > shop.token
    SSL_CERT_FILE=$PWD/east-ca.pem start_server
    prismctl secret set peer-token < shop.token
    local url=https://east.test:8008/a2a/default/ledger network="network: [east.test, '10.77.0.1:8008']"
    start_caller untrusting "{url: '$url', texts: [a]}" "$network, secrets: [peer-token]"
    start_caller hidden "{url: '$url', texts: [b]}" "$network, secrets: [{name: peer-token, host: 'east.test:8008'}]"
    answers untrusting untrusted; answers hidden 'booked b'
}

# official_server LANGUAGE
official_server() {
    language=$1
    OTEL_SDK_DISABLED=true /opt/prism-test/a2a/python/bin/python sdk_server.py 2> sdk.log &
    if [ "$language" = python ]; then start_server; else
        "$repo/sdk/typescript/tools/install" .
        start_server --volume="shared=$PWD/outside" --volume="node=/opt/prism-test/node:ro"
    fi
    echo not-a-real-token | prismctl secret set peer-token; soon grep -q 'Uvicorn running' sdk.log
    local binding
    for binding in rpc rest; do official_binding "$binding"; done
}

official_binding() {
    local url="url: 'http://host.prism.internal:8399/$1'" access="network: ['host.prism.internal:8399'], secrets: [peer-token]"
    : > outside/effects
    start_caller "tour-$1" "{$url, texts: [direct, work, ask, fail, reject]}" "$access"
    answers "tour-$1" 'at once; did work; why?; did approve; failed; rejected'
    same "$(effects)" 'direct work ask approve fail reject'; hides "tour-$1" not-a-real-token

    # The task is found again after a kill, and then runs while the caller has no process.
    : > outside/effects; rm -f outside/response.held; touch outside/silence
    start_caller "killed-$1" "{$url, texts: [hold-$1]}" "$access"
    held_at response; kill_caller; rm outside/silence
    soon has "killed-$1" '[state, instance]' '["WAITING",null]'
    release "hold-$1"; answers "killed-$1" "did hold-$1"; same "$(effects)" "hold-$1"

    : > outside/effects
    start_caller "cancelled-$1" "{$url, texts: [hold]}" "$access"
    soon has "cancelled-$1" '[state, instance]' '["WAITING",null]'
    agent cancel "cancelled-$1"; settles "cancelled-$1" CANCELLED; same "$(effects)" 'hold cancel'

    : > outside/effects
    start_caller "late-$1" "{$url, texts: [hold], timeout: 10s}" "$access"
    answers "late-$1" timeout; same "$(effects)" 'hold cancel'

    # A direct reply leaves no task to find.
    : > outside/effects; rm outside/response.held; touch outside/silence
    start_caller "doubt-$1" "{$url, texts: [direct]}" "$access"
    held_at response; kill_caller; rm outside/silence
    settles "doubt-$1" PARKED; has "doubt-$1" reason unknown_outcome; same "$(effects)" direct
    agent resume "doubt-$1" --retry; answers "doubt-$1" 'at once'
}
