# Each program runs twice on the release in ./released, until it waits for the message `continue`.
# NAME-old then finishes on that release, and NAME after an upgrade. Both must do the same.
plain=(steps unions fibers lost-receive cancelled-task interrupted edited actors actor-mid-call)
adapters=(graph assistant)
all=("${plain[@]}" "${adapters[@]}")

# describe AGENT PYTHON SCRIPT
describe() {
    echo "{agent: $1, python: $2, command: [python3, $3], files: ['released_*.py'], idle_after: 500ms,
        env: {DO_NOT_TRACK: '1', LANGSMITH_TRACING: 'false'},
        volumes: [{name: shared, at: /outside}], resources: {memory: 512Mi}}" > "$1.yaml"
}
waits() { soon has "$1" '[state, instance]' '["WAITING",null]'; }
waits_or_parks() { test -e "outside/$1.waits" || has "$1" state PARKED; }
edit() {
    waits "$1"; agent upgrade "$1.yaml" --env EDITED=1; agent send "$1" go --subject edit
    # A release that checks replays parks the edited program.
    soon waits_or_parks "$1"
    test -e "outside/$1.waits" || agent resume "$1" --accept-divergence
}
begin() {
    agent run "$1.yaml" --detach
    case $1 in
        interrupted*) settles "$1" PARKED; return ;;
        edited*) edit "$1" ;;
    esac
    soon test -e "outside/$1.waits" || { agent logs "$1" >&2; false; }
    waits "$1"
}
journal() { api "agents/$1/steps?limit=1000" | field 'f"{step.name} {step.effect_key}" for step in items' | sort; }
names() { journal "$1" | cut -d ' ' -f 1 | sort; }
performed() { sed '/^unfinished/d; s/ .*//' "outside/$1.effects" | sort; }
finish() {
    case $1 in interrupted*) touch "outside/$1.repaired"; agent resume "$1" ;; esac
    agent send "$1" go --subject continue
    soon says 'COMPLETED|PARKED|FAILED' get "$1?wait=20s" state
    has "$1" state COMPLETED || { agent get "$1" --steps; agent logs "$1"; false; } >&2
}

current=$PATH PATH=$PWD/released:$PATH
start_server
for name in "${plain[@]}"; do for twin in "$name"{,-old}; do describe "$twin" none released_programs.py; done; done
for name in "${adapters[@]}"; do for twin in "$name"{,-old}; do describe "$twin" /opt/prism-test/agents "released_$name.py"; done; done
for name in "${all[@]}"; do begin "$name"; begin "$name-old"; done
for name in "${all[@]}"; do finish "$name-old"; journal "$name" > "$name.before"; done

upgrades() { prismctl events --kind cluster.upgraded | grep -c cluster.upgraded || true; }
earlier=$(upgrades)
halt s1; PATH=$current; serve s1; healthy s1 s1
soon says "^$((earlier + 1))$" upgrades

for name in "${all[@]}"; do
    echo "Replaying $name" >&2
    finish "$name"
    has "$name" result "$(get "$name-old" result)"
    same "$(journal "$name" | comm -13 - "$name.before")" ''
    same "$(performed "$name")" "$(performed "$name-old")"
    # An unfinished step may run again, with the same key.
    same "$(sort -u "outside/$name.effects" | cut -d ' ' -f 1 | uniq -d)" ''
done
for name in steps unions fibers interrupted edited; do same "$(names "$name")" "$(names "$name-old")"; done
