"""Limits the retries of a model request in which the provider calls an MCP server.

Repeating such a request may repeat the server's effects, so it follows the policies of tool calls.
"""

from __future__ import annotations

from collections.abc import Mapping

from ..agents.steps import StepPolicy, current_step

# Anthropic's API and LangChain's class for it, and Pydantic AI's model for Claude Code.
_SERVER_OPTIONS = ("mcp_servers", "claude_agent_inherit_mcp_servers")
_TOOL_OPTIONS = ("tools", "openai_native_tools")
_TOOL_TYPES = ("mcp", "mcp_server", "mcp_toolset")
# The frameworks pass the contents of these on to the provider.
_NESTED_OPTIONS = ("extra_body", "model_kwargs")


def offers_mcp_server(options: object) -> bool:
    """Return whether the options of a model or request give the provider an MCP server."""
    if not isinstance(options, Mapping):
        return False
    lists = [options[name] for name in _TOOL_OPTIONS if isinstance(options.get(name), (list, tuple))]
    return (
        any(options.get(name) for name in _SERVER_OPTIONS)
        or any(isinstance(it, Mapping) and it.get("type") in _TOOL_TYPES for tools in lists for it in tools)
        or any(offers_mcp_server(options.get(name)) for name in _NESTED_OPTIONS)
    )


class HostedTools:
    """The hosted tools with effects that one request offers, each as its `tool_step_policy`."""

    def __init__(self, policies: list[StepPolicy]) -> None:
        self._policies = policies

    def __bool__(self) -> bool:
        return bool(self._policies)

    def crash_policy(self) -> StepPolicy:
        """Return the options that override those of the request's step."""
        return {"on_crash": "park"} if any(it.get("on_crash") != "retry" for it in self._policies) else {}

    def allow_retry(self, error: Exception) -> bool:
        """Return whether another attempt may follow the running one."""
        # A provider applies its rate limit before it calls any tool.
        is_rate_limit = getattr(error, "status_code", None) == 429
        return is_rate_limit or all(current_step().number < it["max_attempts"] for it in self._policies)
