agent: research
command: [python3, research.py]
files: [research.py, model.py]
input: {topic: tidal power}
python: none
env:
  MODEL_URL: http://host.prism.internal:8399/v1
  MODEL: stand-in
network: ["host.prism.internal:8399"]
resources: {cpu: 250m, memory: 128Mi}
budget: {tokens: 100000}
rights: {}
