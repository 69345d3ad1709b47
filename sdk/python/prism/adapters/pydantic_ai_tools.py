"""Runs a Pydantic AI tool call as a step, and records the usage of the agents that it delegates to."""

from __future__ import annotations

import copy
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from pydantic import ValidationError
from pydantic_ai import RunContext, RunUsage
from pydantic_ai.durable_exec import JSON_CODEC, CallToolResult

from ..agents.attempt import run_step
from ..agents.scope import Scope
from ..agents.session import Json
from ..errors import StepFailed
from .failure_details import FailureDetails

# Journals hold this key.
_USAGE = "prism_usage"


async def run_tool_step(
    scope: Scope,
    request: Json,
    call: Callable[[], Awaitable[Any]],
    retries: Callable[[Exception], bool],
    ctx: RunContext[Any],
) -> Json:
    """Return the call's outcome in the library's format, and add its delegates' usage to the run's."""
    details, total = FailureDetails(scope, request["name"]), ctx.usage

    async def attempt() -> Json:
        details.begin()
        # Parallel tools share the run's counters, so only a copy shows what this one has used.
        before, ctx.usage = copy.deepcopy(total), copy.deepcopy(total)
        try:
            return {**await call(), **_usage_since(before, ctx.usage)}
        except Exception:
            if used := _usage_since(before, ctx.usage):
                await details.record(used)
            raise
        finally:
            ctx.usage = total

    try:
        deps, code = {"deps": ctx.deps}, _function_of(ctx)
        recorded = await run_step(scope, request, attempt, retries, None, deps, shared=True, code=code)
    except StepFailed as failed:
        if type(failed) is StepFailed:  # A timeout or a cancellation leaves no details.
            _add_usage(total, details.read() or {})
        raise
    outcome = _as_outcome(recorded)
    _add_usage(total, outcome)
    return outcome


def _function_of(ctx: Any) -> object:
    """Return the program's function for the current call. Other tools, such as a server's, have none."""
    with suppress(AttributeError, KeyError, TypeError):
        tool = ctx.tool_manager.tools[ctx.tool_name]
        while hasattr(tool, "source_tool"):
            tool = tool.source_tool
        return tool.call_func.__self__.function
    return None


def _as_outcome(recorded: Any) -> Json:
    """An operator who resumes the agent gives the tool's plain return value."""
    if isinstance(recorded, dict) and "kind" in recorded:
        with suppress(ValidationError):
            JSON_CODEC.load(CallToolResult, recorded)
            return recorded
    return {"kind": "tool_return", "result": recorded}


def _usage_since(before: RunUsage, now: RunUsage) -> Json:
    return {} if now == before else {_USAGE: JSON_CODEC.dump(RunUsage, now - before)}


def _add_usage(total: RunUsage, record: Json) -> None:
    if used := record.pop(_USAGE, None):
        total.incr(JSON_CODEC.load(RunUsage, used))
