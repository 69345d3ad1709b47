program() {
    if begin large; then effect large; call finish @/outside/large.json; fi
    if begin huge "$retry"; then effect huge; call finish @/outside/huge.json; fi
    hold replay
    step large; echo "$reply" > /outside/replayed.json
}
start_server; prismctl node cordon s1; worker s1 w1
seq -s , 400000 > numbers
echo "{\"name\": \"large\", \"result\": \"$(< numbers)\"}" > outside/large.json
printf '{"name": "huge", "result": "%*s"}' $((16 << 20)) '' > outside/huge.json

launch bulky; held_at replay; kill_program; release replay; completes bulky
field result < outside/replayed.json | cmp - numbers
agent get bulky --step large -o json | field result | cmp - numbers
step_has bulky huge '[state, error.code, attempt]' '["FAILED","too_large",1]'
same "$(effects)" 'large huge'
