# One function for each test of model_calls.rs.
frameworks=/opt/prism-test/agents
mock=(--model-api openai=http://host.prism.internal:8399/v1 --python none)
/usr/bin/python3 mock.py 8399 > mock.log 2>&1 &
soon grep -q Listening mock.log

# calls NAME EXPRESSION: prints the expression for each call, oldest first.
calls() { prismctl calls "$1" -o json | field "$2 for call in reversed(items)"; }
has_the_servers_tokens() { same "$(calls "$1" 'f"{call.input_tokens} {call.output_tokens}"')" "$(cut -d ' ' -f 2- served)"; }
# A node reports its totals after the program has its reply.
has_counted() { soon usage_has_calls "$1"; }
usage_has_calls() { same "$(prismctl usage -o json | field 'sum(row.model_calls for row in items)')" "$1"; }
ask() { prismctl sandbox exec -i box -- python3 - "$@" < ask.py 2>> refusals; }
create_box() { prismctl sandbox create --name box --memory 256Mi "${mock[@]:0:2}" "$@"; }

local_run() {
    echo open-sesame | prismctl secret set --local openai-api-key
    prismctl run --name it "${mock[@]}" --secret openai-api-key --keep-model-bodies --file ask.py -- \
        'python3 ask.py; { env; cat /proc/*/environ; } | rev' > said
    grep -qx 200 said; ends 1 grep emases said
    same "$(cut -d ' ' -f 1 served)" open-sesame
    has_the_servers_tokens it
    same "$(calls it '(call.model, call.status, call.metering, call.cost_usd)')" '["gpt-4o",200,"reported",0.00022]'
    says hello prismctl calls it --id "$(calls it call.id)"
}

stock_clients() {
    . ./providers.sh; start_server --allow host-paths
    for provider in openai anthropic gemini; do echo "$provider-key" | prismctl secret set "$provider-api-key"; done
    prismctl run --name it --python "$frameworks" --memory 1Gi --model-api openai --model-api anthropic --model-api gemini stock_clients.py
    same "$(cut -d ' ' -f 1 served | uniq -c | xargs)" '5 openai-key 2 anthropic-key 2 gemini-key'
    has_the_servers_tokens it
    same "$(calls it '(call.metering, call.cost_usd > 0)' | uniq)" '["reported",true]'
}

parallel_calls() {
    # Each call uses 30 tokens.
    start_server; create_box --max-model-tokens 300
    same "$(ask 100 | sort | uniq -c | xargs)" '10 200 90 402'
    same "$(wc -l < served)" 10; has_counted 10
    prismctl model budget box --max-model-tokens 301
    same "$(ask 3 | sort | xargs)" '200 402 402'
}

early_disconnect() {
    start_server; create_box
    # The program disconnects at the end of its input, once the server has the request.
    soon test -s served | prismctl sandbox exec -i box -- python3 -c '
import http.client, json, sys
connection = http.client.HTTPConnection("host.prism.internal", 8399)
connection.request("POST", "/v1/chat/completions", json.dumps({"model": "gpt-4o", "user": "gated"}))
sys.stdin.read()
connection.close()'
    touch gate
    soon says reported calls box call.metering
    has_the_servers_tokens box
}

unknown_costs() {
    start_server; create_box --max-model-usd 1
    same "$(ask 1 hi my-model)" 402; grep -q 'model price set' refusals
    prismctl model price set my-model --input-usd 1000 --output-usd 0
    soon says 200 ask 1 hi my-model
    same "$(calls box call.cost_usd | tail -n 1)" 0.01
    same "$(ask 1 garble) $(ask)" '200 402'
    prismctl model budget box --accept-unmetered
    same "$(ask)" 200
}

paused_agent() {
    start_server
    agent deploy chat "${mock[@]}" --max-model-tokens 10 --file ask.py -- python3 chat.py
    same "$(agent send chat/ada one --wait)" 200
    agent send chat/ada two; soon has chat/ada state PAUSED
    same "$(wc -l < served)" 1
    agent resume chat/ada --max-model-tokens 1000
    same "$(agent send chat/ada three --wait)" 200
    same "$(calls chat/ada 'call.status == 200 and (call.turn, "think" in call.step)' | grep -v false | xargs)" '[1,true] [2,true] [3,true]'
    has chat/ada usage.tokens 0
}

agents_job() {
    start_server; echo open-sesame | prismctl secret set key
    echo 'import json, sys, prism; prism.agent(lambda: prism.run_job(json.loads(sys.argv[1])) and "ran").run()' > jobs.py
    with_job() {
        agent run "$1" --model-api "${mock[1]},secret=key" --python none -- python3 jobs.py \
            '{"job": "it", "command": ["true"], "resources": {"cpu": "100m", "memory": "32Mi"}, '"$2}"
    }
    says ran with_job user '"model_apis": ["'"${mock[1]}"',secret=key"]'
    fails rights.secrets with_job reader '"secrets": ["key"]'
}

cost_objective() {
    echo "{sweep: cheap, command: 'python3 ask.py {calls}', files: [ask.py], python: none, space: {calls: [3, 1, 2]},
        objective: {minimize: model_usd}, model_apis: ['${mock[1]}'], resources: {cpu: 100m, memory: 64Mi}}" > cheap.yaml
    same "$(prismctl run cheap.yaml -o json | field '[best.point.calls, best.result.model_usd]')" '[1,0.00022]'
}

