"""Records a Pydantic AI agent's model requests and tool calls as steps. Needs `pydantic-ai-slim`.

    assistant = Agent(model, name="assistant", capabilities=[PrismDurability()])

A tool sets its own policy with `metadata={"prism": {"on_crash": "retry"}}`. With `{"prism": False}`
it runs outside a step, so that it can wait for `prism.approval` without a process.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Literal

from pydantic_ai import AgentRunResult, RunContext, ToolFailed, UnexpectedModelBehavior, UserPromptNode
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    NON_RETRYABLE_ERRORS,
    BaseDurabilityCapability,
    CapabilityOperationId,
    DurabilityEngineSpec,
    DurableOperationId,
    EventStreamHandlerId,
    JournalCallableOperationBackend,
    ModelCompactMessagesId,
    ModelRequestId,
    RoleBasedOperationConfig,
    ToolsetCallToolId,
    is_non_retryable,
    record_durable_unit,
    replay_scope,
)
from pydantic_ai.messages import ModelResponse, ToolCallPart, UserPromptPart
from pydantic_core import to_jsonable_python

from ._dual import block
from ._json import digest
from .adapters.pydantic_ai_streams import live, relaying
from .adapters.runs import recorded_runs
from .agents.attempt import run_step
from .agents.event_loop import TIMEOUT_CALLBACKS
from .agents.pins import BOOKKEEPING
from .agents.previews import preview
from .agents.scope import Scope, ambiguous, current, is_entered, labelled
from .agents.steps import StepPolicy, current_step, report_usage
from .agents.work import sleep
from .errors import Cancelled, PermanentError, StepFailed, StepTimeout, Stopped, UsageError

__all__ = ["PrismDurability"]

_RETRY: StepPolicy = {"on_crash": "retry"}
# With the default backoff, these attempts span two minutes.
_MODEL_POLICY: StepPolicy = {**_RETRY, "writes": False, "max_attempts": 10}
_active_runs: set[tuple[object, str]] = set()
TIMEOUT_CALLBACKS.add(("pydantic_ai", "expire"))


@dataclass
class _Prompt:
    """A run's prompt as the model first saw it."""

    scope: Scope
    text: object
    edited: bool = False
    needs_step: bool = False
    # The tools of the recorded calls that the replay has yet to make, by label.
    due_calls: dict[str, str] = field(default_factory=dict)

    def check_calls(self) -> None:
        """Halt if the library refused a recorded call, which would replace its result in the history."""
        for tool in self.due_calls.values():
            self.scope.session.halt(
                f"the recorded run {self.scope.path} called the tool `{tool}`, which is now missing or "
                "rejects the call; keep the tool's name and parameters until a stash drops that run"
            )

    async def record(self) -> None:
        """Wait until the first request: a run that is cancelled earlier would capture no messages."""
        if self.needs_step and current() is self.scope:
            self.needs_step = False
            request = {**self.scope.request("prompt", None, "prompt"), **BOOKKEEPING, "skippable": True}
            await run_step(self.scope, request, lambda: self.text, lambda _: False)


_prompt: ContextVar[_Prompt | None] = ContextVar("prism_prompt", default=None)
_arguments: ContextVar[str] = ContextVar("prism_tool_arguments", default="")


def _pin_prompt(parent: Scope, name: str, text: object) -> _Prompt:
    """Select a run's fiber. If an upgrade has edited the prompt of a recorded run, use the old one."""
    if not parent.is_ordered() or parent.skippable:
        return _Prompt(parent.child(name), text)
    history = parent.session.history
    runs = recorded_runs(history)
    parent.session.guard = runs.guard
    try:
        scope = parent.child(runs.select(name))
    except UsageError as error:
        parent.session.halt(str(error))
    step = scope.qualify("prompt")
    # Files and images are too large to record. The step still shows which runs overlap.
    prompt = _Prompt(scope, text if isinstance(text, str) else None)
    prompt.needs_step = step in history or scope.path not in runs
    if scope.path != name and step in history.sequences:
        prompt.text = block(scope.session.send("wait", {"steps": [step]})).get("result")
        prompt.edited = prompt.text is not None
    return prompt


