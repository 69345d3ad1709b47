# One function for each test of coding.rs. The model answers with the number of commands in the whole conversation.
tools=/opt/prism-test
/usr/bin/python3 mock.py 8399 > mock.log 2>&1 &
soon grep -q Listening mock.log

git init -q project; echo original > project/notes.txt
git -C project add .; git -C project -c user.name=test -c user.email=test@example.com commit -qm First
git -C project bundle create -q ../project.bundle HEAD
# The extra argument identifies this test's program.
sed -i "s|^command: .*|command: [python3, coder.py, '$PWD']|
    s|^environments: .*|environments: [$tools/acp/node_modules, $tools/node]|
    s|^python: .*|python: $tools/agents|
    s|^model_apis: .*|model_apis: ['openai=http://host.prism.internal:8399/v1']|" coding.yaml
echo 'volumes: [{name: shared, at: /outside}]' >> coding.yaml
start_server --allow host-paths
agent deploy coding.yaml

# ask COMMAND [AGENT]: starts a turn, and waits for its approval.
ask() { agent send "${2:-coding/ada}" "run: $1" --wait > reply 2>&1 & turn=$!; asks Allow; }
# On a busy machine, the first start of Codex can outlast one wait.
asks() { soon says "$1" pending 2> /dev/null || soon says "$1" pending; }
pending() { agent approvals -o json | field 'it.prompt for it in items'; }
replies() { wait "$turn" || same "$(cat reply)" "$1"; says "$1" cat reply; }
# edit WORD [AGENT]
edit() { ask "echo $1 >> notes.txt" "${2:-}"; agent approve "${2:-coding/ada}"; }
notes() { agent state "${1:-coding/ada}" repo/notes.txt | xargs; }
program() { find-pids -x "(.*/)?python3 coder.py $PWD"; }
# shellcheck disable=SC2046 # A list of PIDs.
kill_coder() { kill -9 $(program); }
# This command has an effect outside the agent's directory, and then waits.
held='echo half >> notes.txt; echo paid >> /outside/effects; touch /outside/pay.held; until [ -e /outside/pay.released ]; do sleep 0.1; done'

kills() {
    ask "apply_patch <<'E'\\n*** Begin Patch\\n*** Add File: new.txt\\n+patched\\n*** End Patch\\nE"
    asks new.txt; says patched agent approvals -o json
    # Codex is frozen while it waits.
    soon has coding/ada state WAITING
    agent approve coding/ada; replies 'so far: 1'

    # One approval is enough for a request whose process has died.
    ask 'echo one >> notes.txt; echo once >> /outside/effects'
    kill_coder; agent approve coding/ada; replies 'so far: 2'
    same "$(notes), $(effects)" 'original one, once'

    ask "$held"; agent approve coding/ada; held_at pay
    kill_coder; asks 'may already have run'
    release pay; agent approve coding/ada --deny; replies 'may already have run'
    same "$(notes), $(effects)" 'original one, once paid'

    edit two; replies 'so far: 4'
    same "$(agent call coding/ada diff | grep -oE '\+(patched|one|two|half)' | xargs)" '+patched +one +two'
}

failed_process() {
    edit one; replies 'so far: 1'
    # The command kills the Codex process that started it.
    ask 'echo once >> /outside/effects; kill -9 $PPID'; agent approve coding/ada
    ends 1 wait "$turn"; says 'may already have run' cat reply
    edit two; replies 'so far: 3'
    same "$(notes), $(effects)" 'original one two, once'
}

fork() {
    ask 'echo one >> notes.txt'; kill_coder; agent approve coding/ada; replies 'so far: 1'
    ask 'echo two >> notes.txt; echo once >> /outside/effects'; agent approve coding/ada; replies 'so far: 2'
    agent fork coding/ada --at 1 --as coding/other
    same "$(notes coding/other)" 'original one'
    edit three coding/other; replies 'so far: 2'
    same "$(notes coding/other), $(notes), $(effects)" 'original one three, original one two, once'
}

patch_of_any_files() {
    ask 'git commit --allow-empty -m Empty && git init -q app && echo nested > app/file && printf "\351" >> notes.txt'
    agent approve coding/ada; replies 'so far: 1'
    agent call coding/ada diff | python3 -c 'import json, sys; sys.stdout.write(json.load(sys.stdin))' > changes.patch
    git -C project apply ../changes.patch
    says '^[+]nested' cat changes.patch
    same "$(wc -c < project/notes.txt) $(ls -A project/app)" '10 file'
}

patch_of_committed_repository() {
    ask 'git clone -q . app && git add --all && git commit -m App'
    agent approve coding/ada; replies 'so far: 1'
    agent call coding/ada diff | python3 -c 'import json, sys; sys.stdout.write(json.load(sys.stdin))' > changes.patch
    git -C project apply ../changes.patch
    cmp project/notes.txt project/app/notes.txt
}
