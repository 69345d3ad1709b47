program() { effect start; once write; step mail '"receive": {}'; }
start_server; launch victim 'idle_after: 200ms'; waits_in victim mail
halt s1; mv s1/data/worker/agent-data/default lost; serve s1

agent send victim hello
soon has victim '[state, reason]' '["PARKED","data_lost"]'; same "$(effects)" 'start write'
cp -aT lost s1/data/worker/agent-data/default; agent resume victim
completes victim; same "$(agent state victim steps)" write