def _call_label(ctx: RunContext[Any], call: ToolCallPart) -> str:
    return labelled(call.tool_name, digest([ctx.run_step, call.tool_call_id, call.args]))


def _concerns_model(error: StepFailed) -> bool:
    """Return whether a tool's failure goes to the model. Older journals have no types, and raised all."""
    fatal: list[type] = [PermanentError, UsageError, *NON_RETRYABLE_ERRORS]
    for kind in fatal:
        fatal += kind.__subclasses__()
    if isinstance(error, StepTimeout):
        return error.step.rpartition("/")[2].startswith("tool:")
    return error.type not in (None, *(kind.__name__ for kind in fatal))


class PrismDurability(BaseDurabilityCapability[Any]):
    """Makes runs durable and charges their tokens to the budget. It has no effect outside an agent.

    After a crash, a model request in progress is retried and a tool call in progress parks the
    agent. A tool that keeps failing reports its error to the model. `model_policy` and `tool_policy`
    change that. Other options go to the base class.

    The text of a streamed request goes to its step's stream. With `stream`, every request is streamed,
    and the program gets the events as they arrive. It must use them only for display, because a replay
    delivers each part whole.
    """

    engine_spec = DurabilityEngineSpec(
        engine_name="Prism",
        durable_unit_noun="step",
        durable_container_noun="agent",
        codec=JSON_CODEC,
        serialization_failure=PermanentError,
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
        tool_config_key="prism",
        cancellation_error_types=(Cancelled,),
        nondeterminism_error_types=(Stopped,),
    )

    def __init__(
        self,
        *,
        model_policy: StepPolicy | None = None,
        tool_policy: StepPolicy | None = None,
        stream: bool = False,
        **options: Any,
    ) -> None:
        super().__init__(**options)
        self._stream = stream
        self._model_policy: StepPolicy = {**_MODEL_POLICY, **(model_policy or {})}
        self._tool_policy: StepPolicy = tool_policy or {}

    @property
    def in_durable_context(self) -> bool:
        return is_entered() or bool(os.environ.get("PRISM_AGENT_SOCKET"))

    def get_durable_operation_backend(self) -> _StepBackend:
        config = RoleBasedOperationConfig(
            model=self._model_policy,
            event=_RETRY,
            capability=self._tool_policy,
            tool=self._tool_policy,
            resolve_tool=self._policy_of_tool,
        )
        return _StepBackend(agent_name=self.name, default_model_id=self.default_model_id, config=config)

    def _model_stream_event_handler(self) -> Any:
        return relaying(super()._model_stream_event_handler())

    async def _model_request_operation(self, params: Any) -> ModelResponse:
        """Stream inside the same step, so that an upgrade can add and remove `stream`."""
        if not self._stream:
            return await super()._model_request_operation(params)
        result = await self._model_request_stream_operation(params)
        return result if isinstance(result, ModelResponse) else result.response

    async def _build_durable_model(self, ctx: RunContext[Any], request_context: Any) -> Any:
        model = await super()._build_durable_model(ctx, request_context)
        if self._stream:
            vars(model)["request_stream"] = live(model.request_stream)
        return model

    def _policy_of_tool(
        self, operation: DurableOperationId, tool: Any, _: str
    ) -> StepPolicy | Literal[False]:
        own: StepPolicy | Literal[False] = ((tool and tool.tool_def.metadata) or {}).get("prism", {})
        if own is False:
            return False
        # Listing tools and validating arguments have no effects.
        return {**self._tool_policy, **own} if isinstance(operation, ToolsetCallToolId) else _RETRY

    async def wrap_run(self, ctx: RunContext[Any], *, handler: Any) -> AgentRunResult[Any]:
        """Put the run in a fiber that is named after its prompts."""
        if not self.in_durable_context:
            return await super().wrap_run(ctx, handler=handler)
        parts = [part for message in ctx.messages for part in message.parts]
        prompts = [ctx.prompt, *(part.content for part in parts if isinstance(part, UserPromptPart))]
        scope = current()
        label = labelled(self.name, digest(to_jsonable_python(prompts, bytes_mode="base64")))
        # The library starts a task for each run, so only an overlap shows that two runs are parallel.
        if (scope, label) in _active_runs:
            raise ambiguous(label)
        prompt = _pin_prompt(scope, scope.claim(label, ordered=True), ctx.prompt)
        token = _prompt.set(prompt)
        _active_runs.add((scope, label))
        try:
            with prompt.scope, replay_scope():
                result = await super().wrap_run(ctx, handler=handler)
            prompt.check_calls()
            return result
        except UnexpectedModelBehavior:
            prompt.check_calls()
            raise
        finally:
            _active_runs.remove((scope, label))
            _prompt.reset(token)

    async def before_node_run(self, ctx: RunContext[Any], *, node: Any) -> Any:
        if isinstance(node, UserPromptNode) and (prompt := _prompt.get()) and prompt.edited:
            node.user_prompt = str(prompt.text)
        return await super().before_node_run(ctx, node=node)

    async def after_model_request(self, ctx: RunContext[Any], **options: Any) -> ModelResponse:
        response = await super().after_model_request(ctx, **options)
        if prompt := _prompt.get():
            recorded = recorded_runs(prompt.scope.session.history)
            for call in response.tool_calls:
                if prompt.scope.qualify(label := _call_label(ctx, call)) in recorded:
                    prompt.due_calls[label] = call.tool_name
        return response

    async def wrap_tool_execute(self, ctx: RunContext[Any], *, call: ToolCallPart, **options: Any) -> Any:
        """Put each tool call in a fiber, because the calls of one response run in parallel."""
        if not self.in_durable_context:
            return await super().wrap_tool_execute(ctx, call=call, **options)
        scope = current()
        label = _call_label(ctx, call)
        if prompt := _prompt.get():
            prompt.due_calls.pop(label, None)
        token = _arguments.set(preview(options["args"]))
        try:
            with scope.child(scope.claim(label, ordered=True)) as inner:
                if scope.session.replays:
                    inner.step_defaults = {"on_exhausted": self._tool_policy.get("on_exhausted", "raise")}
                return await super().wrap_tool_execute(ctx, call=call, **options)
        except StepFailed as error:
            if _concerns_model(error):
                raise ToolFailed(error.message) from error
            raise
        finally:
            _arguments.reset(token)

    async def durable_sleep(self, seconds: float) -> None:
        scope = current()
        with scope.child(scope.claim("delay", ordered=True)):
            await sleep.aio(max(seconds, 0))


