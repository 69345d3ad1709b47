#!/bin/sh
# Starts Codex as an ACP agent, with its conversation in the agent's directory.
set -eu
export CODEX_HOME=/agent/codex NO_BROWSER=1 DEFAULT_AUTH_REQUEST='{"methodId": "api-key"}'
# Prism is the sandbox. In this mode, Codex asks before it runs a command or edits a file.
export CODEX_ACP_EXTERNAL_SANDBOX=true INITIAL_AGENT_MODE=external-sandbox

mkdir -p "$CODEX_HOME"
cat > "$CODEX_HOME/config.toml" << END
check_for_update_on_startup = false
cli_auth_credentials_store = "ephemeral"
analytics.enabled = false
feedback.enabled = false
features.plugins = false
features.shell_snapshot = false
skills.bundled.enabled = false
END
[ -z "${MODEL:-}" ] || echo "model = '$MODEL'" >> "$CODEX_HOME/config.toml"
[ -z "${OPENAI_BASE_URL:-}" ] || echo "openai_base_url = '$OPENAI_BASE_URL'" >> "$CODEX_HOME/config.toml"
exec codex-acp
