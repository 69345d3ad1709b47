program() {
    effect "$API_KEY"; echo "log $API_KEY"
    call stash "{\"number\": 1, \"state\": \"$API_KEY\"}"
    begin ask "\"input\": \"$API_KEY\""
    # The value is split between two chunks.
    call stream "{\"step\": \"ask\", \"attempt\": 1, \"offset\": 0, \"text\": \"${API_KEY%%-*}\"}"
    call stream "{\"step\": \"ask\", \"attempt\": 1, \"offset\": 3, \"text\": \"-${API_KEY#*-}\"}"
    finish ask "\"$API_KEY\"" "\"set\": [{\"key\": \"shared\", \"value\": \"$API_KEY\"}]"
    step print '"command": {"argv": ["printenv", "API_KEY"]}'
    call complete "{\"result\": \"$API_KEY\"}"
}
start_server; secret=not-a-real-key; echo $secret | prismctl secret set api-key
launch leaky 'secrets: [api-key]'; completes leaky; same "$(effects)" $secret

masks() { "$@" > shown; says '\*\*\*' cat shown; lacks real-key cat shown; }
masks get leaky result; masks agent state leaky; masks prismctl key get shared
masks agent get leaky --step ask; masks agent get leaky --step print
step_has leaky ask preview '"***"'
masks agent logs leaky; masks agent logs leaky --step ask
says 'Z log \*+$' agent logs leaky --grep '^log' --since 1h --timestamps
lacks . agent logs leaky --grep real-key; lacks . agent logs leaky --until 1h
soon has leaky instance null; soon ends 1 grep -rl $secret s1/data s1.log
