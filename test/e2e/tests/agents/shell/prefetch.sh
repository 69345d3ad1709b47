# The name of an agent ends with its number of steps. Its second run waits at the test's signals.
program() {
    call start '{}'
    if [ "$PRISM_FENCE" = 2 ]; then hold "$PRISM_AGENT-1"; fi
    case $PRISM_AGENT in
        counted-*) /usr/bin/python3 -IS /outside/many_steps.py "${PRISM_AGENT##*-}" ;;
        *) for number in $(seq "${PRISM_AGENT##*-}"); do
            case $PRISM_FENCE:$PRISM_AGENT:$number in
                2:edited-*:6) once unrecorded ;;
                2:adopted-*:6) hold "$PRISM_AGENT-6" ;;
            esac
            if begin "step-$number" '"skippable": false'; then effect "$PRISM_AGENT"; finish "step-$number" "$number"; fi
            reply_has "\"result\":$number," || [ "$PRISM_FENCE" = 1 ]
        done ;;
    esac
    if [ "$PRISM_FENCE" = 2 ]; then hold "$PRISM_AGENT-end"; fi
    step wake '"receive": {}'; once "new-$PRISM_AGENT"
}
commands() { http-request -H "Authorization: Bearer $(context token)" "$(context api)/metrics" | sed -n 's/^prism_control_commands_total //p'; }
wake() { launch "$1" 'idle_after: 200ms'; waits_in "$1" wake; agent send "$1" go; held_at "$1-1"; }
# ran EFFECT TIMES
ran() { same "$(grep -cx "$1" outside/effects)" "$2"; }
cp many_steps.py outside; start_server; prismctl node cordon s1; worker s1 w1

# The leader's work does not grow with the replay. A run also reports its CPU time, in one command a second.
for steps in 40 80; do
    name=counted-$steps; wake "$name"; started=$SECONDS; before=$(commands)
    release "$name-1"; held_at "$name-end"; used=$(($(commands) - before))
    ((used < 20 + SECONDS - started)) || same "$used commands in $((SECONDS - started)) s" 'under 20, plus one a second'
    release "$name-end"; completes "$name"; ran "$name" "$steps"; ran "new-$name" 1
done

# The leader learns of the steps that the node has answered, and names the first that is missing.
wake edited-10; release edited-10-1; settles edited-10 PARKED
has edited-10 divergence.recorded.name step-6; ran unrecorded 0

# The next daemon does not know those steps, which must not look like a divergence.
wake adopted-10; release adopted-10-1; held_at adopted-10-6; crash w1; start w1 --role=worker --name=w1
release adopted-10-6; release adopted-10-end; completes adopted-10; ran adopted-10 10; ran new-adopted-10 1
