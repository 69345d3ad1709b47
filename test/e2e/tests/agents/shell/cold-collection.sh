# The agent `kept` has left memory while collection and repair run. Its journal is too large to leave without an archive.
program() {
    if begin large; then
        echo "file of $PRISM_AGENT" > /agent/file; finish large "\"result of $PRISM_AGENT $(seq -s , 5000)\""
    fi
    if [ "$PRISM_AGENT" = kept ]; then steps=80; else steps=1; fi
    for number in $(seq $steps); do
        if begin "step-$number"; then finish "step-$number" "\"journal of $PRISM_AGENT $(seq -s , 240)\""; fi
    done
    step mail '"receive": {}'
    step step-1; reply_has "journal of $PRISM_AGENT"
    step large; reply_has "result of $PRISM_AGENT"; grep -q "file of $PRISM_AGENT" /agent/file
}
export PRISM_COOL_AFTER=0s
start_server
for name in kept removed; do launch $name 'idle_after: 200ms'; done
for number in 20 40 60 80; do soon step_has kept step-$number state COMPLETED; done
for name in kept removed; do waits_in $name mail; done
stored() { grep -rl "$2" "$1/data/worker/agent-data"; }
stored s1 'file of removed'; soon stored s1 'journal of kept'
agent rm removed
for _ in $(seq 300); do stored s1 'of removed' > /dev/null || break; sleep 1; done
ends 1 stored s1 'of removed'

servers s1 s2; healthy s1 s2
for kind in file result journal; do stored s1 "$kind of kept"; soon stored s2 "$kind of kept"; done
agent send kept hello; completes kept
