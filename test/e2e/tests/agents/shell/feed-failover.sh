. ./feed-reader.sh
program() {
    stream() { call stream "{\"step\": \"write\", \"attempt\": 1, \"offset\": $1, \"text\": \"$2\"}"; }
    begin write "$retry"
    stream 0 'né,'; hold write; stream 4 ' the end'; finish write '"result of write"'
    outgrow; step hear '"receive": {"subject": "go"}'
}
start_server; servers s1 s2 s3
for node in s1 s2 s3; do healthy s1 $node; prismctl node cordon $node; done
worker s1 w1; launch author 'idle_after: 200ms'; held_at write
token=$(agent token author --for browser)
use s2; feed follow=false > one; same "$(text one)" '[start]né,'

power_off s1; release write; waits_in author hear
soon feed follow=false "$(last_id one)"
use s3; feed follow=false "$(last_id one)" > two; same "$(text two)" ' the endcompletedunknownunknown'

# The journal moves into blobs after 30 seconds. Reading it starts no process.
soon grep -r 'result of write' s2/data/worker/agent-data
feed follow=true "$(last_id one)" > three & follower=$!
soon grep WAITING three; agent token author --revoke; wait $follower
same "$(text three)" ' the endcompletedunknownunknown[unauthenticated]'
has author '[state, fence]' '["WAITING",1]'
