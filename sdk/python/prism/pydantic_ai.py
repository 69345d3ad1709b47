"""Records a Pydantic AI agent's model requests and tool calls as steps. Needs `pydantic-ai-slim`.

    assistant = Agent(model, name="assistant", capabilities=[PrismDurability()])

A tool gets one attempt, unless it sets a policy such as `metadata={"prism": {"on_crash": "retry"}}`. With
`{"prism": False}` it runs outside a step, so that it can wait for `prism.approval` without a process.
"""

from __future__ import annotations

from typing import Any, Literal

from .adapters.versions import require_supported

require_supported("pydantic_ai")
# ruff: noqa: E402

from pydantic_ai import AgentRunResult, RunContext, ToolFailed, UnexpectedModelBehavior, UserPromptNode
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    NON_RETRYABLE_ERRORS,
    BaseDurabilityCapability,
    DurabilityEngineSpec,
    DurableOperationId,
    RoleBasedOperationConfig,
    ToolsetCallToolId,
    ToolsetGetInstructionsId,
    ToolsetGetToolsId,
    replay_scope,
)
from pydantic_ai.messages import ModelResponse, ToolCallPart, UserPromptPart
from pydantic_core import to_jsonable_python

from ._json import digest
from .adapters.provider_errors import MODEL_POLICY, tool_step_policy
from .adapters.pydantic_ai_clients import disable_client_retries
from .adapters.pydantic_ai_denials import correct_denials
from .adapters.pydantic_ai_prompts import RUN_PROMPT, pin_prompt
from .adapters.pydantic_ai_steps import TOOL_PREVIEW, StepBackend
from .adapters.pydantic_ai_streams import live, relaying
from .adapters.runs import recorded_runs
from .agents.carried_calls import note_requests, tool_call
from .agents.event_loop import TIMEOUT_CALLBACKS
from .agents.previews import preview
from .agents.scope import ambiguous, current, in_agent, labelled
from .agents.steps import StepPolicy
from .agents.work import sleep
from .errors import Cancelled, PermanentError, StepFailed, StepTimeout, Stopped, UsageError

__all__ = ["PrismDurability"]

_RETRY: StepPolicy = {"on_crash": "retry"}
_active_runs: set[tuple[object, str]] = set()
TIMEOUT_CALLBACKS.add(("pydantic_ai", "expire"))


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
    agent. A tool's exception goes to the model. An outage of a provider or an MCP server is retried,
    and a provider's refusal is raised at once. `model_policy` and `tool_policy` change that. A request
    with an `MCPServerTool` is repeated only as `tool_policy` allows. Other options go to the base class.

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
        # A replay skips the steps, so it never connects to an MCP server.
        toolset_lifecycles={
            "function": "enter-always",
            "mcp": "enter-in-durable-unit",
            "dynamic": "enter-never",
        },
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
        self._model_policy: StepPolicy = {**MODEL_POLICY, **(model_policy or {})}
        self._tool_policy: StepPolicy = tool_policy or {}

    @property
    def in_durable_context(self) -> bool:
        return in_agent()

    def get_durable_operation_backend(self) -> StepBackend:
        config = RoleBasedOperationConfig(
            model=self._model_policy,
            event=_RETRY,
            capability=self._tool_policy,
            tool=self._tool_policy,
            resolve_tool=self._policy_of_tool,
        )
        hosted_policy = tool_step_policy(self._tool_policy)
        return StepBackend(self.name, self.default_model_id, config, self._model_policy, hosted_policy)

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
        disable_client_retries(model)
        if self._stream:
            vars(model)["request_stream"] = live(model.request_stream)
        return model

    def _policy_of_tool(
        self, operation: DurableOperationId, tool: Any, _: str
    ) -> StepPolicy | Literal[False]:
        own: StepPolicy | Literal[False] = ((tool and tool.tool_def.metadata) or {}).get("prism", {})
        if own is False:
            return False
        if isinstance(operation, ToolsetCallToolId):
            return tool_step_policy(self._tool_policy, own)
        # Listing tools and validating arguments have no effects, but a listing may need a server.
        if isinstance(operation, (ToolsetGetToolsId, ToolsetGetInstructionsId)):
            return self._model_policy
        return _RETRY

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
        prompt = pin_prompt(scope, scope.claim(label, ordered=True), ctx.prompt)
        prompt.step_defaults = (RUN_PROMPT.get() or scope).step_defaults
        token = RUN_PROMPT.set(prompt)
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
            RUN_PROMPT.reset(token)

    async def before_node_run(self, ctx: RunContext[Any], *, node: Any) -> Any:
        if isinstance(node, UserPromptNode) and (prompt := RUN_PROMPT.get()) and prompt.edited:
            node.user_prompt = str(prompt.text)
        return await super().before_node_run(ctx, node=node)

    async def before_model_request(self, ctx: RunContext[Any], request_context: Any) -> Any:
        if self.in_durable_context:
            request_context.messages = correct_denials(current(), request_context.messages)
        return await super().before_model_request(ctx, request_context)

    async def after_model_request(self, ctx: RunContext[Any], **options: Any) -> ModelResponse:
        response = await super().after_model_request(ctx, **options)
        if prompt := RUN_PROMPT.get():
            outputs = {it.name for it in options["request_context"].model_request_parameters.output_tools}
            calls = [
                (it.tool_name, it.tool_call_id) for it in response.tool_calls if it.tool_name not in outputs
            ]
            note_requests(prompt.scope, calls)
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
        if prompt := RUN_PROMPT.get():
            prompt.due_calls.pop(label, None)
        arguments = options["args"]
        # Traces and the dashboard would take an argument `tool` for the tool's name.
        token = TOOL_PREVIEW.set(preview({"arguments": arguments} if "tool" in arguments else arguments))
        try:
            with scope.child(scope.claim(label, ordered=True)) as inner:
                if scope.session.replays:
                    inner.step_defaults = {"on_exhausted": self._tool_policy.get("on_exhausted", "raise")}
                with tool_call(inner, call.tool_name, call.tool_call_id, call.args):
                    return await super().wrap_tool_execute(ctx, call=call, **options)
        except StepFailed as error:
            if _concerns_model(error):
                raise ToolFailed(error.message) from error
            raise
        finally:
            TOOL_PREVIEW.reset(token)

    async def durable_sleep(self, seconds: float) -> None:
        scope = current()
        with scope.child(scope.claim("delay", ordered=True)):
            await sleep.aio(max(seconds, 0))
