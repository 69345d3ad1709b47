agent: chat
command: [python3, assistant.py]
files: [assistant.py, completions.py]
python: none
env:
  PROMPT: You are a shop assistant. Be brief.
  MODEL_URL: http://host.prism.internal:8399/v1
  MODEL: stand-in
  SHOP_URL: http://host.prism.internal:8399/orders
network: ["host.prism.internal:8399"]
resources: {cpu: 250m, memory: 128Mi}
rights: {}
