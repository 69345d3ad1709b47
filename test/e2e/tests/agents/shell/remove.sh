program() {
    mark=$(cat /outside/mark); echo "$mark"
    begin write; echo "$mark" > /agent/file
    call stream "{\"step\": \"write\", \"attempt\": 1, \"offset\": 0, \"text\": \"$mark\"}"
    finish write
    if [ "$PRISM_AGENT" = doomed ]; then step spawn '"spawn": {"name": "child"}'; fi
    hold "${PRISM_AGENT#*/}"
}
start_server; echo written-by-the-agent > outside/mark
launch doomed 'grace: 1s'; held_at doomed; held_at child
for name in doomed doomed/child; do get $name id; get $name instance; done > ids
files() { { find s1/data /sys/fs/cgroup 2> /dev/null || true; } | grep -Ff ids; }
contents() { grep -rlFf outside/mark --exclude-dir=agent-data s1/data; }
files; contents; says . blobs s1

agent rm doomed
no_process; same "$(api agents | field items)" '[]'
soon ends 1 files; soon ends 1 contents; lacks "$PWD/s1/" cat /proc/self/mounts