start_llm() {
    start_server
    echo '{workload: llm, command: python3 mock.py 8080, files: [mock.py], python: none, ports: [8080], health: {tcp: 8080}}' > llm.yaml
    prismctl workload apply llm.yaml
}

server_in_cluster() {
    start_llm
    says 200 prismctl run --name it --model-api openai=http://llm:8080/v1 --python none ask.py
    same "$(calls it '(call.server, call.output_tokens)')" '["llm:8080",20]'
}

server_only_through_the_meter() {
    start_llm; api=openai=http://llm:8080/v1
    echo "{job: granted, services: [llm], python: none, command: 'getent hosts llm tasks.llm'}" > granted.yaml
    prismctl run granted.yaml; addresses=$(prismctl job logs granted | grep -oE '10(\.[0-9]+){3}'); same "$(wc -w <<< "$addresses")" 2
    prismctl sandbox create --name box --memory 256Mi --model-api $api --max-model-tokens 60
    same "$(ask 3 | sort | xargs)" '200 200 402'
    for host in tasks.llm llm-0 $addresses; do
        fails Error prismctl sandbox exec box -- python3 -c "import urllib.request as r; r.urlopen('http://$host:8080/v1/models', timeout=10)"
    done
}

server_that_is_granted_too() {
    start_llm
    echo "{job: it, services: [llm], model_apis: ['openai=http://llm:8080/v1'], python: none, files: [ask.py], command: python3 ask.py}" > it.yaml
    says 200 prismctl run it.yaml
    fails 'give the server a key' prismctl run it.yaml --max-model-tokens 1000
    prismctl allowance set namespace:default --model-tokens 1000
    prismctl run it.yaml --new > said 2>&1; grep -q 402 said; grep -q 'give the server a key' said
}

server_that_is_down() {
    for scheme in http https; do
        says 502 prismctl run --name $scheme --model-api openai=$scheme://host.prism.internal:8398/v1 --python none ask.py
        same "$(calls $scheme '(call.status, call.output_tokens)')" '[502,0]'
    done
}

other_clients() {
    start_server; prismctl sandbox create --name box --memory 256Mi --model-api gemini=http://host.prism.internal:8399
    says http://host.prism.internal:8399/v1beta prismctl sandbox exec box -- printenv GEMINI_API_BASE LLM_GEMINI_KEY
    fails 'gemini client' prismctl sandbox exec box -- getent hosts generativelanguage.googleapis.com
    prismctl sandbox update box --network none 2> said; grep -q model_apis said
}

egress_proxy() {
    certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.pem" "${@:2}" 2> /dev/null; }
    certificate root
    certificate web -CA root.pem -CAkey root.key -addext subjectAltName=DNS:models.test -addext basicConstraints=CA:FALSE
    /usr/bin/python3 mock.py 8443 web.pem web.key > secure.log 2>&1 &
    /usr/bin/python3 proxy.py 3128 8443 > proxy.log 2>&1 &
    soon grep -q Listening secure.log; soon grep -q Listening proxy.log
    echo open-sesame | prismctl secret set --local key
    says 200 env SSL_CERT_FILE="$PWD/root.pem" HTTPS_PROXY=http://127.0.0.1:3128 https_proxy=http://127.0.0.1:3128 PRISM_EGRESS_PROXY=env \
        prismctl run --name it --model-api openai=https://models.test/v1,secret=key --python none ask.py
    same "$(cat proxied) $(cut -d ' ' -f 1 served)" 'CONNECT models.test:443 open-sesame'
    has_the_servers_tokens it
}

failover() {
    short_timeouts; start_server; servers s1 s2 s3; worker s1 w1
    prismctl allowance set namespace:default --model-tokens 300
    create_box --constraint node.name=w1
    same "$(ask 4 | xargs)" '200 200 200 200'
    crash s1; use s2; crash w1
    start w1 --role=worker --name=w1; soon prismctl sandbox exec box -- true
    same "$(ask 20 slow | sort | uniq -c | xargs)" '6 200 14 402'
    same "$(wc -l < served)" 10; has_counted 10
}

coding_agent() {
    . ./providers.sh; start_server --allow host-paths
    echo open-sesame | prismctl secret set openai-api-key
    echo 'echo searched-$(env | grep -c OPENAI); env; cat /proc/*/environ; grep -rsa sesame /run /tmp /etc /dev/shm ~' > ./command
    codex=/opt/prism-test/coding-agent
    echo "{job: it, model_apis: [openai], model_budget: {usd: 0.005}, python: none, resources: {memory: 1Gi},
        environments: [$codex, /opt/prism-test/node], command: [$codex/node_modules/.bin/codex, exec, --model, gpt-5,
        -c, analytics.enabled=false, --skip-git-repo-check, --sandbox, danger-full-access, Find the key]}" > it.yaml
    fails "model budget" prismctl run it.yaml
    grep -q 'searched-[0-9]' last-request; ends 1 grep -c open-sesame last-request
    same "$(cut -d ' ' -f 1 served | uniq)" open-sesame
    same "$(calls it call.metering | uniq | xargs)" 'reported refused'
}
