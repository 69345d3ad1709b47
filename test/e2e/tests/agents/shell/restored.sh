# The sub-agent keeps the first program, whose files include an empty one and one of several pieces.
program() {
    if [ "$PRISM_AGENT" = shop ]; then
        step spawn '"spawn": {"name": "till"}'; step join '"join": {"agent": "shop/till"}'
    else
        step order '"receive": {}'; once pay; once mail
        test -f empty; seq 500000 | cmp - numbers
    fi
}
start_server; write_spec shop 'idle_after: 200ms'; touch empty; seq 500000 > numbers
sed 's/files: .program.sh/&, empty, numbers/' shop.yaml > first.yaml
agent run first.yaml --detach; waits_in shop/till order; agent upgrade shop.yaml
prismctl backup cluster.prism; power_off s1

serve new --bootstrap --name=new; use new; healthy new new
prismctl restore cluster.prism 2> said; says '2 agents will park' cat said; lacks 'lacks the program' cat said
agent send shop/till go
soon has shop/till '[reason, step]' '["restored","pay"]'; agent resume shop/till --result null
soon has shop/till '[reason, step]' '["restored","mail"]'; agent release shop
completes shop; has shop/till state COMPLETED; same "$(effects)" mail
