program() {
    if begin pay; then echo paid > /agent/receipt; effect pay; hold pay; finish pay; fi
    step build '"command": {"argv": ["sh", "-c", ". /outside/client.sh; effect build; hold build; echo built"]}'
    hold exit; echo last > /agent/last
}
start_server; cp client.sh outside; launch buyer

# The program finishes a step, then a command, and then exits, each while the daemon is away.
for point in pay build exit; do
    held_at $point; crash s1; release $point
    if [ $point = exit ]; then soon no_process; fi
    serve s1
done
completes buyer; has buyer fence 1; same "$(effects)" 'pay build'
step_has buyer build result.stdout built
same "$(agent state buyer receipt) $(agent state buyer last)" 'paid last'
