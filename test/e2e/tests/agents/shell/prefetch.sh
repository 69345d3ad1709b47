# The name of an agent ends with its number of steps. Its second run waits at the test's signals.
program() {
    call start '{}'
    for number in $(seq "${PRISM_AGENT##*-}"); do
        if [ "$PRISM_FENCE" = 2 ]; then
            case $PRISM_AGENT:$number in
                edited-*:6) once unrecorded ;;
                *:1 | adopted-*:6) hold "$PRISM_AGENT-$number" ;;
            esac
        fi
        if begin "step-$number" '"skippable": false'; then effect "$PRISM_AGENT"; finish "step-$number" "$number"; fi
        reply_has "\"result\":$number," || [ "$PRISM_FENCE" = 1 ]
    done
    if [ "$PRISM_FENCE" = 2 ]; then hold "$PRISM_AGENT-end"; fi
    step wake '"receive": {}'; once "new-$PRISM_AGENT"
}
commands() { http-request -H "Authorization: Bearer $(context token)" "$(context api)/metrics" | sed -n 's/^prism_control_commands_total //p'; }
wake() { launch "$1" 'idle_after: 200ms'; waits_in "$1" wake; agent send "$1" go; held_at "$1-1"; }
# ran EFFECT TIMES
ran() { same "$(grep -cx "$1" outside/effects)" "$2"; }
start_server; prismctl node cordon s1; worker s1 w1

# The leader's work does not grow with the replay. Reports of usage are commands too.
for steps in 40 80; do
    name=counted-$steps; wake "$name"; before=$(commands)
    release "$name-1"; held_at "$name-end"; (($(commands) - before < 30))
    release "$name-end"; completes "$name"; ran "$name" "$steps"; ran "new-$name" 1
done

# The leader learns of the steps that the node has answered, and names the first that is missing.
wake edited-10; release edited-10-1; settles edited-10 PARKED
has edited-10 divergence.recorded.name step-6; ran unrecorded 0

# The next daemon does not know those steps, which must not look like a divergence.
wake adopted-10; release adopted-10-1; held_at adopted-10-6; crash w1; start w1 --role=worker --name=w1
release adopted-10-6; release adopted-10-end; completes adopted-10; ran adopted-10 10; ran new-adopted-10 1
