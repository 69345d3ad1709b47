program() {
    once quote
    if begin pay '"input": "INV-1042"'; then effect pay; hold "pay-$PRISM_FENCE"; fi
    call complete "{\"result\": $reply}"
}
parks() { soon has payer '[state, reason, step]' '["PARKED","unknown_outcome","pay"]'; soon no_process; }
start_server; launch payer

held_at pay-1; kill_program; parks
says 'unknown.*INV-1042' agent get payer; says '1 parked' prismctl info; says 'payer *PARKED' prismctl top --once
fails --retry agent resume payer; same "$(effects)" 'quote pay'
agent resume payer --retry; soon says '^quote pay pay$' effects; kill_program; parks
agent resume payer --result '{"paid": true}'
completes payer; has payer result.result '{"paid":true}'; same "$(effects)" 'quote pay pay'
