program() {
    stream() { call stream "{\"step\": \"write\", \"attempt\": $PRISM_FENCE, \"offset\": $1, \"text\": \"$2\"}"; }
    begin write "$retry"
    stream 0 "draft $PRISM_FENCE\\n"; hold write; stream 8 'the end\n'; finish write
}
start_server; launch author; held_at write
agent logs author --step write -f > followed & follower=$!
soon grep 'draft 1' followed; kill_program
soon grep 'draft 2' followed; release write; wait $follower
same "$(< followed)" $'draft 1\ndraft 2\nthe end'

same "$(api 'agents/author/stream?step=write&attempt=2&offset=8')" 'the end'
same "$(api 'agents/author/stream?step=write&attempt=1&offset=8')" $'draft 2\nthe end'
