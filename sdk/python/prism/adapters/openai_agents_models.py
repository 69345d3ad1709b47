"""Makes each request of an OpenAI Agents SDK model a step."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from agents import (
    AgentsException,
    ApplyPatchTool,
    ComputerTool,
    CustomTool,
    HostedMCPTool,
    LocalShellTool,
    Model,
    ModelBehaviorError,
    ModelResponse,
    ShellTool,
)
from agents.models._retry_runtime import provider_managed_retries_disabled

from ..agents.carried_calls import note_requests
from ..agents.previews import preview
from ..agents.scope import current
from ..agents.session import Json
from ..agents.steps import current_step, report_usage
from ..errors import UsageError
from .hosted_tools import HostedTools
from .model_steps import run_model_step
from .openai_agents_denials import correct_denials
from .openai_agents_policies import policy_of_model, policy_of_tool, step_request
from .openai_agents_responses import dump_response, dump_stream, load_events, load_response, usage_of
from .provider_errors import INCOMPLETE_STREAM
from .tokens import relay

_SIGNATURE = inspect.signature(Model.get_response)
_FAILURES = ("response.failed", "response.incomplete", "response.error", "error")
# A stream has already sent the status 200, so it reports an outage with one of these codes.
_OUTAGE_CODES = ("server_error", "server_is_overloaded", "rate_limit_exceeded", "slow_down")


class DurableModel:
    """Stands in for a model, and records its requests."""

    def __init__(self, model: Model) -> None:
        self._model = model

    def __getattr__(self, name: str) -> Any:
        return getattr(self._model, name)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        # The library validates settings by the model's class.
        return type(self._model)

    def _reports_dispatch(self, *, stream: bool) -> bool:
        return False  # A replay sends no request that the model could report.

    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        async def request(*args: Any, **kwargs: Any) -> Json:
            response = await self._model.get_response(*args, **kwargs)
            report_usage(tokens=response.usage.total_tokens)
            return dump_response(response)

        return load_response(await _run_request(request, args, kwargs))

    async def stream_response(self, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        """Yield the recorded response, so that the program sees the same events in a replay."""

        async def request(*args: Any, **kwargs: Any) -> Json:
            return await _read(self._model.stream_response(*args, **kwargs))

        for event in load_events(await _run_request(request, args, kwargs)):
            yield event


async def _run_request(request: Callable[..., Awaitable[Json]], args: Any, kwargs: Json) -> Json:
    arguments = _SIGNATURE.bind_partial(None, *args, **kwargs).arguments
    _refuse_local_tools(arguments["tools"])
    hosted = HostedTools([policy_of_tool(it) for it in arguments["tools"] if isinstance(it, HostedMCPTool)])
    scope, policy = current(), policy_of_model()
    policy.update(hosted.crash_policy())
    # A custom model may name its parameters differently, so the input keeps its place.
    sent = correct_denials(scope, arguments["input"], arguments["tools"])
    if "input" in kwargs:
        kwargs = {**kwargs, "input": sent}
    else:
        args = (args[0], sent, *args[2:])

    def retries(error: Exception) -> bool:
        return hosted.allow_retry(error) and not isinstance(error, AgentsException)

    async def attempt() -> Json:
        try:
            with provider_managed_retries_disabled(True):
                return await request(*args, **kwargs)
        except ModelBehaviorError as error:
            if usage := getattr(error, "_terminal_usage", None):
                report_usage(tokens=usage.total_tokens)
            raise

    step = step_request(scope, "model", None, policy, _preview(arguments["input"]))
    record: Json = await run_model_step(scope, step, attempt, retries)
    calls = [item for item in record["output"] if item.get("type") == "function_call"]
    note_requests(scope, [(call.get("name"), call.get("call_id")) for call in calls])
    return record


async def _read(stream: Any) -> Json:
    """Read a stream to its end, and copy its text to the step's stream."""
    session, attempt, items, last = current().session, current_step(), [], None
    try:
        async for event in stream:
            if event.type in ("response.output_text.delta", "response.refusal.delta"):
                await relay(session, attempt, event.delta)
            elif event.type == "response.output_item.done":
                items.append(event.item)
            elif event.type == "response.completed" or event.type in _FAILURES:
                last = event
                if _reports_outage(event):
                    break  # The library would raise an error without the code.
    finally:
        if hasattr(stream, "aclose"):
            await stream.aclose()
    if last is None:
        raise ConnectionError(INCOMPLETE_STREAM)
    if response := getattr(last, "response", None):
        report_usage(tokens=usage_of(response).total_tokens)
    control = getattr(last, "_agents_control", None)
    is_whole = last.type == "response.completed" or getattr(control, "checkpoint_reason", None)
    if not is_whole or getattr(control, "rejected", False):
        cause = response.error or response.incomplete_details if response else getattr(last, "message", "")
        kind = ConnectionError if _reports_outage(last) else ModelBehaviorError
        raise kind(f"the model's stream ended with {last.type}: {cause}")
    return dump_stream(last, items)


def _reports_outage(event: Any) -> bool:
    error = getattr(getattr(event, "response", event), "error", None) or event
    return getattr(error, "code", None) in _OUTAGE_CODES


def _preview(input: Any) -> str:
    last = input[-1] if input and isinstance(input, list) else {"role": "user", "content": input}
    is_prompt = isinstance(last, dict) and last.get("role") == "user" and isinstance(last.get("content"), str)
    return preview({"prompt": last["content"]}) if is_prompt else ""


def _refuse_local_tools(tools: list[Any]) -> None:
    for tool in tools:
        is_local = isinstance(tool, (ApplyPatchTool, ComputerTool, CustomTool, LocalShellTool))
        if is_local or (isinstance(tool, ShellTool) and tool.executor):
            raise UsageError(
                f"a replay would repeat the calls of the {type(tool).__name__} {tool.name!r}; "
                "replace it with a @function_tool"
            )
