"""Makes each call of an OpenAI Agents SDK function tool a step. MCP tools and delegates are such tools."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Awaitable, Callable
from typing import Any

from agents import FunctionTool, ModelBehaviorError, Usage
from agents.tool_context import ToolContext
from agents.usage import deserialize_usage, serialize_usage

from .._json import digest
from ..agents.attempt import run_step
from ..agents.carried_calls import STAND_IN_KINDS, tool_call
from ..agents.pins import BOOKKEEPING
from ..agents.previews import preview
from ..agents.scope import Scope, current, labelled
from ..agents.session import Json
from ..agents.steps import current_step
from ..errors import (
    PermanentError,
    StepFailed,
    StepTimeout,
    UnrecordableResult,
    UsageError,
    describe,
    print_traceback,
)
from .model_steps import run_model_step
from .openai_agents_outputs import dump_output, load_output
from .openai_agents_policies import is_outside_step, policy_of_tool, step_request

Invoke = Callable[..., Awaitable[Any]]
_FATAL = (PermanentError, UsageError)


class _TalliedUsage(Usage):
    """A run's usage as one tool sees it. `added` is the usage of the tool's own delegates."""

    added: Usage

    def add(self, other: Usage) -> None:
        super().add(other)
        self.added.add(other)


class ToolCall:
    """One call of a tool. `invoke` is the library's function, which applies timeouts and error handlers."""

    def __init__(self, invoke: Invoke, tool: FunctionTool, context: ToolContext[Any], arguments: str) -> None:
        self._invoke, self._tool, self._context, self._arguments = invoke, tool, context, arguments
        self._policy = policy_of_tool(tool)
        self._details: Json = {}

    async def run(self, **options: Any) -> Any:
        """Return the library's result for the call."""

        async def recorded(*_: object) -> Any:
            # The calls of one response run in parallel, so each gets a fiber.
            parent, identity = current(), digest([self._context.tool_call_id, self._arguments])
            scope = parent.child(parent.claim(labelled(self._tool.name, identity), ordered=True))
            with scope, tool_call(scope, self._tool.name, self._context.tool_call_id, self._arguments):
                try:
                    return await self._in_fiber(scope)
                except StepFailed as error:
                    if error.type not in STAND_IN_KINDS:
                        raise
                    self._details["generated"] = True
                    return error.message

        # The library still tracks the call in this task. The timeout moves into the step.
        shell = copy.copy(self._tool)
        shell.on_invoke_tool, shell.timeout_seconds = recorded, None
        result = await self._call(shell, **options)
        return dataclasses.replace(result, is_sdk_generated_error=bool(self._details.get("generated")))

    async def _call(self, tool: FunctionTool, **options: Any) -> Any:
        return await self._invoke(
            function_tool=tool, context=self._context, arguments=self._arguments, **options
        )

    async def _in_fiber(self, scope: Scope) -> Any:
        if is_outside_step(self._tool):
            return await self._execute(is_last=True)
        if self._tool._is_agent_tool:
            # A delegate's requests and tools are steps, and a replay also restores its usage and approvals.
            record = dump_output(self._tool, await self._execute(is_last=True), self._details)
            request = {**self._request(scope), **BOOKKEEPING}
            recorded = await run_step(scope, request, lambda: record, lambda _: False)
        else:
            recorded = await self._as_step(scope)
        output, self._details = load_output(self._tool, recorded)
        if usage := self._details.get("usage"):
            self._context.usage.add(deserialize_usage(usage))
        if custom_data := self._details.get("custom_data"):
            self._context._custom_data = custom_data
        return output

    def _request(self, scope: Scope) -> Json:
        return step_request(scope, "tool", None, self._policy, preview({"arguments": self._arguments}))

    async def _as_step(self, scope: Scope) -> Any:
        context, shared, added = self._context, self._context.usage, Usage()
        if scope.session.replays:
            scope.step_defaults = {
                **scope.step_defaults,
                "on_exhausted": self._policy.get("on_exhausted", "raise"),
            }

        def may_repeat(_: object = None) -> bool:
            return current_step().number < self._policy["max_attempts"]

        async def attempt() -> Any:
            own = context.usage = _TalliedUsage(**copy.deepcopy(vars(shared)))
            own.added = added
            try:
                output = await self._execute(is_last=not may_repeat())
            finally:
                context.usage = shared
            self._details["usage"] = added != Usage() and serialize_usage(added)
            self._details["custom_data"] = context._custom_data
            try:
                return dump_output(self._tool, output, self._details)
            except Exception as error:  # The effect has happened, so another attempt must not follow.
                raise UnrecordableResult(f"cannot record the output: {describe(error)}") from error

        try:
            arguments = {"context": context.context}
            code = getattr(self._tool.on_invoke_tool, "_invoke_tool_impl", self._tool.on_invoke_tool)
            return await run_model_step(scope, self._request(scope), attempt, may_repeat, arguments, code)
        except StepTimeout:
            return f"The tool {self._tool.name} timed out. It may or may not have had its effect."
        except StepFailed as error:
            # The library wraps the error, and `resume` must still find the step.
            vars(error)["prism_step"] = error.step
            raise

    async def _execute(self, *, is_last: bool) -> Any:
        """Call the tool. Its error handler gets only the error of the last attempt."""
        tool, escaped = copy.copy(self._tool), []
        if not is_last:
            tool.timeout_behavior = "raise_exception"
        invoker: Any = tool.on_invoke_tool
        function: Any = getattr(invoker, "_invoke_tool_impl", None)

        async def observed(*args: object) -> Any:
            try:
                return await function(*args)
            except Exception as error:
                # Neither invalid arguments nor the recorded failure of an inner step can change.
                is_final = is_last or isinstance(error, (ModelBehaviorError, StepFailed))
                if isinstance(error, _FATAL) or not is_final:
                    escaped.append(error)
                    return None
                print_traceback(error)
                self._details["error"] = describe(error)
                raise

        if function:
            invoker._invoke_tool_impl = observed
        result = await self._call(tool)
        if escaped:
            raise escaped[0]
        self._details["generated"] = result.is_sdk_generated_error
        return result.output
