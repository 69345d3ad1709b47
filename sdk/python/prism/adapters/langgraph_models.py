"""Makes each request to a LangChain chat model in a graph a step."""

from __future__ import annotations

import functools
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, BaseMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langchain_core.runnables import RunnableWithFallbacks

from .._dual import block, call_user
from ..agents.previews import preview
from ..agents.steps import current_step
from .hosted_tools import HostedTools, offers_mcp_server
from .langgraph_carried import note_requests
from .langgraph_clients import without_client_retries
from .langgraph_denials import correct_denials
from .langgraph_scopes import invoked_scope
from .langgraph_steps import AddedStep, CallResult, blocking_or_async, enclosing_kind, fingerprint
from .langgraph_tasks import TaskScope
from .langgraph_tools import own_policy
from .langgraph_usage import charge
from .openai_streams import whole_streams
from .provider_errors import MODEL_POLICY, is_transient, retry_after, tool_step_policy

LABEL = "model.request"
_HAS_FALLBACK = ContextVar("prism_has_fallback", default=False)


def scope_for(model: BaseChatModel) -> TaskScope | None:
    """Return the scope of a request that the adapter records or charges."""
    scope = invoked_scope()
    if not scope:
        return None
    if scope.attempt:
        # A model that wraps another passes its usage on.
        return None if enclosing_kind(scope) == "model" else scope
    return scope if scope.session.replays and own_policy(model) is not False else None


class ModelRequest:
    """One request, whose result is a list of messages with details."""

    def __init__(
        self, scope: TaskScope, model: BaseChatModel, messages: list[BaseMessage], options: Any
    ) -> None:
        self._scope, self._model, self._messages = scope, model, messages
        self._options = {name: value for name, value in options.items() if name != "run_manager"}
        self._has_fallback = _HAS_FALLBACK.get()
        # Whether the caller has seen a part of the response, which rules out another attempt.
        self.has_output = False
        # Whether the latest attempt's error allows another attempt.
        self._may_repeat = False
        is_hosted = offers_mcp_server(options) or offers_mcp_server(vars(model))
        # A provider's tool is a dict without metadata, so it takes the model's policy.
        self._hosted = HostedTools([tool_step_policy(own_policy(model))] if is_hosted else [])
        # The messages to send, and the model to send them with.
        self.sent = correct_denials(scope, messages)
        self.sender = without_client_retries(model) if is_hosted and self._is_step() else model

    def _is_step(self) -> bool:
        scope = self._scope
        return not scope.attempt or bool(enclosing_kind(scope) and own_policy(self._model) is not False)

    async def run(self, function: Callable[[], Any]) -> CallResult:
        """Call a function that returns a `ChatResult`, unless the journal has its result."""
        model, attempt = self._model, functools.partial(self._attempt, function)
        if not self._is_step():
            return CallResult(await attempt(), {}, False)
        parts = [(it.type, it.content, getattr(it, "tool_calls", None)) for it in self._messages]
        name = getattr(model, "model_name", None) or getattr(model, "model", None)
        # Instructions often contain the time. They stay out of the name, so that a restart finds the step.
        identity = fingerprint([type(model).__name__, name, [it for it in parts if it[0] != "system"]])
        rest = fingerprint([self._options, [it for it in parts if it[0] == "system"]])
        result = await self._step(identity, rest).run(blocking_or_async(attempt))
        if result.notes and result.notes["request"] != rest:
            # The result may belong to a parallel request with other instructions.
            result = await self._step(identity + rest, rest).run(blocking_or_async(attempt))
        note_requests(self._scope, chat_result(result))
        return result

    def _step(self, identity: str, rest: str) -> AddedStep:
        policy = {
            **MODEL_POLICY,
            "on_exhausted": "raise",
            **own_policy(self._model),
            **self._hosted.crash_policy(),
        }
        policy["preview"] = preview({"prompt": self._messages[-1].content} if self._messages else {})
        step = AddedStep(self._scope, "model", LABEL, identity, policy)
        step.notes["request"] = rest
        step.has_hosted_tools = bool(self._hosted)
        step.defers = lambda error: self._may_repeat and (self._has_fallback or self.has_output)
        step.retries = lambda error: self._may_repeat and not step.defers(error)
        return step

    async def _attempt(self, function: Callable[[], Any]) -> Any:
        attempt, self._may_repeat = current_step(), False
        try:
            with whole_streams():
                result = await call_user(function)
        except Exception as error:
            if is_transient(error):
                attempt.retry_after = retry_after(error)
                # After any output, even a rate limit may follow a hosted tool's call.
                self._may_repeat = self._hosted.allow_retry(error) and not (self._hosted and self.has_output)
            raise
        # Each alternative of one response reports the usage of all.
        for generation in result.generations[:1]:
            charge(attempt, generation.message)
        return _Generations(result)


class _Generations(list[Any]):
    """The recorded form of a result. The serializer would not keep the classes of nested messages."""

    def __init__(self, result: ChatResult) -> None:
        super().__init__(
            [result.llm_output, *([it.message, it.generation_info] for it in result.generations)]
        )
        self.result = result


def chat_result(result: CallResult) -> ChatResult:
    """Return the outcome of `ModelRequest.run` as LangChain expects it."""
    if result.notes is None:
        return ChatResult(generations=[ChatGeneration(message=AIMessage(str(result.value)))])
    if isinstance(result.value, _Generations):
        return result.value.result
    output, *pairs = result.value
    generations = [ChatGeneration(message=message, generation_info=info) for message, info in pairs]
    return ChatResult(generations=generations, llm_output=output)


@functools.cache
def install() -> None:
    """Hook the base class, because a node may create a model anywhere."""
    native, native_async = BaseChatModel._generate_with_cache, BaseChatModel._agenerate_with_cache
    with_fallbacks, with_fallbacks_async = RunnableWithFallbacks.invoke, RunnableWithFallbacks.ainvoke

    def generate(model: BaseChatModel, messages: Any, *args: Any, **options: Any) -> ChatResult:
        if not (scope := scope_for(model)):
            return native(model, messages, *args, **options)
        request = ModelRequest(scope, model, messages, options)
        call = functools.partial(native, request.sender, request.sent, *args, **options)
        return chat_result(block(request.run(call)))

    async def agenerate(model: BaseChatModel, messages: Any, *args: Any, **options: Any) -> ChatResult:
        if not (scope := scope_for(model)):
            return await native_async(model, messages, *args, **options)
        request = ModelRequest(scope, model, messages, options)
        call = functools.partial(native_async, request.sender, request.sent, *args, **options)
        return chat_result(await request.run(call))

    @functools.wraps(with_fallbacks)
    def invoke(*args: Any, **options: Any) -> Any:
        token = _HAS_FALLBACK.set(True)
        try:
            return with_fallbacks(*args, **options)
        finally:
            _HAS_FALLBACK.reset(token)

    @functools.wraps(with_fallbacks_async)
    async def ainvoke(*args: Any, **options: Any) -> Any:
        token = _HAS_FALLBACK.set(True)
        try:
            return await with_fallbacks_async(*args, **options)
        finally:
            _HAS_FALLBACK.reset(token)

    for owner, name, hook in (
        (BaseChatModel, "_generate_with_cache", generate),
        (BaseChatModel, "_agenerate_with_cache", agenerate),
        (RunnableWithFallbacks, "invoke", invoke),
        (RunnableWithFallbacks, "ainvoke", ainvoke),
    ):
        setattr(owner, name, hook)
