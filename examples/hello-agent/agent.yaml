agent: greeter
command: [python3, agent.py]
files: [agent.py]
input: {name: world}
python: none
rights: {}