class _StepBackend(JournalCallableOperationBackend[StepPolicy]):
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
        executed = False

        async def run() -> object:
            nonlocal executed
            executed = True
            payload = await body()
            if isinstance(operation_id, (ModelRequestId, ModelCompactMessagesId)):
                _charge(payload)
            return payload

        scope = current()
        if isinstance(operation_id, ModelRequestId) and (prompt := _prompt.get()):
            if scope is prompt.scope:
                prompt.check_calls()
            await prompt.record()
        label = "tool" if isinstance(operation_id, ToolsetCallToolId) else name.rpartition("__")[2]
        request = scope.request(label, [name, _identity(operation_id, cache_key)], ordered=True)
        if isinstance(operation_id, ToolsetCallToolId):
            request.update(scope.step_defaults, preview=_arguments.get())
        else:
            run_prompt = _prompt.get()
            text = run_prompt.text if run_prompt else None
            request["preview"] = preview({"prompt": text}) if isinstance(text, str) else ""
        request.update(config)
        ctx = next((part for part in cache_key if isinstance(part, RunContext)), None)
        deps = {"deps": ctx.deps} if ctx and not isinstance(operation_id, ModelRequestId) else None
        result = await run_step(
            scope, request, run, lambda error: not is_non_retryable(error), None, deps, shared=True
        )
        record_durable_unit(executed=executed)
        return result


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


def _charge(payload: Any) -> None:
    response = JSON_CODEC.load(ModelResponse, payload.get("response", payload))
    cost = response.usage.cost
    if cost is None and response.model_name:
        with suppress(LookupError, ValueError):  # The library has no price for some models.
            cost = response.cost().total_price
    report_usage(tokens=response.usage.total_tokens, cost=float(cost or 0))
