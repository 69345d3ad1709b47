. ./feed-reader.sh
program() {
    stream() { call stream "{\"step\": \"write\", \"attempt\": $PRISM_FENCE, \"offset\": $1, \"text\": \"$2\"}"; }
    begin write "$retry"
    stream 0 "draft $PRISM_FENCE,"; hold first; stream 8 ' more,'; hold second; stream 14 ' the end'; finish write
    call stash '{"fiber": "", "number": 1, "state": null}'; call complete '{}'
}
start_server; launch author; held_at first
token=$(agent token author --for browser)

feed follow=false > one; same "$(text one)" '[start]draft 1,'
release first; held_at second
feed follow=false "$(last_id one)" > two; same "$(text two)" ' more,'

feed follow=true "$(last_id two)" > three & follower=$!
soon grep RUNNING three; kill_program
soon grep 'more,' three; release second; wait $follower
same "$(text three)" '[retry]draft 2, more, the endcompleted[finished]'

# The stash has dropped a step whose end this reader missed.
feed follow=true "$(last_id two)" > four; same "$(text four)" '[expired][finished]'
