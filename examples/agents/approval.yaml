agent: approval
command: [python3, approval.py]
files: [approval.py, model.py]
input: {news: the cluster has ten new nodes}
python: none
env:
  MODEL_URL: http://host.prism.internal:8399/v1
  MODEL: stand-in
network: ["host.prism.internal:8399"]
resources: {cpu: 250m, memory: 128Mi}
budget: {tokens: 100000}
rights: {topics: [announcements]}
