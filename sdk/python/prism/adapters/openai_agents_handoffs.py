"""Makes each handoff of the OpenAI Agents SDK a step, so that a replay does not repeat `on_handoff`."""

from __future__ import annotations

import copy
import dataclasses
import inspect
from contextlib import suppress
from typing import Any

from agents import Handoff, RunContextWrapper
from agents.run_internal.run_steps import ToolRunHandoff

from ..agents.previews import preview
from ..agents.scope import current
from ..agents.steps import StepPolicy, current_step
from ..errors import UsageError
from .model_steps import run_model_step
from .openai_agents_policies import policy_of_tool, step_request

_NO_EFFECT: StepPolicy = {"on_crash": "retry", "max_attempts": 10, "writes": False}


def recorded_handoff(call: ToolRunHandoff) -> ToolRunHandoff:
    """Return a call whose handoff runs in a step."""
    handoff, has_callback = call.handoff, _has_callback(call.handoff)
    policy = policy_of_tool(handoff) if has_callback else _NO_EFFECT

    async def invoke(context: RunContextWrapper[Any], arguments: str) -> Any:
        target = handoff._agent_ref and handoff._agent_ref()
        refusal = UsageError(
            f"a replay cannot find the agent that the handoff {handoff.tool_name} selects; "
            "create one handoff for each agent with agents.handoff()"
        )
        if target is None:
            raise refusal

        async def attempt() -> str:
            if await handoff.on_invoke_handoff(context, arguments) is not target:
                raise refusal
            return handoff.agent_name

        def retries(_: Exception) -> bool:
            return has_callback and current_step().number < policy["max_attempts"]

        scope, shown = current(), preview({"to": handoff.agent_name})
        request = step_request(scope, "handoff", [call.tool_call.call_id, handoff.tool_name], policy, shown)
        await run_model_step(scope, request, attempt, retries, {"context": context.context})
        return target

    recorded = copy.copy(handoff)
    recorded.on_invoke_handoff = invoke
    return dataclasses.replace(call, handoff=recorded)


def _has_callback(handoff: Handoff[Any, Any]) -> bool:
    """Look for `on_handoff` in the library's closure. An unknown function may have effects."""
    with suppress(AttributeError, LookupError, TypeError):
        function: Any = handoff.on_invoke_handoff
        return inspect.getclosurevars(function.args[0]).nonlocals["on_handoff"] is not None
    return True
