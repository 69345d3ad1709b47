"""Wraps the functions of the OpenAI Agents SDK that contact the outside. They are unchanged outside an agent.

The library's public extension points miss too much: agents behind handoffs, the runs of delegates and
guardrails, and tools that a hook adds.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from importlib.machinery import ModuleSpec, PathFinder
from typing import Any

from agents.run import AgentRunner
from agents.run_internal import run_loop, tool_execution, turn_resolution
from agents.tracing.provider import DefaultTraceProvider

from ..agents.scope import in_agent, reading_scope
from .openai_agents_handoffs import recorded_handoff
from .openai_agents_models import DurableModel
from .openai_agents_runs import begin_run
from .openai_agents_tools import ToolCall

Function = Callable[..., Any]
_MCP_MODULE = "agents.mcp.server"


@functools.cache
def install() -> None:
    """Install all hooks."""
    _wrap(AgentRunner, "run", _run)
    _wrap(AgentRunner, "run_streamed", _run_streamed)
    _wrap(run_loop, "get_model", lambda native, *args, **kwargs: DurableModel(native(*args, **kwargs)))
    _wrap(tool_execution, "_invoke_function_tool_with_metadata", _invoke_tool)
    _wrap(turn_resolution, "execute_handoffs", _execute_handoffs)
    _wrap(DefaultTraceProvider, "create_trace", _unless_replaying)
    _wrap(DefaultTraceProvider, "create_span", _unless_replaying)
    if _MCP_MODULE in sys.modules:
        _install_mcp()
    else:
        sys.meta_path.insert(0, _McpFinder())


def _wrap(owner: object, name: str, hook: Function) -> None:
    native = getattr(owner, name)

    @functools.wraps(native)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return hook(native, *args, **kwargs) if in_agent() else native(*args, **kwargs)

    setattr(owner, name, wrapper)


async def _run(native: Function, runner: AgentRunner, starting_agent: Any, input: Any, **options: Any) -> Any:
    scope, end = begin_run(starting_agent, input, options)
    try:
        with scope:
            return await native(runner, starting_agent, input, **options)
    finally:
        end()


def _run_streamed(
    native: Function, runner: AgentRunner, starting_agent: Any, input: Any, **options: Any
) -> Any:
    scope, end = begin_run(starting_agent, input, options)
    try:
        with scope:  # The run's task inherits the scope.
            result = native(runner, starting_agent, input, **options)
    except BaseException:
        end()
        raise
    result.run_loop_task.add_done_callback(lambda _: end())
    return result


def _invoke_tool(
    native: Function, *, function_tool: Any, context: Any, arguments: str, **options: Any
) -> Any:
    return ToolCall(native, function_tool, context, arguments).run(**options)


def _execute_handoffs(native: Function, *, run_handoffs: list[Any], **options: Any) -> Any:
    return native(run_handoffs=[recorded_handoff(call) for call in run_handoffs], **options)


def _unless_replaying(native: Function, *args: Any, **options: Any) -> Any:
    """Disable a trace or span that an earlier process has already exported, and so all spans inside it."""
    if reading_scope().session.history.is_ahead():
        options["disabled"] = True
    return native(*args, **options)


def _install_mcp() -> None:
    from . import openai_agents_mcp

    openai_agents_mcp.install()


class _McpFinder:
    """Installs the hooks for MCP when the program imports its client, which takes as long as the library."""

    def find_spec(self, name: str, path: Any, target: Any = None) -> ModuleSpec | None:
        if name != _MCP_MODULE or not (spec := PathFinder.find_spec(name, path)) or not spec.loader:
            return None
        load = spec.loader.exec_module

        def exec_module(module: Any) -> None:
            load(module)
            _install_mcp()

        vars(spec.loader)["exec_module"] = exec_module
        return spec
