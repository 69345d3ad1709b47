program() {
    if [ "$PRISM_AGENT" = files ]; then once write; else begin big; finish big "\"$(printf %020000d 0)\""; fi
    hold "$PRISM_AGENT"
}
metrics() { http-request -H "Authorization: Bearer $(context token)" "$(context api)/metrics"; }
# A file in place of the namespace's directory makes every write fail.
start_server; store=s1/data/worker/agent-data; mkdir -p $store; touch $store/default
for name in files result; do
    launch $name; soon has $name '[state, reason]' '["RUNNING","save_blocked"]'
    says 'blocked.*os error' agent get $name; says 'blocked.*os error' prismctl explain $name
done
says '2 blocked saves' prismctl info; says 'files.*blocked' prismctl top --once
says '^prism_agent_saves_blocked 2' metrics
prismctl namespace create other; same "$(api 'overview?namespace=other' | field '[agents.blocked_saves, agents_needing_attention]')" '[0,[]]'

rm $store/default; held_at files; held_at result
has files reason null; says '0 blocked saves' prismctl info
