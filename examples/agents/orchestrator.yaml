agent: orchestrator
command: [python3, orchestrator.py]
files: [orchestrator.py, model.py, experiment.py]
input: {trials: 12}
python: none
env:
  MODEL_URL: http://host.prism.internal:8399/v1
  MODEL: stand-in
network: ["host.prism.internal:8399"]
resources: {cpu: 250m, memory: 128Mi}
budget: {tokens: 100000}
rights: {spawn: [grid, random, climb]}
