agent: coding
command: [python3, coder.py]
files: [coder.py, acp_process.py, git_checkout.py, codex/start.sh, project.bundle]
python: .venv
environments: [codex/node_modules]
env:
  REPOSITORY: project.bundle
  ACP_COMMAND: sh codex/start.sh
model_apis: [openai]
ignore: [/codex/tmp, /codex/logs_*]
resources: {cpu: 500m, memory: 1Gi}
rights: {}
