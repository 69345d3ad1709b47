sandbox: box
resources: {memory: 256Mi}
timeout: 1h
