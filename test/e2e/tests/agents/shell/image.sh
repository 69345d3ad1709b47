program() {
    http=curl
    once first; cat /version
    step mail '"receive": {}'
    once "as-$(id -u)"; call complete "{\"result\": \"$(cat /version)\"}"
}
start_server; load_image old
write_spec boxed 'image: tools, idle_after: 200ms'
agent run boxed.yaml > printed & client=$!
waits_in boxed mail; load_image new; agent send boxed hello; wait $client
same "$(< printed)" $'old\nold\n"old"'; same "$(agent state boxed steps | xargs)" 'first as-1000'
