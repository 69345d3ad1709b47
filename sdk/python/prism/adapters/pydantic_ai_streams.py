"""Passes the events of a model request from its step to the step's stream and to the running program."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterable, AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from contextvars import ContextVar
from dataclasses import replace
from typing import Any

from pydantic_ai import RunContext
from pydantic_ai.messages import (
    FinalResultEvent,
    ModelResponse,
    PartDeltaEvent,
    PartStartEvent,
    TextPart,
    TextPartDelta,
)
from pydantic_ai.models import CompletedStreamedResponse, ModelRequestParameters, StreamedResponse

from ..agents.scope import current
from ..agents.steps import current_step
from ..errors import Stopped
from .tokens import relay

Opener = Callable[..., AbstractAsyncContextManager[StreamedResponse]]
_LISTENER: ContextVar[LiveResponse | None] = ContextVar("prism_live_response", default=None)


def relaying(handler: Any) -> Any:
    """Wrap the handler, if any, that reads a model's events inside its step."""

    async def handle(ctx: RunContext[Any], stream: AsyncIterable[Any]) -> None:
        attempt, session, listener = current_step(), current().session, _LISTENER.get()

        async def events() -> AsyncIterator[Any]:
            async for event in stream:
                if listener:
                    listener.put(attempt.number, event)
                yield event
                await relay(session, attempt, _text(event))

        token, remaining = _LISTENER.set(None), events()
        try:
            if handler:
                await handler(ctx, remaining)
            async for _ in remaining:
                pass
        finally:
            _LISTENER.reset(token)

    return handle


def _text(event: Any) -> str:
    if isinstance(event, PartStartEvent) and isinstance(event.part, TextPart):
        return event.part.content
    if isinstance(event, PartDeltaEvent) and isinstance(event.delta, TextPartDelta):
        return event.delta.content_delta
    return ""


def live(open_recorded: Opener) -> Opener:
    """Make a durable model's `request_stream` return at the first event, while its step continues."""

    @asynccontextmanager
    async def request_stream(
        messages: Any, settings: Any, parameters: ModelRequestParameters, context: Any = None
    ) -> AsyncIterator[StreamedResponse]:
        async def record() -> StreamedResponse:
            _LISTENER.set(response)
            async with open_recorded(messages, settings, parameters, context) as recorded:
                return recorded

        response = LiveResponse(parameters)
        task = response.task = asyncio.create_task(record())
        task.add_done_callback(lambda _: response.changed.set())
        try:
            await response.changed.wait()
            yield response if response.attempt else task.result()
            # A replay has the whole response, even if this run stopped reading.
            await response.conclude()
        finally:
            if not task.done():
                response.abandoned = task.cancel()
                await asyncio.wait([task])
            if not task.cancelled():
                task.exception()  # The reader has seen it, or is leaving for another reason.

    return request_stream


class LiveResponse(CompletedStreamedResponse):
    """The events of a step's attempts as they arrive, and in the end the recorded response."""

    task: asyncio.Task[StreamedResponse]

    def __init__(self, parameters: ModelRequestParameters) -> None:
        super().__init__(ModelResponse([]), model_request_parameters=parameters)
        self.changed, self.attempt = asyncio.Event(), 0
        self._unread: list[tuple[int, Any]] = []
        self._concluded = self.abandoned = False
        # The final result that the reader was promised, and that of the latest attempt.
        self._promised: FinalResultEvent | None = None
        self._latest: FinalResultEvent | None = None

    def put(self, attempt: int, event: Any) -> None:
        """Queue an event. The step never waits for the reader."""
        if attempt != self.attempt:
            self.attempt, self._latest = attempt, None
        if isinstance(event, FinalResultEvent):
            self._latest = event
        self._unread.append((attempt, event))
        self.changed.set()

    def __aiter__(self) -> AsyncIterator[Any]:
        if self._event_iterator is None:
            self._event_iterator = self._events()
        return self._event_iterator

    async def _events(self) -> AsyncIterator[Any]:
        reading = 0
        while self._unread or not self.task.done():
            await self.changed.wait()
            self.changed.clear()
            batch, self._unread = self._unread, []
            for attempt, event in batch:
                if attempt != reading:
                    reading, self._parts_manager = (
                        attempt,
                        type(self._parts_manager)(self.model_request_parameters),
                    )
                if isinstance(event, FinalResultEvent):
                    if self._promised:
                        continue
                    self._promised = self.final_result_event = event
                self._parts_manager.apply_event(event)
                yield event
        await self.conclude()
        self._finished = True

    async def conclude(self) -> None:
        """Wait for the step, and take over its response."""
        if self._concluded:
            return
        recorded = await self.task
        self.response, self._concluded = recorded.get(), True
        self.state = self.response.state
        if self._promised and _target(self._promised) != _target(self._latest):
            raise Stopped("a retry changed the kind of a streamed answer; restarting from the journal")

    def get(self) -> ModelResponse:
        if self._concluded:
            return super().get()
        # The history of a cancelled run must not have text that the journal lacks.
        cancelled = isinstance(sys.exc_info()[1], asyncio.CancelledError) or self.abandoned
        parts = [] if cancelled else self._parts_manager.get_parts()
        return replace(self.response, parts=parts, state="incomplete")


def _target(event: FinalResultEvent | None) -> object:
    return event and (event.tool_name, event.tool_call_id)
