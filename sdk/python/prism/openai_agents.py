"""Makes the runs of the OpenAI Agents SDK durable. Needs `openai-agents`.

    import prism.openai_agents

After this import, `Runner.run`, `run_sync` and `run_streamed` record each model request, tool call, handoff
and MCP request as a step, and charge tokens to the budget. Outside a Prism agent, they are unchanged.

A tool gets one attempt, and a crash during it parks the agent. `tool_policy` allows more. An outage of the
provider is retried, and its refusal is raised at once. The text of `run_streamed` goes to the step's stream
as it arrives. The program gets a response's events once the response is recorded, and the same in a replay.

A replay runs hooks, guardrails and dynamic instructions again, so their effects belong in steps.
"""

from .adapters.versions import require_supported

require_supported("openai_agents")
# ruff: noqa: E402

from .adapters.openai_agents_hooks import install as _install
from .adapters.openai_agents_policies import configure, outside_step, tool_policy
from .adapters.openai_agents_session import ActorSession

__all__ = ["ActorSession", "configure", "outside_step", "tool_policy"]

_install()
