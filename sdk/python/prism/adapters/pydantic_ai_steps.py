"""Runs the operations of a Pydantic AI agent as steps."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from pydantic_ai import MCPServerTool, RunContext
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    CapabilityOperationId,
    DurableOperationConfig,
    DurableOperationId,
    EventStreamHandlerId,
    JournalCallableOperationBackend,
    ModelCompactMessagesId,
    ModelCountTokensId,
    ModelRequestId,
    ToolsetCallToolId,
    ToolsetGetInstructionsId,
    ToolsetGetToolsId,
    is_non_retryable,
    record_durable_unit,
)
from pydantic_ai.messages import ModelResponse
from pydantic_ai.models import ModelRequestParameters

from ..agents.attempt import run_step
from ..agents.previews import preview
from ..agents.scope import Scope, current
from ..agents.session import Json
from ..agents.steps import StepPolicy, current_step, report_usage
from .hosted_tools import HostedTools, offers_mcp_server
from .model_steps import run_model_step
from .provider_errors import INCOMPLETE_STREAM
from .pydantic_ai_mcp import McpConnection
from .pydantic_ai_prompts import RUN_PROMPT
from .pydantic_ai_tools import run_tool_step

TOOL_PREVIEW: ContextVar[str] = ContextVar("prism_tool_preview", default="")
_CHARGED = (ModelRequestId, ModelCompactMessagesId)
# The operations that ask a provider or an MCP server, and have no effects.
_REMOTE = (*_CHARGED, ModelCountTokensId, ToolsetGetToolsId, ToolsetGetInstructionsId)


class StepBackend(JournalCallableOperationBackend[StepPolicy]):
    """`outage_policy` applies to connecting to an MCP server before a tool call.

    `hosted_policy` applies to the MCP servers that the provider calls during a request.
    """

    def __init__(
        self,
        agent: str,
        model: str | None,
        config: DurableOperationConfig[StepPolicy],
        outage_policy: StepPolicy,
        hosted_policy: StepPolicy,
    ) -> None:
        super().__init__(agent_name=agent, default_model_id=model, config=config)
        self._outage_policy, self._hosted_policy = outage_policy, hosted_policy

    def execution_attempt(self) -> int:
        return current_step().number

    async def execute(
        self,
        *,
        operation_id: DurableOperationId,
        name: str,
        body: Callable[[], Awaitable[object]],
        cache_key: tuple[object, ...],
        config: StepPolicy,
    ) -> object:
        ctx = next((part for part in cache_key if isinstance(part, RunContext)), None)
        mcp, executed = McpConnection.of(operation_id, ctx), False

        async def run() -> object:
            nonlocal executed
            executed = True
            if mcp:
                await mcp.drop_if_broken()
            payload: Any = await body()
            if isinstance(operation_id, _CHARGED):
                response = JSON_CODEC.load(ModelResponse, payload.get("response", payload))
                _charge(response)
                if _ended_early(response):
                    raise ConnectionError(INCOMPLETE_STREAM)
            return payload

        scope, prompt = current(), RUN_PROMPT.get()
        if isinstance(operation_id, ModelRequestId) and prompt:
            if scope is prompt.scope:
                prompt.check_calls()
            await prompt.record()
        request = {**_request(scope, operation_id, name, cache_key), **config}
        deps = {"deps": ctx.deps} if ctx and not isinstance(operation_id, ModelRequestId) else None
        if isinstance(operation_id, ToolsetCallToolId) and ctx:
            if mcp:
                options = {**(prompt or scope).step_defaults, **self._outage_policy}
                await mcp.open_before(scope, request["name"], options)
            result = await run_tool_step(scope, request, run, _retries, ctx)
        elif isinstance(operation_id, ModelRequestId) and any(map(_has_mcp_server, cache_key)):
            hosted = HostedTools([self._hosted_policy])
            request.update(hosted.crash_policy())
            result = await run_model_step(
                scope, request, run, lambda it: _retries(it) and hosted.allow_retry(it)
            )
        elif isinstance(operation_id, _REMOTE):
            result = await run_model_step(scope, request, run, _retries, deps)
        else:
            result = await run_step(scope, request, run, _retries, None, deps, shared=True)
        record_durable_unit(executed=executed)
        return result


def _retries(error: Exception) -> bool:
    return not is_non_retryable(error)


def _has_mcp_server(part: object) -> bool:
    """Examine one input of a request. The model's settings are among them."""
    if isinstance(part, ModelRequestParameters):
        return any(isinstance(tool, MCPServerTool) for tool in part.native_tools)
    return offers_mcp_server(part)


def _request(scope: Scope, operation: DurableOperationId, name: str, key: tuple[object, ...]) -> Json:
    inputs = [name, _identity(operation, key)]
    if isinstance(operation, ToolsetCallToolId):
        request = scope.request("tool", inputs, ordered=True)
        return {**request, **scope.step_defaults, "preview": TOOL_PREVIEW.get()}
    request, prompt = scope.request(name.rpartition("__")[2], inputs, ordered=True), RUN_PROMPT.get()
    request["preview"] = preview({"prompt": prompt.text}) if prompt and isinstance(prompt.text, str) else ""
    return {**request, **(prompt or scope).step_defaults}


def _identity(operation: DurableOperationId, key: tuple[Any, ...]) -> list[object]:
    """Select the inputs that tell parallel operations apart. Messages have timestamps, so they cannot."""
    identity: list[object] = [
        (part.run_step, part.tool_call_id) for part in key if isinstance(part, RunContext)
    ]
    if isinstance(operation, EventStreamHandlerId):
        identity += [getattr(key[0], name, None) for name in ("event_kind", "tool_call_id")]
    if isinstance(operation, CapabilityOperationId):
        identity.append({name: value for name, value in key[1].items() if isinstance(value, (str, int))})
    return identity


def _ended_early(response: ModelResponse) -> bool:
    """Only the models whose provider always sends a final event report this state."""
    reason = response.finish_reason or (response.provider_details or {}).get("finish_reason")
    return response.state == "incomplete" and not reason


def _charge(response: ModelResponse) -> None:
    cost = response.usage.cost
    if cost is None and response.model_name:
        with suppress(LookupError, ValueError):  # The library has no price for some models.
            cost = response.cost().total_price
    report_usage(tokens=response.usage.total_tokens, cost=float(cost or 0))
