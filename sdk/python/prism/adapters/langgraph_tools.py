"""Makes each call of a LangChain tool in a graph a step."""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import itertools
import json
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from contextlib import asynccontextmanager
from typing import Any

from langchain_core.messages import ToolMessage
from langchain_core.runnables import ensure_config
from langchain_core.tools import BaseTool
from langgraph.types import interrupt
from pydantic import ValidationError

from .._dual import BLOCKING, block, call_user
from .._json import digest
from ..agents import steps
from ..agents.previews import preview
from ..errors import UsageError
from .langgraph_carried import tool_call
from .langgraph_scopes import began_in_older_sdk, invoked_scope
from .langgraph_steps import ATTEMPTS, AddedStep, enclosing_kind, fingerprint
from .langgraph_tasks import TaskScope
from .provider_errors import tool_step_policy

_SCRATCHPAD = "__pregel_scratchpad"
_OPERATOR_RETRIES_MAX = 100


def own_policy(owner: Any) -> Any:
    """Return the step options in the metadata of a tool or model. `False` means that it needs no step."""
    policy = (owner.metadata or {}).get("prism", {})
    allowed = steps.StepPolicy.__annotations__.keys()
    if policy is not False and not (isinstance(policy, dict) and policy.keys() <= allowed):
        raise UsageError(
            f"invalid `prism` metadata {policy!r}; use False, or a dict of: {', '.join(allowed)}"
        )
    return policy


def _is_step(function: Any) -> bool:
    if getattr(getattr(function, "__code__", None), "co_filename", None) == steps.step.__code__.co_filename:
        return True
    return hasattr(function, "__wrapped__") and _is_step(function.__wrapped__)


def _scope_for(tool: BaseTool, names: tuple[str, str]) -> TaskScope | None:
    """Return the scope for a call's step, unless it needs none. `names` may hold the tool's function."""
    scope = invoked_scope()
    if not (scope and scope.session.replays) or own_policy(tool) is False:
        return None
    if scope.attempt and enclosing_kind(scope) != "tool":
        return None
    return None if any(_is_step(getattr(tool, name, None)) for name in names) else scope


async def _call(
    scope: TaskScope, tool: BaseTool, run: Callable[..., Any], given: Any, options: dict[str, Any]
) -> Any:
    arguments = tool._filter_injected_args(given) if isinstance(given, dict) else {"input": given}
    call_id, history = options.get("tool_call_id"), scope.session.history
    policy = {"on_exhausted": "raise", **tool_step_policy(own_policy(tool))}
    # Traces and the dashboard read the tool's name here, so an argument must not replace it.
    shown = {"arguments": arguments} if "tool" in arguments else arguments
    policy["preview"] = preview({"tool": tool.name, **shown})
    retries = policy["max_attempts"] != 1
    if scope.attempt and ATTEMPTS[scope.attempt].guards(scope) and not own_policy(tool):
        # The operator's decision on the enclosing tool also covers this call.
        policy.update(on_crash="retry", max_attempts=_OPERATOR_RETRIES_MAX)
    step = AddedStep(scope, "tool", "tool", fingerprint([tool.name, call_id, arguments]), policy)
    step.code = getattr(tool, "func", None) or getattr(tool, "coroutine", None)
    step.retries = lambda error: retries and not isinstance(error, ValidationError)
    is_older = began_in_older_sdk(scope.graph_run.database)
    # Inside a new step, the steps that the tool has already recorded would get other names and run again.
    if is_older and step.name not in history and scope.memo.path in history.paths:
        return await call_user(lambda: run(**options))
    config = ensure_config(options.get("config"))
    scratchpad: Any = config["configurable"].get(_SCRATCHPAD)
    # LangGraph numbers a task's subgraphs in the order of their calls, which a replay would shift.
    subgraphs = itertools.count(int(digest(scope.memo.relative(step.name))[:10], 16) * 1000 + 1)

    def count_interrupt() -> Any:
        step.notes["interrupts"] += 1
        return scratchpad.interrupt_counter()

    def attempt() -> Any:
        step.notes["interrupts"] = 0
        if not scratchpad:
            return run(**options)
        counter = scratchpad.subgraph_counter if is_older else subgraphs.__next__
        own = dataclasses.replace(scratchpad, interrupt_counter=count_interrupt, subgraph_counter=counter)
        configurable = {**config["configurable"], _SCRATCHPAD: own}
        return run(**{**options, "config": {**config, "configurable": configurable}})

    async with _in_order(scope, scratchpad):
        result = await step.run(attempt)
        # Answers are matched by position, so a later interrupt must not get those that this call took.
        for _ in range(result.notes["interrupts"] if result.replayed and result.notes else 0):
            interrupt(None)
    if result.notes is None and call_id:
        text = result.value if isinstance(result.value, str) else json.dumps(result.value)
        return ToolMessage(text, tool_call_id=call_id, name=tool.name)
    return result.value


@asynccontextmanager
async def _in_order(scope: TaskScope, scratchpad: Any) -> AsyncIterator[None]:
    """Run a resumed task's calls one at a time, so that each answer reaches the call that asked."""
    is_resumed = scratchpad and (scratchpad.resume or scratchpad.get_null_resume(False) is not None)
    # A blocking call on an event loop cannot wait for the loop's tasks.
    if not is_resumed or (BLOCKING.get() and asyncio._get_running_loop()):
        yield
        return
    done: Future[None] = Future()
    scope.queued_calls.append(done)
    try:
        for earlier in scope.queued_calls[: scope.queued_calls.index(done)]:
            earlier.result() if BLOCKING.get() else await asyncio.shield(asyncio.wrap_future(earlier))
        yield
    finally:
        done.set_result(None)


@functools.cache
def install() -> None:
    """Hook the base class, because a node may create or call a tool anywhere."""
    native_run, native_arun = BaseTool.run, BaseTool.arun

    @functools.wraps(native_run)
    def run(tool: BaseTool, tool_input: Any, *args: Any, **options: Any) -> Any:
        call = functools.partial(native_run, tool, tool_input, *args)
        scope = _scope_for(tool, ("func", "_run"))
        with tool_call(tool, tool_input, options):
            return block(_call(scope, tool, call, tool_input, options)) if scope else call(**options)

    @functools.wraps(native_arun)
    async def arun(tool: BaseTool, tool_input: Any, *args: Any, **options: Any) -> Any:
        call = functools.partial(native_arun, tool, tool_input, *args)
        inherits = type(tool)._arun is BaseTool._arun
        function = "coroutine" if getattr(tool, "coroutine", None) else "func"
        scope = _scope_for(tool, (function, "_run" if inherits else "_arun"))
        with tool_call(tool, tool_input, options):
            return await (_call(scope, tool, call, tool_input, options) if scope else call(**options))

    BaseTool.run, BaseTool.arun = run, arun  # type: ignore[method-assign,assignment]
