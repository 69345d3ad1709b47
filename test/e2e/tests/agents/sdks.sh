# One function for each test of sdks.rs.
cp -r "$repo/test/scenarios" programs

# Starts a server for TypeScript agents, which import the SDK from its packed file.
start_with_node() {
    node=/opt/prism-test/node
    cp "$repo"/{examples/agents/typescript/expenses.ts,test/e2e/tests/agents/typescript/*.ts} programs
    "$repo/sdk/typescript/tools/install" programs & local installing=$!
    # A volume is much faster than uploading Node.js as an environment.
    volumes=(--volume="shared=$PWD/outside" --volume="node=$node:ro")
    start_server "${volumes[@]}"; wait $installing
}

# scenarios LANGUAGE [NAMES]
scenarios() {
    if [ "$1" = typescript ]; then start_with_node; else start_server; fi
    PRISM_API=$(context api) PRISM_TOKEN=$(context token) python3 -B programs/on_server.py outside "$@"
}

# write_typescript NAME
write_typescript() {
    echo "{agent: $1, command: [/node/bin/node, $1.ts], files: [$1.ts, package.json, node_modules/prism, node_modules/prism-runtime],
        python: none, idle_after: 200ms, volumes: [{name: shared, at: /outside}, {name: node, at: /node}]}" > "programs/$1.yaml"
}

example() {
    start_with_node
    write_typescript expenses; agent deploy programs/expenses.yaml
    says booked agent call expenses/ada claim '{"item": "a book", "amount": 30}'
    if agent call expenses/ada claim '{"item": "a book"}'; then false; fi
    agent send expenses/ada --subject claim '{"item": "a desk", "amount": 300}'
    soon has expenses/ada approvals.0.prompt 'Pay 300 to ada for a desk?'
    same "$(agent call expenses/ada total)" 30
    agent approve expenses/ada
    soon says '^330$' agent call expenses/ada total
    same "$(agent call expenses/bob total)" 0
}

daemon_restart() {
    start_with_node
    write_typescript patient; agent run programs/patient.yaml --detach
    held_at step; crash s1; release step; serve s1 "${volumes[@]}"
    soon agent send patient hello; completes patient
    has patient '[result, usage.tokens]' '["hello",7]'; same "$(effects)" step
}

actions() {
    start_with_node
    write_typescript tour; agent run programs/tour.yaml
    has tour '{key: value for key, value in vars(result).items() if key != "runs"}' '{"command":[3,"out\n"],"job":"COMPLETED","timer":"timer","values":true,"steps":300,"child":null}'
    has tour 'result.runs > 1' true; same "$(effects)" 'command values'
    write_typescript stuck; agent run programs/stuck.yaml --detach
    settles stuck FAILED; says 'can never settle' get stuck message
}

replayed_output() {
    start_with_node
    write_typescript chatty; agent run programs/chatty.yaml --detach; completes chatty
    soon says '^done$' agent logs chatty
    same "$(agent logs chatty | paste -sd ' ')" 'starting between working dying working done'
    says '^.prism replay. starting$' agent logs chatty --grep starting
}

external() {
    start_with_node
    remote() { PRISM_API=$(context api) PRISM_TOKEN=$token $node/bin/node programs/remote.ts; }
    echo '{agent: remote, external: true}' > remote.yaml; agent run remote.yaml --detach
    token=$(agent token remote --for program)
    remote > first.out & local first=$!
    soon step_has remote wait state WAITING
    remote > second.out & local second=$!
    wait $first; same "$(< first.out)" Stopped
    agent send remote hello; wait $second
    same "$(< second.out)" hello; has remote result hello; same "$(effects)" step
}

forks() {
    start_with_node
    write_typescript chooser; agent run programs/chooser.yaml --detach
    same "$(agent send chooser 'a bb' --wait) $(agent send chooser 'ccc d' --wait)" '" bb" "bb bbccc"'
    client() { (cd programs; PRISM_API=$(context api) PRISM_TOKEN=$(context token) "$@"); }
    same "$(client $node/bin/node --input-type=module -e 'import { Client } from "prism-runtime";
        const { delivery } = await new Client().agent("chooser").fork("second", { at: 1, message: "e" });
        console.log(await delivery.result());')" 'bb bbe'
    same "$(client env PYTHONPATH="$repo/sdk/python" python3 -B -c 'import prism; agent = prism.Client().agent("chooser")
print(agent.fork("third", message="f", resend=agent.fork_plan(at=1)).delivery.result())')" 'bb+ccc bbcccf'
}
