# Finished jobs and sleeping agents work as usual after they have left memory, also after a restart.
program() {
    step mail '"receive": {}'; once read
    step more '"receive": {}'; step nap '"sleep": {"for": "2s"}'; once "woke-$VERSION"
}
deploy() { write_spec chat "idle_after: 200ms, type: {}, env: {VERSION: $1}"; prismctl apply chat.yaml; }
metrics() { http-request -H "Authorization: Bearer $(context token)" "$(context api)/metrics"; }
# has_cooled KIND
has_cooled() { soon says "^prism_cold_records.kind=\"$1\". 1\$" metrics; }

export PRISM_COOL_AFTER=0s
start_server
cat > flaky.sh <<'END'
echo "task $PRISM_TASK_INDEX ran" >&2
[ "$PRISM_TASK_INDEX" = 0 ] || [ -e /outside/fixed ] || exit 1
echo "{\"n\": 4$PRISM_TASK_INDEX}"
END
echo '{job: flaky, command: [sh, flaky.sh], files: [flaky.sh], python: none, array: 2, retries: 0,
    volumes: [{name: shared, at: /outside}], resources: {cpu: 50m, memory: 32Mi}}' > flaky.yaml
prismctl job submit flaky.yaml
soon says PARTIALLY_COMPLETED prismctl job ls
deploy 1; agent send chat/bob hi; waits_in chat/bob more
has_cooled job; has_cooled agent

crash s1; serve s1; healthy s1 s1
has_cooled job; has_cooled agent
says '"n": ?40' api jobs/flaky/results
says 'task 1 ran' api 'jobs/flaky/logs?task=1&stream=stderr'
touch outside/fixed; prismctl job retry flaky; prismctl job wait flaky
has_cooled job; says '"n": ?41' prismctl job results flaky -o json

deploy 2; soon has chat/bob version 2; has_cooled agent
agent send chat/bob again
completes chat/bob; has chat/bob "fence >= 3" true; same "$(effects)" "read woke-2"
has_cooled agent; says 'chat/bob .*COMPLETED' agent ls
