# Collection takes several passes, 30 seconds apart.
program() {
    if begin large; then
        echo "file of $PRISM_AGENT" > /agent/file; finish large "\"result of $PRISM_AGENT $(seq -s , 5000)\""
    fi
    step mail '"receive": {}'
    step large; reply_has "result of $PRISM_AGENT"; grep -q "file of $PRISM_AGENT" /agent/file
}
start_server
for name in kept removed; do launch $name 'idle_after: 200ms'; waits_in $name mail; done
stored() { grep -rl "$1" s1/data/worker/agent-data; }
stored 'file of removed'; stored 'result of removed'
agent rm removed
for _ in $(seq 300); do stored 'of removed' > /dev/null || break; sleep 1; done
ends 1 stored 'of removed'
agent send kept hello; completes kept
