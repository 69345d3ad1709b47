program() {
    step one '"receive": {}'; once "hello-$PRISM_AGENT_KEY"
    step two '"receive": {}'; once "bye-$PRISM_AGENT_KEY"
}
deploy() { write_spec chat "idle_after: 200ms, type: {}, env: {VERSION: $1}"; prismctl apply chat.yaml; }
type_has() { same "$(api agent-types/chat | field "$1")" "$2"; }
start_server; deploy 1; deploy 1; type_has version 1
for key in Al@x.org bob; do agent send "chat/$key" hi; waits_in "chat/$key" two; done

program() { call fail '{"message": "a bug"}'; }
deploy 2; soon has chat/bob '[version, state, fence]' '[2,"WAITING",1]'
agent send chat/Al@x.org again; settles chat/Al@x.org FAILED
type_has '[state, serving]' '["HALTED",1]'; soon has chat/bob '[version, fence]' '[1,1]'

agent rollback chat; soon has chat/Al@x.org state COMPLETED
same "$(effects)" 'hello-Al@x.org hello-bob bye-Al@x.org'

agent rm --type chat --state completed; type_has agents 1
fails accept-data-loss agent undeploy chat
agent undeploy chat --accept-data-loss; same "$(api agents | field items)" '[]'
