program() { once setup; step one '"receive": {}'; once old-1; step two '"receive": {}'; once old-2; }
start_server; launch app 'idle_after: 200ms'; waits_in app one
agent run app.yaml --detach; has app fence 1

program() { once setup; step two '"receive": {}'; once new-2; }
write_spec app 'idle_after: 200ms'
fails upgrade agent run app.yaml --detach
agent send app go; waits_in app two; same "$(effects)" 'setup old-1'

agent upgrade app.yaml; agent send app go; completes app
same "$(effects)" 'setup old-1 new-2'; same "$(agent state app steps | xargs)" 'setup old-1 new-2'
