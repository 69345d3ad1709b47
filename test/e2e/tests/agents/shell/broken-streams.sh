program() {
    write() { begin "$1" && call stream "{\"step\": \"$1\", \"attempt\": 1, \"offset\": 0, \"text\": \"$2\"}"; }
    if write dies half; then hold dies; fi
    write fails half; call finish '{"name": "fails", "error": {"message": "no", "retry": false}}'
    write whole all; finish whole; write reused old; finish reused
    hold stash; call stash '{"number": 1, "state": null}'
    begin reused; write killed half; write stopped half; call cancel_steps '{"steps": ["stopped"]}'; hold stopped
}
stream() { api "agents/author/stream?step=$1" "${@:2}"; }
# reads STEP TEXT STATE
reads() { same "$(stream "$1&partial=true" -D headers)" "$2"; grep -q "x-stream-state: $3" headers; }
is_cut() {
    reads "$1" half "$2"; ends 22 stream "$1" -f
    local status=0; agent logs author --step "$1" > text || status=$?
    same "$status $(< text)" '1 half'
}
start_server; launch author 'grace: 100ms'; held_at dies; reads dies half running
stream 'dies&follow=true' > raw & raw=$!
agent logs author --step dies -f > followed & follower=$!
soon grep half raw; soon grep half followed; kill_program
if wait $raw; then false; fi
settles author PARKED; is_cut dies interrupted

# Neither an operator's result nor a stash makes the text complete.
agent resume author --result '"decided"'; held_at stash
if wait $follower; then false; fi
same "$(< followed)" half
outcomes() { is_cut dies interrupted; is_cut fails failed; reads whole all completed; agent logs author --step whole -f; }
outcomes; release stash; held_at stopped; outcomes
reads reused '' running; is_cut stopped cancelled

agent cancel author; settles author CANCELLED; soon step_has author killed state UNKNOWN; is_cut killed interrupted
